//! The addresses that the configuration or an operator has named, and the cluster that last answered at each.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use shared_events::consul_server::JOINS_LOST;
use shared_time::Moment;

use super::Swim;
use super::admission::Exchange;
use super::cluster::{Cluster, Server};
use super::codec::{Alive, State};
use super::identity_rules::{PATIENCE, Route};
use super::join::JoinCause;
use super::strangers::has_sent_state;

#[derive(Debug, Default)]
pub(super) struct JoinAddresses {
    /// The addresses of the latest round of `retry_join`. `None` for an agent without join addresses.
    pub(super) configured: Option<BTreeMap<SocketAddr, Option<Cluster>>>,
    /// The peer of an operator's latest `join`. It counts for [`PATIENCE`], since new servers may still have to elect.
    pub(super) named: Option<(SocketAddr, Option<Cluster>, Moment)>,
    /// The listed servers that have joined this agent's pool without data.
    pub(super) newcomers: BTreeSet<SocketAddr>,
    /// A durable server with data has itself answered at one of the addresses.
    pub(super) has_met_data: bool,
}

impl JoinAddresses {
    /// Forgets the addresses when a client moves, since a name or a cloud tag may have moved on too.
    pub(super) fn reset(&mut self) {
        *self = Self { configured: self.configured.as_ref().map(|_| BTreeMap::new()), ..Self::default() };
    }
}

impl Swim {
    /// Notes the cluster of a peer's state `members`, if the peer is at a join address.
    pub(super) fn note_peer(&mut self, now: Moment, members: &[(Alive<'_>, State)], exchange: Exchange) {
        let lists = |peer| members.iter().any(|(alive, _)| alive.address == peer);
        let (peer, named_at) = match (exchange, members, &self.join_addresses.named) {
            (Exchange::OwnPreflight { to, cause: JoinCause::Configured }, ..) => (to, None),
            (Exchange::OwnPreflight { to, cause: JoinCause::Operator }, ..) => (to, Some(now)),
            (Exchange::TheirPreflight { is_by_operator: true }, [(sender, _)], _) => (sender.address, Some(now)),
            // The preflight of a client does not show its cluster, and its join does.
            (Exchange::TheirJoin, _, Some((peer, None, at))) if lists(*peer) => (*peer, Some(*at)),
            _ => return,
        };
        let living = members.iter().filter(|(_, state)| matches!(state, State::Alive | State::Suspect));
        let servers: Vec<Server> = living.filter_map(|(alive, _)| self.server_of(alive)).collect();
        let size = |server: &Server| servers.iter().filter(|other| other.cluster == server.cluster).count();
        let is_peer = |server: &Server| server.address == peer;
        let speakers = servers.iter().filter(|server| is_peer(server) || server.cluster != Cluster::New);
        let cluster = speakers.max_by_key(|it| (is_peer(it), size(it))).and_then(|server| match &server.cluster {
            // The choice of a server without data may come to nothing, so no agent gives up its cluster for it.
            Cluster::New if self.choice.own.is_some() => None,
            // Every pool admits such a server, so only its own choice counts.
            Cluster::New => server.joins.clone().filter(|id| id != JOINS_LOST).map(Cluster::Id),
            cluster => Some(cluster.clone()),
        });
        let has_data = |server: &Server| matches!(server.cluster, Cluster::Id(_)) && !server.is_dev;
        self.join_addresses.has_met_data |=
            servers.iter().any(|it| has_data(it) && has_sent_state(it, members, exchange));
        match named_at {
            Some(_) if cluster.is_some() && cluster == self.choice.own => self.join_addresses.named = None,
            Some(at) => self.join_addresses.named = Some((peer, cluster, at)),
            None => {
                if let Some(known) = self.join_addresses.configured.as_mut().and_then(|all| all.get_mut(&peer)) {
                    *known = cluster;
                }
            }
        }
    }

    /// Keeps only the join addresses that a round of `retry_join` has tried.
    pub(super) fn set_join_addresses(&mut self, addresses: &[SocketAddr]) {
        let mut known = self.join_addresses.configured.take().unwrap_or_default();
        known.retain(|address, _| addresses.contains(address));
        let names_only_this_server = self.is_server() && addresses == [self.config.address];
        self.join_addresses.configured = (!names_only_this_server).then_some(known);
    }

    /// The addresses of the agent's own servers and of newcomers count too, since Consul would use the servers there.
    pub(super) fn is_at_join_address(&self, server: &Server) -> bool {
        let mut configured = self.join_addresses.configured.iter().flatten();
        [&self.choice.addresses, &self.join_addresses.newcomers].iter().any(|it| it.contains(&server.address))
            || configured.any(|(at, cluster)| leads_to(at, cluster, server))
    }

    pub(super) fn route_to(&self, now: Moment, server: &Server) -> Route {
        let is_original = |listed: &Server| self.is_own(listed) && listed.node_id == server.node_id;
        match &self.join_addresses.named {
            Some((peer, cluster, at)) if now.since(*at) < PATIENCE && leads_to(peer, cluster, server) => {
                Route::Operator
            }
            _ if self.is_at_join_address(server) => Route::JoinAddress,
            _ if self.servers.get(&server.name).is_some_and(is_original) => Route::Namesake,
            _ => Route::Unasked,
        }
    }
}

fn leads_to(address: &SocketAddr, cluster: &Option<Cluster>, server: &Server) -> bool {
    *address == server.address || cluster.as_ref() == Some(&server.cluster)
}
