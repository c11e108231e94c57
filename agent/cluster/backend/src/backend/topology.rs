//! Datacenters and network coordinates. Consul's servers have these in their state; here they come from gossip.

use std::collections::{BTreeMap, HashMap, HashSet};

use agent_gossip::Gossip;
use agent_rpc::msgpack::{StructWriter, decode};
use futures_util::future::{BoxFuture, join_all};
use shared_acl::Resource;
use shared_api::coordinate::{Coordinate, CoordinateEntry, DatacenterCoordinates};
use shared_api::operator::ServiceUsage;
use shared_events::MemberStatus;
use shared_events::consul_server::ConsulServer;

use crate::backend::Backend;
use crate::requests::calls::catalog::ListNodes;
use crate::requests::calls::operator::Usage;
use crate::requests::consul::reply;
use crate::requests::operations::forwarded::garbage;
use crate::requests::{Error, ReadOptions, Reply};

impl Backend {
    /// Lists this agent's datacenter first, then the others by distance. A client gets the list from its server.
    pub fn datacenters(&self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(async move {
            if !self.is_server() {
                return decode(&self.ask("Catalog.ListDatacenters", ReadOptions::default(), |out| out).await?)
                    .map_err(garbage);
            }
            let own = self.servers().datacenter();
            let Some(wan) = self.router.federation().map(|it| &it.wan) else { return Ok(vec![own.to_owned()]) };
            let distances: HashMap<_, _> = wan.coordinates().await.members.into_iter().collect();
            let members = wan.members().borrow().clone();
            let here = distances.get(&format!("{}.{own}", self.access().node_name()));
            let mut found: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
            for server in
                members.iter().filter(|it| it.status != MemberStatus::Left).filter_map(ConsulServer::from_member)
            {
                let distance =
                    here.zip(distances.get(&server.member.name)).map(|(here, there)| here.distance_to(there));
                found.entry(server.tags.datacenter).or_default().push(distance.unwrap_or(f64::INFINITY));
            }
            found.remove(own);
            let median = |(name, mut distances): (&str, Vec<f64>)| {
                distances.sort_by(f64::total_cmp);
                (distances[distances.len() / 2], name.to_owned())
            };
            let mut others: Vec<_> = found.into_iter().map(median).collect();
            others.sort_by(|a, b| a.0.total_cmp(&b.0));
            Ok(std::iter::once(own.to_owned()).chain(others.into_iter().map(|(_, name)| name)).collect())
        })
    }

    /// The coordinates of the servers of all datacenters. A client asks its server.
    pub async fn server_coordinates(&self) -> Result<Vec<DatacenterCoordinates>, Error> {
        match self.router.federation() {
            Some(federation) => Ok(server_coordinates(&federation.wan).await),
            None if self.is_server() => Ok(Vec::new()),
            None => {
                let reply = self.ask("Coordinate.ListDatacenters", ReadOptions::default(), |out| out).await?;
                decode(&reply).map(Option::unwrap_or_default).map_err(garbage)
            }
        }
    }

    /// Returns the usage by datacenter: `own` for this backend's datacenter and, with `is_global`, what the other
    /// datacenters report. Consul: a datacenter that does not answer is logged and left out.
    pub async fn usage_by_datacenter(
        &self,
        own: ServiceUsage,
        is_global: bool,
    ) -> Result<BTreeMap<String, ServiceUsage>, Error> {
        let mut others = if is_global { self.datacenters().await? } else { Vec::new() };
        others.retain(|name| name != self.datacenter());
        let read = |datacenter: String| async move {
            match self.clone().in_datacenter(&datacenter).call(Usage, ReadOptions::default()).await {
                Ok(reply) => Some((datacenter, reply.answer)),
                Err(error) => {
                    tracing::warn!(target: "agent.server", datacenter, %error, "failed to read the usage of a datacenter");
                    None
                }
            }
        };
        let others = join_all(others.into_iter().map(read)).await;
        Ok(others.into_iter().flatten().chain([(self.datacenter().to_owned(), own)]).collect())
    }

