//! Reads and changes the Raft configuration, and reports the health of the servers.

use std::time::Duration;

use agent_gossip::Gossip;
use futures_util::future::BoxFuture;
use shared_acl::{Access, Scope};
use shared_api::operator::{OperatorHealth, RaftConfiguration, RaftServer};
use tokio::time::timeout;
use uuid::Uuid;

use crate::backend::Backend;
use crate::backend::health_estimate::estimate;
use crate::requests::operations::raft::{ListPeers, Reconfigure, RemovePeer, ServerHealth};
use crate::requests::{Consistency, Error, Peer, PeerSelector, RaftPeers};
use crate::server::role::Status;

/// How long a read of the Raft configuration waits for autopilot's health report. The wait is short, because operators
/// read the configuration when servers are down.
const HEALTH_TIME_MAX: Duration = Duration::from_millis(500);

impl Backend {
    /// Reads the leader and the Raft configuration, as the leader knows them. With [`Consistency::Stale`], this server
    /// answers from its own knowledge, or any server if this agent is a client.
    pub fn raft_peers(&self, consistency: Consistency) -> BoxFuture<'_, Result<RaftPeers, Error>> {
        Box::pin(async move {
            let stale = consistency == Consistency::Stale;
            self.perform(ListPeers { stale }).await
        })
    }

    /// The IDs and names of the live servers, for requests that only a certain one can answer. The nearest is first.
    pub fn servers_by_preference(&self) -> Vec<(Uuid, String)> {
        let own = self.local_server().map(|server| (server.id(), self.node_name().to_owned()));
        let (live, _) = self.servers().live_and_known();
        let live = live.into_iter().filter_map(|server| Some((server.id.parse().ok()?, server.name)));
        own.clone().into_iter().chain(live.filter(|(id, _)| own.as_ref().is_none_or(|(own, _)| own != id))).collect()
    }

    /// The names of the servers that gossip knows, and does not take for alive.
    pub fn failed_servers(&self) -> Vec<String> {
        let live = self.servers_by_preference();
        let (_, known) = self.servers().live_and_known();
        known.into_iter().map(|server| server.name).filter(|name| live.iter().all(|(_, live)| live != name)).collect()
    }

    /// Reads the Raft configuration for operators. Consul: each server's last index is taken from autopilot's latest
    /// report, and is 0 if there is no report.
    pub async fn raft_configuration(&self, consistency: Consistency) -> Result<RaftConfiguration, Error> {
        let raft = self.raft_peers(consistency).await?;
        let health = if raft.leader.is_empty() {
            None
        } else {
            timeout(self.widen(HEALTH_TIME_MAX), self.health()).await.ok().and_then(Result::ok)
        };
        let reports = health.map(|health| health.servers).unwrap_or_default();
        let server = |peer: Peer| RaftServer {
            last_index: reports.iter().find(|report| report.id == peer.id).map_or(0, |report| report.last_index),
            leader: peer.is_leader,
            node: if peer.name.is_empty() { "(unknown)".to_owned() } else { peer.name },
            id: peer.id,
            address: peer.address,
            protocol_version: "3".to_owned(),
            voter: peer.is_voter,
        };
        Ok(RaftConfiguration { servers: raft.peers.into_iter().map(server).collect(), index: 0 })
    }

    /// Has the leader change the Raft configuration or transfer the leadership. Returns the new leader's name after a
    /// transfer.
    pub fn operate(&self, operation: agent_raft::Operation) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move { self.perform(Reconfigure(operation)).await })
    }

    /// Has the leader transfer the leadership to the server with this ID, or to any server if the ID is empty.
    pub fn transfer_leadership<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let mut to = None;
            if !id.is_empty() {
                let is_peer = self.raft_peers(Consistency::Default).await?.peers.iter().any(|peer| peer.id == id);
                to = match Uuid::try_parse(id) {
                    Ok(target) if is_peer => Some(target.as_u128()),
                    _ => return Err(Error::Refused(format!("id {id:?} was not found in the Raft configuration"))),
                };
            }
            self.operate(agent_raft::Operation::Transfer(to)).await.map(drop)
        })
    }

    /// Removes a server from the Raft configuration.
    pub fn remove_peer(&self, peer: PeerSelector) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.perform(RemovePeer(peer)).await })
    }

    /// Autopilot's latest health report.
    pub fn health(&self) -> BoxFuture<'_, Result<OperatorHealth, Error>> {
        Box::pin(async move { self.perform(ServerHealth { stale: false }).await })
    }

    /// Like [`Self::health`]. A stale read without a leader gets an estimate from gossip.
    pub fn read_health<'a>(&'a self, stale: bool, lan: &'a Gossip) -> BoxFuture<'a, Result<OperatorHealth, Error>> {
        Box::pin(async move {
            if !stale || self.asks_consul().await {
                return self.perform(ServerHealth { stale }).await;
            }
            let raft = self.raft_peers(Consistency::Stale).await?;
            if !raft.leader.is_empty() {
                match self.health().await {
                    Err(error)
                        if matches!(error.origin(), Error::NoLeader | Error::NotLeader | Error::Unreachable(_)) => {}
                    report => return report,
                }
            }
            self.authorizer().await?.require_scope(Scope::Operator, Access::Read)?;
            Ok(estimate(RaftPeers { leader: String::new(), ..raft }, &lan.members().borrow()))
        })
    }

    /// The health of the servers as far as this one knows it without asking the leader. None on a client.
    pub fn estimate_health(&self, lan: &Gossip) -> Option<OperatorHealth> {
        Some(estimate(self.local_server()?.raft_peers(), &lan.members().borrow()))
    }

    /// Publishes the health report that [`Self::health`] returns while this server leads in `term`.
    pub fn publish_health(&self, term: u64, health: OperatorHealth) {
        if let Some(server) = self.local_server() {
            server.publish_health(term, health);
        }
    }

    /// The state of this agent's own Raft node. Never blocks.
    pub fn status(&self) -> Status {
        self.local_server().map_or_else(Status::default, |server| server.status())
    }
}
