//! The datacenters, with the network coordinates of their servers in the WAN pool.

use std::collections::{BTreeMap, HashMap};

use agent_gossip::Gossip;
use agent_rpc::msgpack::decode;
use futures_util::future::{BoxFuture, join_all};
use shared_api::coordinate::{Coordinate, CoordinateEntry, DatacenterCoordinates};
use shared_api::operator::ServiceUsage;
use shared_events::MemberStatus;
use shared_events::consul_server::ConsulServer;

use crate::backend::Backend;
use crate::requests::calls::operator::Usage;
use crate::requests::operations::forwarded::garbage;
use crate::requests::{Error, ReadOptions};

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
            let here = distances.get(&format!("{}.{own}", self.node_name()));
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
