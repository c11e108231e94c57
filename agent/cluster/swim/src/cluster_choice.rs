//! Gathers the evidence for `identity_rules`, and carries the decision out.
//!
//! An agent without a cluster judges the listed servers after each input. One with a cluster judges only the servers
//! that have just answered a liveness check.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::consul_server::{CLUSTER_TAG, DEV_TAG, JOINS_LOST, JOINS_NONE, JOINS_TAG, SNAPSHOT_TAG};
use shared_events::{MemberEvent, Pool};
use shared_time::Moment;

use super::cluster::{Cluster, Server, is_founder};
use super::deadlines::Timer;
use super::identity::{Conflict, Identity, Membership};
use super::identity_rules::{Agent, Decision, Evidence, OtherCluster, PATIENCE, Route, decide};
use super::liveness_check::Liveness;
use super::member::to_meta;
use super::push_pull::DialPurpose;
use super::{Notice, Output, Swim};

/// How long a server searches for a cluster before it founds one. The time is long enough for agents that are started
/// together, and shorter than the time for which requests wait for a leader.
const SEARCH_TIME: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(super) struct ClusterChoice {
    pub(super) own: Option<Cluster>,
    pub(super) is_dev: bool,
    /// The addresses of the other servers of the own cluster. One that has left, or is not listed, stays until the
    /// cluster has run for [`PATIENCE`] without it, since servers leave in turn when a lab is shut down.
    pub(super) addresses: BTreeSet<SocketAddr>,
    /// The last time at which no address was about to be dropped.
    addresses_valid_at: Moment,
    /// This client has started or moved, and has listed no server of its cluster since.
    pub(super) expects_servers: bool,
    /// The last time at which a check did not show this client's servers gone, or else the start.
    answered_at: Moment,
    pub(super) decision: Decision,
    /// A server of the cluster that the decision is about.
    other: Option<Server>,
    pub(super) conflict: Option<Conflict>,
}

impl Swim {
    /// Sets what the agent knows at its start. Call it after the admission policy is set, and before the first input.
    pub fn start_identity(&mut self, now: Moment, last: Option<Membership>, has_addresses: bool, out: &mut Output) {
        self.choice.is_dev = self.config.tags.contains_key(DEV_TAG);
        self.choice.answered_at = now;
        self.choice.addresses_valid_at = now;
        self.join_addresses.configured = has_addresses.then(BTreeMap::new);
        if let Some(Membership { cluster_id, servers }) = last {
            self.choice.own = Some(Cluster::Id(cluster_id));
            self.choice.addresses = servers;
            self.choice.expects_servers = !self.is_server();
        } else if self.is_server() && !self.has_data() {
            self.deadlines.arm(Timer::Search, now + SEARCH_TIME);
        }
        self.review_servers(now, out);
    }

    pub fn identity(&self) -> Identity {
        let ClusterChoice { own, is_dev, addresses, decision, other, conflict, .. } = &self.choice;
        let membership = match own {
            Some(Cluster::Id(id)) => Some(Membership { cluster_id: id.clone(), servers: addresses.clone() }),
            _ => None,
        };
        Identity {
            decision: *decision,
            other: other.as_ref().map(|it| format!("{} at {}", it.name, it.address)).unwrap_or_default(),
            conflict: conflict.clone(),
            membership,
            is_dev: *is_dev,
            strangers: self.reported_strangers(),
            clusters: self.clusters_at_join_addresses(),
        }
    }

    /// Whether this agent is a server with Raft state.
    pub(super) fn has_data(&self) -> bool {
        self.config.tags.get(CLUSTER_TAG).is_some_and(|id| !id.is_empty())
    }

    /// Whether this client waits before it follows another cluster. That one may list it meanwhile, or its leader would
    /// remove the client's node, with its sessions.
    pub(super) fn may_follow_soon(&self) -> bool {
        !self.is_server() && self.choice.decision == Decision::Wait
    }

