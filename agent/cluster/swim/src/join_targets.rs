//! Lets a server without state announce the cluster at its join addresses, so that no other leader adds it.
//!
//! Such a server has no cluster ID, and every pool admits it. Gossip about it also reaches former servers that have
//! returned after a restore, since they share clients with their successors.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use shared_events::Pool;
use shared_events::consul_server::{CLUSTER_TAG, JOINS_TAG};

use super::cluster_choice::largest_cluster;
use super::codec::{Alive, State};
use super::strangers::{Cluster, Server};
use super::{Output, Swim};

/// Limit on join addresses. Further ones are joined, but name no cluster.
const TARGETS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct JoinTargets {
    /// Each address has the server that the last state listed there, even as failed.
    servers: BTreeMap<SocketAddr, Option<Server>>,
    /// An operator's join replaces the addresses of the configuration.
    is_by_operator: bool,
}

impl Swim {
    pub(super) fn add_join_target(&mut self, address: SocketAddr, is_by_operator: bool) {
        if !self.is_server_without_state() || address == self.config.address {
            return;
        }
        let targets = &mut self.join_targets;
        if is_by_operator {
            *targets = JoinTargets { servers: BTreeMap::new(), is_by_operator };
        } else if targets.is_by_operator {
            return;
        }
        if targets.servers.len() >= TARGETS_MAX {
            self.counters.refused += 1;
            return;
        }
        targets.servers.entry(address).or_default();
    }

    /// Precedes the exchange of this server's own record, so that no pool gets it without the tag.
    pub(super) fn find_join_targets(&mut self, members: &[(Alive<'_>, State)], out: &mut Output) {
        for (alive, _) in members {
            if self.join_targets.servers.contains_key(&alive.address) {
                let server = self.server_of(alive).filter(|server| self.may_join(server));
                self.join_targets.servers.insert(alive.address, server);
            }
        }
        self.announce_target_cluster(out);
    }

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
        self.announce_tag(JOINS_TAG, id, out);
    }

    fn is_server_without_state(&self) -> bool {
        let has_no_cluster = self.config.tags.get(CLUSTER_TAG).is_some_and(String::is_empty);
        has_no_cluster && self.config.pool == Pool::Lan
    }
}
