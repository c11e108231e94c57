//! The network coordinates of nodes. Those of members come from this agent's gossip, which spares the Raft log their
//! constant changes. Those of external nodes are in the replicated state.

use std::collections::{BTreeMap, HashSet};
use std::future::pending;
use std::time::Duration;

use agent_gossip::{CoordinateLookup, Distances, Gossip};
use agent_rpc::msgpack::StructWriter;
use agent_store::{Topic, fold_name, is_same_name};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::coordinate::{Coordinate, CoordinateEntry};
use shared_events::MemberStatus;
use tokio::time::timeout;

use crate::backend::Backend;
use crate::requests::calls::coordinate::{ListCoordinates, NodeCoordinate};
use crate::requests::{Error, ReadOptions, Reply};

/// How long a client waits for the stored coordinates. Those of members are of use without any server.
const STORED_TIME_MAX: Duration = Duration::from_secs(2);

/// The coordinates of this datacenter's nodes. The caller hides those that its token may not read.
pub struct NodeCoordinates {
    /// The coordinates, by the name of their node.
    pub entries: Vec<CoordinateEntry>,
    /// Whether a server has answered, and knows a leader. Without an answer the external nodes are missing.
    pub known_leader: bool,
    /// Whether the server's ACLs have left out a node.
    pub is_filtered: bool,
    gossip_index: u64,
    stored_index: u64,
}

impl NodeCoordinates {
    /// Grows with the index of either source. Each of them starts at 1.
    pub fn index(&self) -> u64 {
        (self.gossip_index + self.stored_index).saturating_sub(1).max(1)
    }
}

