//! Datacenters and network coordinates. Consul's servers have these in their state; here they come from gossip.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use agent_gossip::Gossip;
use shared_api::coordinate::{Coordinate, CoordinateEntry, DatacenterCoordinates};
use shared_events::MemberStatus;
use shared_events::consul_server::ConsulServer;

use crate::calls::catalog::ListNodes;
use crate::{Backend, ReadOptions};

/// The own datacenter and those of the servers in the WAN pool.
pub fn datacenters(own: &str, wan: Option<&Gossip>) -> BTreeSet<String> {
    let mut names = BTreeSet::from([own.to_owned()]);
    if let Some(wan) = wan {
        names.extend(wan.members().borrow().iter().filter_map(|member| member.tags.get("dc").cloned()));
    }
    names
}

/// The coordinates of all nodes, and their index.
pub async fn node_coordinates(lan: &Gossip, backend: &Backend) -> (u64, Vec<CoordinateEntry>) {
    let coordinates = lan.coordinates().await;
    let mut all: BTreeMap<String, Coordinate> = coordinates.members.into_iter().collect();
    if !coordinates.non_members.is_empty() {
        let known = catalog_nodes(backend).await;
        all.extend(coordinates.non_members.into_iter().filter(|(name, _)| known.contains(&name.to_lowercase())));
    }
    let entry = |(node, coord)| CoordinateEntry { node, segment: String::new(), coord };
    (coordinates.index, all.into_iter().map(entry).collect())
}

/// Names of registered nodes in lower case. Only these have a coordinate without being members.
async fn catalog_nodes(backend: &Backend) -> HashSet<String> {
    match backend.call(ListNodes::default(), ReadOptions::STALE).await {
        Ok(nodes) => nodes.answer.iter().map(|node| node.fields.name.to_lowercase()).collect(),
        // Without a catalog, nodes outside the pool are omitted.
        Err(_) => HashSet::new(),
    }
}

/// The coordinates of the servers in a pool, by datacenter.
pub async fn server_coordinates(pool: &Gossip) -> Vec<DatacenterCoordinates> {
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