    /// Announces the cluster ID of this server.
    pub(super) fn announce_cluster(&mut self, id: String, out: &mut Output) {
        self.config.tags.remove(JOINS_TAG);
        self.announce_tag(CLUSTER_TAG, &id, out);
        self.choice.own = Some(Cluster::Id(id));
        self.strangers = Default::default();
    }

    fn announce_tag(&mut self, name: &str, value: &str, out: &mut Output) {
        if self.config.tags.get(name).is_some_and(|known| known == value) || self.leave_phase.is_leaving() {
            return;
        }
        self.config.tags.insert(name.to_owned(), value.to_owned());
        let Some(us) = self.members.get_mut(&self.me) else { return };
        us.meta = to_meta(&self.config.tags).into();
        self.announce_alive(self.incarnation, out);
        self.notify_member(&self.me, self.provenance(Some(&self.me)), MemberEvent::Updated, out);
    }

    pub(super) fn remember_addresses(&mut self, now: Moment) {
        let current: BTreeSet<SocketAddr> = self.own_servers().map(|server| server.address).collect();
        let runs = self.is_server() || self.living_servers().any(|server| self.is_own(server));
        let is_newcomer =
            |it: &&Server| it.cluster == Cluster::New || self.join_addresses.newcomers.contains(&it.address);
        let newcomers = self.living_servers().filter(|it| !self.is_server() && !self.is_own(it)).filter(is_newcomer);
        self.join_addresses.newcomers = newcomers.map(|server| server.address).collect();
        let choice = &mut self.choice;
        choice.expects_servers &= current.is_empty();
        choice.addresses.extend(&current);
        if !runs || choice.addresses == current {
            choice.addresses_valid_at = now;
        } else if now.since(choice.addresses_valid_at) >= PATIENCE {
            choice.addresses = current;
        }
    }

    /// Applies the rules to the clusters of these running servers.
    pub(super) fn choose_cluster(&mut self, now: Moment, liveness: &Liveness, out: &mut Output) {
        let Some(agent) = self.standing(liveness) else { return };
        if let Agent::Client { is_answered: true, .. } = agent {
            self.choice.answered_at = now;
        }
        // A refused `join` has no later effect.
        if !self.is_server() && liveness.running.iter().any(|server| self.is_own(server)) {
            self.join_addresses.named = None;
        }
        let has_join_addresses = self.join_addresses.configured.is_some();
        let evidence = Evidence { agent, is_dev: self.choice.is_dev, has_join_addresses, other: None };
        let is_choice = |server: &&Server| match server.cluster {
            Cluster::Consul | Cluster::Id(_) if self.choice.own.is_some() => {
                !self.is_own(server) && (!self.is_server() || server.cluster != Cluster::Consul)
            }
            Cluster::Consul | Cluster::Id(_) => self.may_join(server),
            Cluster::EarlierVersion | Cluster::Unassigned => matches!(agent, Agent::EmptyServer { .. }),
            Cluster::New => false,
        };
        let judged = liveness.running.iter().filter(is_choice).map(|server| {
            let other = self.describe_cluster(now, &server.cluster, liveness);
            (decide(Evidence { other: Some(other), ..evidence }), other.route, other.servers, server)
        });
        let best = judged.max_by_key(|(decision, route, size, server)| (*decision, *route, *size, &server.cluster));
        self.choice.decision = best.map_or_else(|| decide(evidence), |(decision, ..)| decision);
        self.choice.other = best.map(|(.., server)| server.clone());
        let chosen = best.filter(|(decision, ..)| *decision == Decision::Join).map(|(.., server)| server);
        match (agent, chosen) {
            (Agent::EmptyServer { .. }, _) => self.announce_choice(chosen, out),
            (Agent::Server { .. }, Some(server)) => out.notices.push(Notice::StartOver { peer: server.address }),
            (Agent::Client { .. } | Agent::NewClient, Some(server)) => self.move_to(now, server, liveness, out),
            (_, None) => {}
        }
    }