impl Backend {
    /// Reads the coordinate of one node, or those of all, and blocks as `options` ask.
    pub fn node_coordinates<'a>(
        &'a self,
        lan: &'a Gossip,
        node: Option<&'a str>,
        options: ReadOptions,
    ) -> BoxFuture<'a, NodeCoordinates> {
        async move {
            let known = self.current_coordinates(lan, node).await;
            if known.index() > options.min_index {
                return known;
            }
            let NodeCoordinates { gossip_index, stored_index, .. } = known;
            drop(known);
            let wait = self.options().wait(options.wait);
            let stored_change = async {
                let options = ReadOptions { min_index: stored_index, wait, ..ReadOptions::STALE };
                if self.read_coordinates(node, options).await.is_err() {
                    pending::<()>().await;
                }
            };
            tokio::select! {
                () = lan.coordinates_after(gossip_index, wait) => {}
                () = stored_change => {}
            }
            self.current_coordinates(lan, node).await
        }
        .boxed()
    }

    /// On a server, the distances of all nodes from this one. `None` if the node has no coordinate.
    pub async fn distances_from(&self, lan: &Gossip, node: &str) -> Option<Distances> {
        let store = self.local_server()?.store();
        distances_among(lan, Box::new(move |name| Some(store.coordinate(name)?.coord)), node).await
    }

    /// Sets the valid coordinate of a node. The caller has checked that the token may write the node.
    pub async fn set_coordinate(&self, lan: &Gossip, node: &str, coordinate: Coordinate) -> Result<(), Error> {
        let member = {
            let members = lan.members().borrow().clone();
            let present = members.iter().find(|it| it.status != MemberStatus::Left && is_same_name(&it.name, node));
            present.map(|member| member.name.clone()).filter(|_| !self.is_remote())
        };
        match member {
            Some(name) => lan.set_coordinate(name, coordinate).await,
            None => drop(self.write(entry(node.to_owned(), coordinate).into()).await?),
        }
        Ok(())
    }

    /// Sends this client's coordinate to HashiCorp's servers. Does nothing for ours, which learn it by gossip.
    pub async fn send_own_coordinate(&self, coordinate: Coordinate) -> Result<(), Error> {
        if self.servers().asks_consul() {
            let arguments = StructWriter::default().field("Node", self.node_name()).field("Coord", &coordinate);
            self.without_retries().ask_once("Coordinate.Update", arguments).await?;
        }
        Ok(())
    }

    async fn current_coordinates(&self, lan: &Gossip, node: Option<&str>) -> NodeCoordinates {
        let stored = self.stored_coordinates(node).await;
        let known_leader = stored.as_ref().is_ok_and(|reply| reply.known_leader);
        let stored = stored.unwrap_or_else(|_| Reply::without_index(Vec::new()));
        let pool = lan.coordinates().await;
        let (of_left, of_present) = by_presence(lan, pool.members);
        let of_stored = stored.answer.into_iter().map(|entry| (entry.node, entry.coord));
        // The last coordinate of a node counts.
        let all: BTreeMap<_, _> = (of_left.into_iter().chain(of_stored).chain(of_present))
            .filter(|(name, _)| node.is_none_or(|node| is_same_name(name, node)))
            .map(|(name, coordinate)| (fold_name(&name), entry(name, coordinate)))
            .collect();
        NodeCoordinates {
            entries: all.into_values().collect(),
            known_leader,
            is_filtered: stored.is_filtered,
            gossip_index: pool.index,
            stored_index: stored.index.max(1),
        }
    }

    /// Reads the coordinates that the servers store. On a server, ACLs hide none of them.
    pub async fn stored_coordinates(&self, node: Option<&str>) -> Result<Reply<Vec<CoordinateEntry>>, Error> {
        if let Some(server) = self.local_server() {
            let store = server.store();
            let index = store.index_of(&Topic::Coordinates);
            let entries =
                node.map_or_else(|| store.coordinates(), |node| Vec::from_iter(store.coordinate(node).cloned()));
            return Ok(Reply { index, known_leader: server.contact().0, ..Reply::without_index(entries) });
        }
        let reply = timeout(self.widen(STORED_TIME_MAX), self.read_coordinates(node, ReadOptions::STALE)).await;
        reply.unwrap_or_else(|_| Err(Error::Unreachable("no server has sent the coordinates in time".to_owned())))
    }

    /// Asks the servers for their coordinates. With `node`, those of other nodes may be missing.
    pub async fn read_coordinates(
        &self,
        node: Option<&str>,
        options: ReadOptions,
    ) -> Result<Reply<Vec<CoordinateEntry>>, Error> {
        if let Some(node) = node {
            match self.call(NodeCoordinate { node: node.to_owned() }, options).await {
                // A server of 0.7.0 refuses the call.
                Err(error) if matches!(error.origin(), Error::Refused(_)) => {}
                reply => return reply,
            }
        }
        self.call(ListCoordinates, options).await
    }
}

/// The distances of the members and of the nodes in `stored` from one of them. `None` if that has no coordinate.
pub async fn distances_among(lan: &Gossip, stored: CoordinateLookup, node: &str) -> Option<Distances> {
    let (mut members, of_present) = by_presence(lan, lan.coordinates().await.members);
    members.retain(|(name, _)| stored(&fold_name(name)).is_none());
    members.extend(of_present);
    Distances::from_node(node, members, stored)
}

type Gossiped = Vec<(String, Coordinate)>;

/// Splits the coordinates of the members that have left from the others. A stored coordinate counts only for the
/// former: a node may have got an agent after its coordinate was stored, or have become external after its agent left.
fn by_presence(lan: &Gossip, gossiped: Gossiped) -> (Gossiped, Gossiped) {
    let members = lan.members().borrow().clone();
    let left: HashSet<&str> =
        members.iter().filter(|it| it.status == MemberStatus::Left).map(|it| it.name.as_str()).collect();
    gossiped.into_iter().partition(|(node, _)| left.contains(&**node))
}

fn entry(node: String, coord: Coordinate) -> CoordinateEntry {
    CoordinateEntry { node, segment: String::new(), coord }
}