    /// Sends the coordinate of a node to servers that do not learn it by gossip: HashiCorp's servers, or those of
    /// another datacenter. Does nothing otherwise.
    pub async fn send_coordinate(&self, node: &str, coordinate: &Coordinate) -> Result<(), Error> {
        if self.is_remote() || self.servers().asks_consul() {
            let arguments = StructWriter::default().field("Node", node).field("Coord", coordinate);
            self.without_retries().ask_once("Coordinate.Update", arguments).await?;
        }
        Ok(())
    }

    /// The coordinates of the nodes of another datacenter that the token may read.
    pub async fn remote_coordinates(&self, options: ReadOptions) -> Result<Reply<Vec<CoordinateEntry>>, Error> {
        reply::field(&self.ask("Coordinate.ListNodes", options, |out| out).await?, "Coordinates").map_err(garbage)
    }
}

/// The coordinates of all nodes, and their index.
pub async fn node_coordinates(lan: &Gossip, backend: &Backend) -> (u64, Vec<CoordinateEntry>) {
    let coordinates = lan.coordinates().await;
    let mut all: BTreeMap<String, Coordinate> = BTreeMap::new();
    // Nodes outside the pool are listed only if they are in the catalog, so they are omitted if the catalog cannot be
    // read.
    if !coordinates.non_members.is_empty()
        && let Some(known) = catalog_nodes(backend, ReadOptions::STALE).await
    {
        all.extend(coordinates.non_members.into_iter().filter(|(name, _)| known.answer.contains(&name.to_lowercase())));
    }
    // The members' coordinates are added last and so take precedence, since a node may have joined the pool after its
    // coordinate was set through the API.
    all.extend(coordinates.members);
    let entry = |(node, coord)| CoordinateEntry { node, segment: String::new(), coord };
    (coordinates.index, all.into_iter().map(entry).collect())
}

/// Removes the coordinates of nodes that are neither members nor in the catalog. Consul: deregistering a node removes
/// its coordinate.
pub async fn forget_deregistered_coordinates(lan: &Gossip, backend: &Backend) {
    lan.forget_unregistered(all_catalog_nodes(backend)).await;
}

/// Returns the names of all nodes in the catalog, or None if the list may be outdated or filtered. A client reads it
/// with the agent's token, which may not see all nodes.
async fn all_catalog_nodes(backend: &Backend) -> Option<HashSet<String>> {
    let options = if backend.is_server() {
        // A server reads its own state without a token.
        (!backend.defers_to_leader()).then_some(ReadOptions::STALE)?
    } else {
        // The token's rules are checked here, because a reply to the anonymous token does not say that it was filtered.
        let token = backend.with_agent_token().authorizer().await.ok()?;
        token.reads_all(Resource::Node).then(ReadOptions::default)?
    };
    let nodes = catalog_nodes(backend, options).await?;
    (nodes.known_leader && !nodes.is_filtered).then_some(nodes.answer)
}

/// Returns the names of the nodes in the catalog, in lower case. A node outside the gossip pool has a coordinate only
/// if it is among them.
async fn catalog_nodes(backend: &Backend, options: ReadOptions) -> Option<Reply<HashSet<String>>> {
    let nodes = backend.call(ListNodes::default(), options).await.ok()?;
    Some(nodes.map(|nodes| nodes.iter().map(|node| node.fields.name.to_lowercase()).collect()))
}

/// The coordinates of the servers in a pool, by datacenter.
async fn server_coordinates(pool: &Gossip) -> Vec<DatacenterCoordinates> {
    let coordinates: HashMap<String, Coordinate> = pool.coordinates().await.members.into_iter().collect();
    let mut by_datacenter: BTreeMap<String, Vec<CoordinateEntry>> = BTreeMap::new();
    let members = pool.members().borrow().clone();
    let servers = members.iter().filter_map(ConsulServer::from_member);
    for ConsulServer { member, tags } in servers.filter(|server| server.member.status != MemberStatus::Left) {
        let datacenter = tags.datacenter;
        let Some(coord) = coordinates.get(&member.name) else { continue };
        let node = member.name.strip_suffix(&format!(".{datacenter}")).unwrap_or(&member.name).to_owned();
        let entry = CoordinateEntry { node, segment: String::new(), coord: *coord };
        by_datacenter.entry(datacenter.to_owned()).or_default().push(entry);
    }
    by_datacenter
        .into_iter()
        .map(|(datacenter, coordinates)| DatacenterCoordinates { datacenter, area_id: "wan".to_owned(), coordinates })
        .collect()
}