    /// Returns `None` if no rule applies: in the WAN pool, and while the cluster of a server has no ID.
    fn standing(&self, liveness: &Liveness) -> Option<Agent> {
        let policy = self.admission.policy.as_ref().filter(|policy| policy.pool == Pool::Lan)?;
        let goes_first = |it: &Server| {
            it.cluster == Cluster::New
                && it.is_founder
                && it.is_dev == self.choice.is_dev
                && it.node_id < policy.node_id
        };
        let tags = &self.config.tags;
        let expects_others = !is_founder(tags) && !tags.contains_key(SNAPSHOT_TAG);
        let have_others_met_cluster = self.living_servers().all(|server| server.joins.is_some());
        let has_searched = self.deadlines.at(&Timer::Search).is_none();
        Some(match (policy.server, self.choice.own.is_some()) {
            (true, true) => Agent::Server { is_lone_founder: is_founder(tags) && self.own_servers().next().is_none() },
            (true, false) if self.has_data() => return None,
            (true, false) => Agent::EmptyServer {
                may_found: has_searched && !self.living_servers().any(goes_first),
                is_answered: self.join_addresses.has_met_data && expects_others && have_others_met_cluster,
            },
            (false, false) => Agent::NewClient,
            (false, true) => {
                Agent::Client { servers: self.choice.addresses.len(), is_answered: !self.is_lost(liveness) }
            }
        })
    }

    /// Whether the check shows that no server of this client answers. A server may have been listed after the check
    /// began, and on a slow link the join of a restarted client takes longer than the check.
    fn is_lost(&self, liveness: &Liveness) -> bool {
        let is_joining =
            self.dials.values().any(|purpose| matches!(purpose, DialPurpose::Join { .. } | DialPurpose::Reconnect));
        self.own_servers().all(|server| liveness.gone.contains(server)) && !(is_joining && self.choice.expects_servers)
    }

    fn describe_cluster(&self, now: Moment, cluster: &Cluster, liveness: &Liveness) -> OtherCluster {
        let servers = || liveness.running.iter().filter(|server| server.cluster == *cluster);
        let met_at = servers().filter_map(|server| self.strangers.first_met_at(server)).min();
        OtherCluster {
            route: servers().map(|server| self.route_to(now, server)).max().unwrap_or(Route::Unasked),
            servers: servers().count(),
            is_dev: servers().any(|server| server.is_dev),
            has_leader: servers().any(|server| liveness.with_leader.contains(&server.address)),
            alone_for: now.since(met_at.unwrap_or_default().max(self.choice.answered_at)),
        }
    }

    /// Tells the leaders which cluster may add this server. Every pool admits it, and may pass its record on.
    fn announce_choice(&mut self, chosen: Option<&Server>, out: &mut Output) {
        let value = match chosen.map(|server| &server.cluster) {
            Some(Cluster::Id(id)) => id,
            None if self.join_addresses.has_met_data => JOINS_LOST,
            None if self.join_addresses.configured.is_some() => JOINS_NONE,
            _ if self.config.tags.contains_key(JOINS_TAG) => "",
            _ => return,
        };
        self.announce_tag(JOINS_TAG, value, out);
    }

    fn move_to(&mut self, now: Moment, chosen: &Server, liveness: &Liveness, out: &mut Output) {
        if self.choice.own.is_some() {
            self.join_addresses.reset();
        }
        let servers = liveness.running.iter().filter(|server| server.cluster == chosen.cluster);
        self.choice = ClusterChoice {
            addresses: servers.clone().map(|server| server.address).collect(),
            own: Some(chosen.cluster.clone()),
            is_dev: chosen.is_dev,
            addresses_valid_at: now,
            expects_servers: true,
            answered_at: now,
            conflict: self.choice.conflict.take(),
            ..ClusterChoice::default()
        };
        // The former servers are hidden first, since the new ones refuse a push/pull that lists them as alive.
        self.hide_strangers(now, out);
        for server in servers {
            if !self.living_servers().any(|listed| listed == server) {
                self.dial_push_pull(server.address, true, DialPurpose::Reconnect, out);
            }
        }
    }
}
