//! Lets a server without state announce the cluster at its join addresses, so that no other leader adds it.
//!
//! Such a server has no cluster ID, and every pool admits it. Gossip about it also reaches former servers that have
//! returned after a restore, since they share clients with their successors.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use shared_events::Pool;
use shared_events::consul_server::{CLUSTER_TAG, JOINS_TAG};

use super::admission::Exchange;
use super::cluster_choice::largest_cluster;
use super::codec::{Alive, State};
use super::join::JoinCause;
use super::strangers::{Cluster, Server};
use super::{Output, Swim};

/// The most join addresses that are remembered. DNS or a cloud may give ever new ones, so at the limit those without a
/// server are dropped.
const TARGETS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct JoinTargets {
    /// The join addresses, each with the server that a peer's state last listed at that address, even as failed.
    servers: BTreeMap<SocketAddr, Option<Server>>,
    /// Whether an operator's join has been answered, and its address has replaced those of the configuration.
    pub(super) is_by_operator: bool,
}

impl Swim {
    /// Notes an address of the configuration, or of the members from before a restart.
    pub(super) fn add_join_target(&mut self, address: SocketAddr) {
        if !self.is_server() || address == self.config.address || self.join_targets.is_by_operator {
            return;
        }
        let servers = &mut self.join_targets.servers;
        if servers.len() >= TARGETS_MAX && !servers.contains_key(&address) {
            self.counters.refused += 1;
            servers.retain(|_, server| server.is_some());
            if servers.len() >= TARGETS_MAX {
                servers.pop_first();
            }
        }
        servers.entry(address).or_default();
    }

    /// Finds the servers at this server's join addresses in a peer's state. This happens before this server sends its
    /// own record, so that no pool gets that record without the tag that names the cluster to be joined.
    pub(super) fn find_join_targets(&mut self, members: &[(Alive<'_>, State)], exchange: Exchange, out: &mut Output) {
        if !self.is_server_without_state() {
            return;
        }
        if let Some(peer) = exchange.peer_of_operator(members).filter(|peer| *peer != self.config.address) {
            self.join_targets = JoinTargets { servers: [(peer, None)].into(), is_by_operator: true };
        }
        let living = members.iter().filter(|(_, state)| matches!(state, State::Alive | State::Suspect));
        let living: Vec<Server> = living.filter_map(|(alive, _)| self.server_of(alive)).collect();
        let current = largest_cluster(living.iter());
        // Only servers of the pool's current cluster count, since a pool that has moved to other servers still lists
        // the former ones as failed.
        let is_current = |server: &Server| current.as_ref().is_none_or(|cluster| *cluster == server.cluster);
        for (alive, _) in members {
            if self.join_targets.servers.contains_key(&alive.address) {
                let server = self.server_of(alive).filter(|server| self.may_join(server) && is_current(server));
                self.join_targets.servers.insert(alive.address, server);
            }
        }
        self.announce_target_cluster(out);
    }

    /// Announces in a tag which cluster is at this server's join addresses. Live servers at those addresses take
    /// precedence over failed ones. An empty tag withdraws an earlier announcement.
    pub(super) fn announce_target_cluster(&mut self, out: &mut Output) {
        if !self.is_server_without_state() {
            return;
        }
        let targets = &self.join_targets.servers;
        let living = self.living_servers().map(|(_, server)| server).filter(|it| targets.contains_key(&it.address));
        let id = match largest_cluster(living).or_else(|| largest_cluster(targets.values().flatten())) {
            Some(Cluster::Id(id)) => id,
            _ if self.config.tags.contains_key(JOINS_TAG) => String::new(),
            _ => return,
        };
        self.announce_tag(JOINS_TAG, Some(&id), out);
    }

    /// The join address of this server at which it has met a server of a durable cluster, or the pool of one.
    pub(super) fn join_address_of(&self, server: &Server, exchange: Exchange) -> Option<SocketAddr> {
        let peer = match exchange {
            Exchange::OwnPreflight { cause: JoinCause::Operator, .. } => return None,
            Exchange::OwnPreflight { to, .. } => to,
            _ => server.address,
        };
        let is_durable = matches!(server.cluster, Cluster::Id(_)) && !server.is_dev;
        (is_durable && self.join_targets.servers.contains_key(&peer)).then_some(peer)
    }

    fn is_server_without_state(&self) -> bool {
        let has_no_cluster = self.config.tags.get(CLUSTER_TAG).is_some_and(String::is_empty);
        has_no_cluster && self.config.pool == Pool::Lan
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::AdmissionPolicy;
    use crate::tests::Subject;

    #[test]
    fn silent_join_addresses_make_room_for_a_new_one() {
        let mut swim = Subject::among(&[]).swim;
        let policy = AdmissionPolicy {
            pool: Pool::Lan,
            name: String::new(),
            node_id: String::new(),
            datacenter: String::new(),
            server: true,
            allowed: Vec::new(),
        };
        swim.set_admission_policy(policy);
        let address = |port: usize| SocketAddr::from(([192, 0, 2, 1], u16::try_from(port).expect("a port")));
        (0..=TARGETS_MAX).for_each(|port| swim.add_join_target(address(port)));
        assert!(swim.join_targets.servers.keys().eq([&address(TARGETS_MAX)]));
    }
}
