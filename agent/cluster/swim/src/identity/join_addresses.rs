//! The addresses that the configuration or an operator has named, and the cluster that last answered at each.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use shared_events::consul_server::JOINS_LOST;
use shared_time::Moment;

use super::rules::PATIENCE;
use crate::cluster::{Cluster, Server};

#[derive(Debug, Default)]
pub(crate) struct JoinAddresses {
    /// The addresses of the latest round of `retry_join`. `None` for an agent without join addresses.
    pub(crate) configured: Option<BTreeMap<SocketAddr, Option<Cluster>>>,
    /// The peer of an operator's latest `join`. It counts for [`PATIENCE`], since new servers may still have to elect.
    pub(crate) named: Option<(SocketAddr, Option<Cluster>, Moment)>,
    /// The listed servers that have joined this agent's pool without data.
    pub(crate) newcomers: BTreeSet<SocketAddr>,
    /// A durable server with data has itself answered at one of the addresses.
    pub(crate) has_met_data: bool,
}

impl JoinAddresses {
    /// Forgets the addresses when a client moves, since a name or a cloud tag may have moved on too.
    pub(crate) fn reset(&mut self) {
        *self = Self { configured: self.configured.as_ref().map(|_| BTreeMap::new()), ..Self::default() };
    }

    /// Notes the cluster of a `peer` at one of the addresses. `servers` are the living servers that it lists, and
    /// `named_at` is the time of an operator's `join`.
    pub(crate) fn note(
        &mut self,
        peer: SocketAddr,
        named_at: Option<Moment>,
        servers: &[Server],
        own: Option<&Cluster>,
    ) {
        let size = |server: &Server| servers.iter().filter(|other| other.cluster == server.cluster).count();
        let is_peer = |server: &Server| server.address == peer;
        let speakers = servers.iter().filter(|server| is_peer(server) || server.cluster != Cluster::New);
        let cluster = speakers.max_by_key(|it| (is_peer(it), size(it))).and_then(|server| match &server.cluster {
            // The choice of a server without data may come to nothing, so no agent gives up its cluster for it.
            Cluster::New if own.is_some() => None,
            // Every pool admits such a server, so only its own choice counts.
            Cluster::New => server.joins.clone().filter(|id| id != JOINS_LOST).map(Cluster::Id),
            cluster => Some(cluster.clone()),
        });
        match named_at {
            Some(_) if cluster.is_some() && cluster.as_ref() == own => self.named = None,
            Some(at) => self.named = Some((peer, cluster, at)),
            None => {
                if let Some(known) = self.configured.as_mut().and_then(|all| all.get_mut(&peer)) {
                    *known = cluster;
                }
            }
        }
    }

    /// Keeps only the addresses that a round of `retry_join` has tried. A server's `own` address alone counts as none.
    pub(crate) fn keep(&mut self, tried: &[SocketAddr], own: Option<SocketAddr>) {
        let mut known = self.configured.take().unwrap_or_default();
        known.retain(|address, _| tried.contains(address));
        let names_only_this_server = own.is_some_and(|own| tried == [own]);
        self.configured = (!names_only_this_server).then_some(known);
    }

    /// The addresses of newcomers count too, since Consul would use the servers there.
    pub(crate) fn lead_to(&self, server: &Server) -> bool {
        let mut configured = self.configured.iter().flatten();
        self.newcomers.contains(&server.address) || configured.any(|(at, cluster)| leads_to(at, cluster, server))
    }

    pub(crate) fn has_operator_named(&self, now: Moment, server: &Server) -> bool {
        let Some((peer, cluster, at)) = &self.named else { return false };
        now.since(*at) < PATIENCE && leads_to(peer, cluster, server)
    }
}

fn leads_to(address: &SocketAddr, cluster: &Option<Cluster>, server: &Server) -> bool {
    *address == server.address || cluster.as_ref() == Some(&server.cluster)
}
