//! An agent's cluster, and its choice of another. All evidence about the pool arrives as arguments.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use shared_events::WritePosition;
use shared_events::cluster_id::{ClusterId, Kinship};
use shared_time::Moment;

use super::join_addresses::JoinAddresses;
use super::rules::{Agent, Decision, Evidence, OtherCluster, PATIENCE, Route, decide};
use super::{Conflict, Membership, Standing};
use crate::cluster::{Cluster, Server};

/// A running server, with all that this agent knows about it.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    pub(crate) server: Server,
    pub(crate) standing: Standing,
    pub(crate) met_at: Moment,
    /// A listed server of the agent's own cluster has the same name and node ID.
    pub(crate) is_namesake: bool,
    /// It has answered at the same time as a server of the agent's own cluster with its node ID.
    pub(crate) is_copy: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ClusterChoice {
    pub(crate) own: Option<Cluster>,
    /// The ID of the cluster that this client has left, if the ID of its own does not show that it has replaced that one.
    former_id: Option<String>,
    is_server: bool,
    /// This agent runs with `-dev`, or is a client of such servers.
    pub(crate) is_dev: bool,
    /// The addresses of the other servers of the own cluster. One that has left, or is not listed, stays until the
    /// cluster has run for [`PATIENCE`] without it, since servers leave in turn when a lab is shut down.
    pub(crate) addresses: BTreeSet<SocketAddr>,
    /// The last time at which no address was about to be dropped.
    addresses_valid_at: Moment,
    pub(crate) join_addresses: JoinAddresses,
    /// This client has started or moved, and has listed no server of its cluster since.
    pub(crate) expects_servers: bool,
    /// The last time at which a check did not show this client's servers gone, or else the start.
    answered_at: Moment,
    pub(crate) decision: Decision,
    /// A server of the cluster that the decision is about.
    pub(crate) other: Option<Server>,
    pub(crate) conflict: Option<Conflict>,
}

impl ClusterChoice {
    pub(crate) fn new(now: Moment, is_server: bool, is_dev: bool, last: Option<Membership>) -> Self {
        let new = Self { is_server, is_dev, answered_at: now, addresses_valid_at: now, ..Self::default() };
        let Some(Membership { cluster_id, servers, former_id }) = last else { return new };
        Self { own: Some(Cluster::Id(cluster_id)), former_id, addresses: servers, expects_servers: !is_server, ..new }
    }

    pub(crate) fn membership(&self) -> Option<Membership> {
        let Some(Cluster::Id(id)) = &self.own else { return None };
        Some(Membership { cluster_id: id.clone(), servers: self.addresses.clone(), former_id: self.former_id.clone() })
    }

    pub(crate) fn is_own(&self, server: &Server) -> bool {
        self.own.as_ref() == Some(&server.cluster)
    }

    /// Whether the server is of our cluster, or of one that this agent may become part of.
    pub(crate) fn may_join(&self, server: &Server) -> bool {
        match &self.own {
            Some(own) => *own == server.cluster,
            // As a voter, a laptop would put the quorum of a durable cluster at risk.
            None if self.is_dev => server.is_dev,
            None => !self.is_server || server.cluster != Cluster::Consul,
        }
    }

    /// Whether the server is certainly not of this agent's cluster.
    pub(crate) fn is_stranger(&self, server: &Server) -> bool {
        let may_be_own = match server.cluster {
            Cluster::New => !server.is_dev || self.is_dev,
            Cluster::Unassigned => true,
            _ => self.is_own(server),
        };
        self.own.is_some() && !may_be_own
    }

    /// Whether this client may follow another cluster at any moment. That one may list it meanwhile, or its leader would
    /// remove the client's node, with its sessions.
    pub(crate) fn may_follow_soon(&self) -> bool {
        !self.is_server && self.decision.is_pending()
    }

    /// The addresses of the agent's own servers count too, since Consul would use the servers there.
    pub(crate) fn is_at_join_address(&self, server: &Server) -> bool {
        self.addresses.contains(&server.address) || self.join_addresses.lead_to(server)
    }

