//! Decides which cluster a client belongs to. operations.md has the rule as a table.
//!
//! A client moves to another cluster only while no server of its own answers, as after a migration or a restore on new
//! servers. A *rival* is a cluster that has run beside a majority of the client's servers, a `-dev` agent, or a
//! provisional cluster. It is no successor, so an outage must not hand the client over to it: only an operator's join
//! does. The client that was joined announces that in a tag, so one join is enough for the whole pool.

use std::collections::{BTreeMap, BTreeSet};

use shared_events::Source;
use shared_events::consul_server::MOVED_TO_TAG;
use shared_time::Moment;

use super::codec::Alive;
use super::liveness_check::Liveness;
use super::member::{Member, to_tags};
use super::name::Name;
use super::push_pull::DialPurpose;
use super::strangers::{Cluster, Server};
use super::{Output, Swim};

/// The most rival clusters, and the most candidate servers, that a client remembers. A further entry replaces an
/// existing one.
const REMEMBERED_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct ClusterChoice {
    rivals: BTreeSet<Cluster>,
    pub(super) candidates: BTreeMap<Name, Candidate>,
}

/// A refused server of another cluster that may be the successor of this client's cluster. The client moves to that
/// cluster when the last of its own servers stops.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) server: Server,
    pub(super) record: Member,
    /// The server's record came by gossip, so it is in the pool already.
    is_in_pool: bool,
}

impl ClusterChoice {
    /// Stops treating a cluster as a rival, one that this client must not move to, if `member` is another client that
    /// announces that an operator has moved it to that cluster.
    pub(super) fn follow_other_client(&mut self, member: &Member) {
        if self.rivals.is_empty() {
            return;
        }
        if let Some(moved_to) = to_tags(&member.meta).get(MOVED_TO_TAG) {
            self.rivals.retain(|rival| tag_value(rival) != moved_to);
        }
    }
}

impl Swim {
    /// Whether a server belongs to a rival, a cluster that this client must not move to by itself. Rivals count while a
    /// server of the client's own cluster is listed, even a server that has left, since it may only be restarting. A
    /// client of a `-dev` cluster has nothing to lose, and so has no rivals.
    pub(super) fn is_rival(&self, other: &Server) -> bool {
        let is_no_successor =
            other.is_dev || self.may_be_wiped_peer(other) || self.cluster_choice.rivals.contains(&other.cluster);
        // A client that still awaits its servers counts as having a durable cluster, since it never records a `-dev`
        // cluster for its next start.
        let has_durable_cluster = self.clusters.awaits_own_servers || self.own_servers().any(|(_, own)| !own.is_dev);
        is_no_successor && has_durable_cluster
    }

    /// Whether this server of a provisional cluster may be a wiped member of the client's own cluster. If it has
    /// replaced the only server of that cluster, it is a successor instead.
    fn may_be_wiped_peer(&self, other: &Server) -> bool {
        let has_other_servers = || self.own_servers().any(|(_, own)| own.address != other.address);
        other.is_provisional && (self.clusters.awaits_own_servers || has_other_servers())
    }

    /// Remembers a server that this client may move to. Returns false if this agent would never move to it.
    pub(super) fn add_candidate(&mut self, now: Moment, alive: &Alive<'_>, server: &Server) -> bool {
        if self.is_server() || self.is_rival(server) {
            return false;
        }
        let candidates = &mut self.cluster_choice.candidates;
        if candidates.len() >= REMEMBERED_MAX && !candidates.contains_key(&server.name) {
            candidates.pop_first();
            self.counters.refused += 1;
        }
        let record = Member::new(alive, now);
        let candidate = Candidate { server: server.clone(), record, is_in_pool: self.source == Source::Gossip };
        candidates.insert(Name::clone(&server.name), candidate);
        true
    }

    /// Moves a client to the cluster of the listed servers at once if it lists no server of its own cluster, because it
    /// is new or all its servers were replaced.
    pub(super) fn adopt_listed_cluster(&mut self, now: Moment, out: &mut Output) {
        if self.may_own_cluster_run() {
            return;
        }
        let eligible = self.living_servers().filter(|(member, server)| !self.is_kept_out(member, server));
        if let Some(cluster) = largest_cluster(eligible.map(|(_, server)| server)) {
            self.move_to(now, cluster, out);
        }
    }