    /// `listed` are the addresses of the own servers that have not left. `runs`: the own cluster runs now.
    pub(crate) fn remember_addresses(&mut self, now: Moment, listed: BTreeSet<SocketAddr>, runs: bool) {
        self.expects_servers &= listed.is_empty();
        self.addresses.extend(&listed);
        if !runs || self.addresses == listed {
            self.addresses_valid_at = now;
        } else if now.since(self.addresses_valid_at) >= PATIENCE {
            self.addresses = listed;
        }
    }

    /// Applies the rules to the clusters of these running servers. Returns a server of the cluster to join.
    pub(crate) fn choose(&mut self, now: Moment, agent: Agent, running: &[Sighting]) -> Option<Server> {
        if let Agent::Client { is_answered: true, .. } = agent {
            self.answered_at = now;
        }
        // A refused `join` has no later effect.
        if !self.is_server && running.iter().any(|it| self.is_own(&it.server)) {
            self.join_addresses.named = None;
        }
        let has_join_addresses = self.join_addresses.configured.is_some();
        let evidence = Evidence { agent, is_dev: self.is_dev, has_join_addresses, other: None };
        let candidates = running.iter().map(|it| &it.server).filter(|server| self.is_candidate(agent, server));
        let judged = candidates.map(|server| {
            let other = self.describe(now, &server.cluster, running);
            (decide(Evidence { other: Some(other), ..evidence }), other.route, other.servers, server)
        });
        let best = judged.max_by_key(|(decision, route, size, server)| (*decision, *route, *size, &server.cluster));
        self.decision = best.map_or_else(|| decide(evidence), |(decision, ..)| decision);
        self.other = best.map(|(.., server)| server.clone());
        self.other.clone().filter(|_| self.decision == Decision::Join)
    }

    /// Makes the cluster of `chosen` that of this client.
    pub(crate) fn move_to(&mut self, now: Moment, chosen: &Server, running: &[Sighting]) {
        let servers = || running.iter().filter(|it| it.server.cluster == chosen.cluster);
        let is_restored = servers().any(|it| it.standing.is_restored);
        if self.own.is_some() {
            self.join_addresses.reset();
        }
        let former_id = match (self.kinship_of(&chosen.cluster), self.own.take()) {
            (Kinship::Successor, _) => self.former_id.take(),
            (Kinship::Sibling, Some(Cluster::Id(id))) => Some(id),
            (Kinship::Unrelated, Some(Cluster::Id(id))) if is_restored => Some(id),
            _ => None,
        };
        *self = Self {
            own: Some(chosen.cluster.clone()),
            former_id,
            addresses: servers().map(|it| it.server.address).collect(),
            join_addresses: std::mem::take(&mut self.join_addresses),
            expects_servers: true,
            conflict: self.conflict.take(),
            ..Self::new(now, false, chosen.is_dev, None)
        };
    }

    pub(crate) fn kinship_of(&self, other: &Cluster) -> Kinship {
        let Some(Cluster::Id(own)) = &self.own else { return Kinship::Unrelated };
        let Cluster::Id(other) = other else { return Kinship::Unrelated };
        if self.former_id.as_ref() == Some(other) {
            return Kinship::Predecessor;
        }
        let ids = ClusterId::parse(own).zip(ClusterId::parse(other));
        ids.map_or(Kinship::Unrelated, |(own, other)| own.kinship_of(other))
    }

    /// The last write of the own cluster that a server of the recovered `cluster` reports to have.
    pub(crate) fn inherited_by(&self, cluster: &Cluster, running: &[Sighting]) -> Option<WritePosition> {
        let Some(Cluster::Id(own)) = &self.own else { return None };
        let servers = running.iter().filter(|it| it.server.cluster == *cluster);
        servers.filter_map(|it| it.standing.inherited.get(own).copied()).max_by_key(|write| write.index)
    }

    fn is_candidate(&self, agent: Agent, server: &Server) -> bool {
        match server.cluster {
            Cluster::Consul if self.is_server => false,
            Cluster::Consul | Cluster::Id(_) if self.own.is_some() => !self.is_own(server),
            Cluster::Consul | Cluster::Id(_) => self.may_join(server),
            Cluster::Unassigned => matches!(agent, Agent::EmptyServer { .. }),
            Cluster::New => false,
        }
    }

    fn describe(&self, now: Moment, cluster: &Cluster, running: &[Sighting]) -> OtherCluster {
        let servers = || running.iter().filter(|it| it.server.cluster == *cluster);
        let met_at = servers().map(|it| it.met_at).min().unwrap_or(now);
        let own_writes = || running.iter().filter(|it| self.is_own(&it.server)).map(|it| it.standing.last_write);
        let lacks_writes = |inherited: WritePosition| own_writes().any(|write| !inherited.includes(write));
        OtherCluster {
            route: servers().map(|it| self.route_to(now, it)).max().unwrap_or(Route::Unasked),
            kinship: self.kinship_of(cluster),
            servers: servers().count(),
            is_dev: servers().any(|it| it.server.is_dev),
            has_leader: servers().any(|it| it.standing.has_leader),
            // Consul's servers do not say whether they began empty.
            is_restored: *cluster == Cluster::Consul || servers().any(|it| it.standing.is_restored),
            has_taken_over: self.addresses.iter().all(|own| servers().any(|it| it.server.address == *own)),
            has_survivor: servers().any(|it| it.standing.is_survivor && self.addresses.contains(&it.server.address)),
            lacks_writes: self.inherited_by(cluster, running).is_some_and(lacks_writes),
            is_copy: servers().any(|it| it.is_copy),
            alone_for: now.since(met_at.max(self.answered_at)),
        }
    }

    fn route_to(&self, now: Moment, Sighting { server, is_namesake, .. }: &Sighting) -> Route {
        if self.join_addresses.has_operator_named(now, server) {
            Route::Operator
        } else if self.is_at_join_address(server) {
            Route::JoinAddress
        } else if *is_namesake {
            Route::Namesake
        } else {
            Route::Unasked
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const LOST: Agent = Agent::Client { servers: 1, is_answered: false, is_leaderless: true };

    fn at(seconds: u64) -> Moment {
        Moment::default() + Duration::from_secs(seconds)
    }

    fn sighting(cluster: &str, met_at: Moment) -> Sighting {
        let server = Server {
            name: "s1".into(),
            address: ([10, 0, 0, 1], 8301).into(),
            node_id: String::new(),
            cluster: Cluster::Id(cluster.to_owned()),
            is_dev: false,
            is_founder: false,
            joins: None,
        };
        Sighting { server, standing: Standing::default(), met_at, is_namesake: false, is_copy: false }
    }

    /// Returns whether a client whose servers do not answer moves to this server's cluster.
    fn follows(client: &mut ClusterChoice, sighting: Sighting) -> bool {
        let running = [sighting];
        client.choose(at(0), LOST, &running).map(|chosen| client.move_to(at(0), &chosen, &running)).is_some()
    }

    #[test]
    fn the_wait_of_an_empty_server_begins_when_it_meets_the_other_cluster() {
        let mut server = ClusterChoice::new(at(0), true, false, None);
        server.join_addresses.configured = Some(Default::default());
        let agent = Agent::EmptyServer { may_found: true, is_answered: false };
        let joins = [100, 159, 160].map(|now| server.choose(at(now), agent, &[sighting("other", at(100))]).is_some());
        assert_eq!(joins, [false, false, true]);
    }

    #[test]
    fn a_client_returns_from_an_empty_cluster_but_not_from_a_restored_one_even_after_a_restart() {
        for is_restored in [false, true] {
            let mut client = ClusterChoice::new(at(0), false, false, None);
            assert!(follows(&mut client, sighting("old", at(0))));
            let standing = Standing { is_restored, ..Standing::default() };
            assert!(follows(&mut client, Sighting { standing, ..sighting("new", at(0)) }));
            let mut restarted = ClusterChoice::new(at(0), false, false, client.membership());
            assert_eq!(follows(&mut restarted, sighting("old", at(0))), !is_restored);
        }
    }
}