    /// Decides after a liveness check whether this client moves to another cluster. `is_named` is set if an operator
    /// has asked for the other servers.
    pub(super) fn choose_cluster(&mut self, now: Moment, liveness: &Liveness, is_named: bool, out: &mut Output) {
        if self.is_server() {
            return;
        }
        let (own, others): (Vec<_>, Vec<_>) = liveness.running.iter().partition(|server| self.is_own(server));
        // Servers are counted by node ID, since a renamed one stays listed as failed under its former name.
        let node_ids: BTreeSet<&str> = self.remaining_own_servers().map(|server| &*server.node_id).collect();
        if own.len() > node_ids.len() / 2 {
            others.iter().for_each(|other| self.add_rival(&other.cluster));
        }
        // All of the client's servers must be known to be gone, including any that was listed only after the liveness
        // check began.
        let are_own_gone = self.remaining_own_servers().all(|server| liveness.gone.contains(server));
        // A restarted client does not move while a join is under way: on a slow link, the join takes longer than the
        // check.
        let is_joining = self.dials.values().any(|purpose| matches!(purpose, DialPurpose::Join { .. }));
        if !own.is_empty() || !are_own_gone || (is_joining && self.clusters.awaits_own_servers) {
            return;
        }
        let eligible = others.into_iter().filter(|other| is_named || !self.is_rival(other));
        let Some(cluster) = largest_cluster(eligible) else { return };
        if is_named && !self.clusters.awaits_own_servers {
            self.announce_tag(MOVED_TO_TAG, tag_value(&cluster).to_owned(), out);
        }
        self.move_to(now, cluster, out);
    }

    /// Forgets the candidates that are gone.
    pub(super) fn drop_candidates(&mut self, liveness: &Liveness) {
        self.cluster_choice.candidates.retain(|_, candidate| !liveness.gone.contains(&candidate.server));
    }

    fn move_to(&mut self, now: Moment, cluster: Cluster, out: &mut Output) {
        self.cluster_choice.rivals.remove(&cluster);
        self.clusters.own = Some(cluster);
        // The next review of the servers clears this flag if a server of the new cluster is listed.
        self.clusters.awaits_own_servers = true;
        // The former servers are hidden first, since the servers of the new cluster refuse a push/pull that lists them
        // as alive.
        self.hide_strangers(out);
        let candidates = std::mem::take(&mut self.cluster_choice.candidates);
        for Candidate { server, record, is_in_pool } in candidates.into_values() {
            if !self.is_own(&server) {
                continue;
            }
            if is_in_pool {
                self.on_alive(now, &record.to_alive(), out);
            } else {
                self.dial_push_pull(server.address, true, DialPurpose::Reconnect, out);
            }
        }
    }

    fn add_rival(&mut self, cluster: &Cluster) {
        let ClusterChoice { rivals, candidates } = &mut self.cluster_choice;
        if rivals.len() >= REMEMBERED_MAX && !rivals.contains(cluster) {
            rivals.pop_first();
            self.counters.refused += 1;
        }
        rivals.insert(cluster.clone());
        candidates.retain(|_, candidate| candidate.server.cluster != *cluster);
    }
}

/// The cluster that has the most of these servers. Only HashiCorp's servers and servers with a cluster ID count, since
/// a client cannot belong to other servers.
pub(super) fn largest_cluster<'a>(servers: impl Iterator<Item = &'a Server>) -> Option<Cluster> {
    let mut sizes = BTreeMap::<&Cluster, usize>::new();
    for server in servers.filter(|server| matches!(server.cluster, Cluster::Consul | Cluster::Id(_))) {
        *sizes.entry(&server.cluster).or_default() += 1;
    }
    sizes.into_iter().max_by_key(|(cluster, size)| (*size, *cluster)).map(|(cluster, _)| cluster.clone())
}

/// The value of the tag that announces a move to this cluster. A client moves only to Consul servers, or to a cluster
/// with an ID.
fn tag_value(cluster: &Cluster) -> &str {
    if let Cluster::Id(id) = cluster { id } else { "consul" }
}
