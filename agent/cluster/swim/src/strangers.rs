//! Keeps strangers out of the pool: the servers of another cluster that has the same name of a datacenter.
//!
//! A server belongs to the cluster in its own tag. A client belongs to that of the servers that it knows, and turns to
//! another one only when all of them are gone, as after a migration or a restore on new servers.
//!
//! A stranger is not added, and the state of its pool is not merged. A listed member that turns out to be one is hidden
//! from the rest of the agent. It stays in the protocol, so that its next change is noticed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::consul_server::{CLUSTER_TAG, IN_MEMORY_TAG, ServerTags, UNASSIGNED_CLUSTER};
use shared_events::{MemberEvent, MemberStatus, Provenance};
use shared_time::Moment;

use super::admission::Rejection;
use super::codec::{Alive, State};
use super::member::{Member, to_meta, to_tags};
use super::name::Name;
use super::{Output, Swim};

/// After its start, a client waits this long for the cluster of its last run before it accepts another.
const START_GRACE: Duration = Duration::from_secs(3);
/// Gossip may list a replaced or upgraded server for this long. A cluster that lives beside ours for longer is neither
/// its predecessor nor its successor.
const OVERLAP_MAX: Duration = Duration::from_secs(10);
/// A client whose servers have failed refuses such a cluster for this long.
const QUARANTINE: Duration = Duration::from_secs(600);
/// Limit on remembered clusters.
const OVERLAPS_MAX: usize = 64;

/// The cluster that a server announces. Of two with as many servers, a client prefers the later variant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cluster {
    /// Servers before 0.4.0 announce none. A cluster with an ID has no such server.
    EarlierVersion,
    /// An upgraded server of a cluster that has no ID yet, or a member that has missed the ID. Only Raft can tell.
    Unassigned,
    Consul,
    Id(String),
}

impl std::fmt::Display for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::EarlierVersion => {
                f.write_str("it runs an earlier version without a cluster ID; if it belongs here, upgrade it")
            }
            Self::Unassigned => f.write_str("its cluster has no ID yet"),
            Self::Consul => f.write_str("it is a HashiCorp Consul server"),
            Self::Id(id) => write!(f, "its cluster ID is {id}"),
        }
    }
}

/// The first and the last sighting of another cluster while ours was alive.
#[derive(Clone, Copy, Debug)]
struct Overlap {
    first: Moment,
    last: Moment,
}

#[derive(Debug, Default)]
pub(super) struct Clusters {
    pub(super) own: Option<Cluster>,
    /// The end of [`START_GRACE`].
    expected_until: Moment,
    /// The other listed servers of this datacenter. Those that wait for their cluster have none.
    servers: BTreeMap<Name, Option<Cluster>>,
    overlaps: BTreeMap<Cluster, Overlap>,
}

impl Swim {
    /// Sets the cluster that this agent belonged to before its start.
    pub fn restore_cluster(&mut self, now: Moment, id: String) {
        self.clusters.own = Some(Cluster::Id(id));
        self.clusters.expected_until = now + START_GRACE;
    }

    /// Announces the cluster ID of this server.
    pub(super) fn announce_cluster(&mut self, id: String, out: &mut Output) {
        self.clusters.own = Some(Cluster::Id(id.clone()));
        let is_announced = self.config.tags.insert(CLUSTER_TAG.to_owned(), id.clone()) == Some(id);
        if is_announced || self.leave_phase.is_leaving() {
            return;
        }
        let Some(us) = self.members.get_mut(&self.me) else { return };
        us.meta = to_meta(&self.config.tags).into();
        self.announce_alive(self.incarnation, out);
        self.notify_member(&self.me, self.provenance(Some(&self.me)), MemberEvent::Updated, out);
    }

    /// Refuses a stranger, unless it has the name and address of a listed member, whose record it must replace.
    pub(super) fn check_cluster(
        &mut self,
        now: Moment,
        alive: &Alive<'_>,
        tags: &BTreeMap<String, String>,
    ) -> Result<(), Rejection> {
        let cluster = self.cluster_of(tags);
        if let Some(cluster) = cluster.filter(|cluster| self.is_foreign(now, cluster) && !self.is_listed(alive)) {
            self.note_overlap(now, &cluster);
            return Err(self.rejection(alive.node, cluster));
        }
        Ok(())
    }

    /// Refuses the state of another cluster's pool: it has living strangers, and no server of our cluster. If the
    /// `sender` is known, it must not be a stranger itself.
    pub(super) fn check_pool(
        &mut self,
        now: Moment,
        members: &[(Alive<'_>, State)],
        sender: Option<SocketAddr>,
        out: &mut Output,
    ) -> Result<(), Rejection> {
        if self.admission.policy.is_none() {
            return Ok(());
        }
        let mut has_own_server = false;
        let mut has_predecessor = false;
        let mut strangers = Vec::new();
        for (alive, state) in members {
            let tags = to_tags(alive.meta);
            let Some(cluster) = self.cluster_of(&tags) else { continue };
            let is_living = matches!(state, State::Alive | State::Suspect);
            // It may join us. If we joined it, its clients would take our cluster for theirs.
            let may_be_member = cluster == Cluster::Unassigned && sender.is_none();
            if self.may_join(&cluster, &tags) {
                has_own_server = true;
            } else if alive.node == &*self.me && alive.address == self.config.address {
                has_predecessor |= is_living && cluster != Cluster::Consul;
            } else if is_living && !may_be_member && (self.is_server() || self.is_foreign(now, &cluster)) {
                strangers.push((alive, cluster));
            }
        }
        let mut outcome = Ok(());
        for (alive, cluster) in strangers {
            let rejection = self.rejection(alive.node, cluster.clone());
            let is_consul = matches!(rejection, Rejection::ForeignServer { .. });
            // A pool that takes a server for its predecessor sends it requests until it has the new record.
            let replaces_record = !is_consul && (has_predecessor || self.is_listed(alive));
            let is_ours = has_own_server && sender != Some(alive.address);
            if replaces_record || is_ours {
                continue;
            }
            if !is_consul {
                self.note_overlap(now, &cluster);
                self.reject(now, alive, &rejection, out);
            }
            outcome = Err(rejection);
        }
        outcome
    }

    /// Follows each change of a member's tags.
    pub(super) fn index_server(&mut self, name: &Name) {
        let is_checked = self.admission.policy.is_some() && *name != self.me;
        let Some(member) = self.members.get(name).filter(|_| is_checked) else { return };
        let cluster = self.cluster_of(&to_tags(&member.meta));
        if cluster.is_some() || self.clusters.servers.contains_key(name) {
            self.clusters.servers.insert(Name::clone(name), cluster);
        }
    }

    /// Follows each input: lets a client choose its cluster, and hides the listed strangers.
    pub(super) fn review_servers(&mut self, now: Moment, out: &mut Output) {
        self.clusters.servers.retain(|name, _| self.members.contains_key(name));
        if !self.is_own_cluster_alive(now) {
            self.choose_cluster(now);
        }
        let is_doubtful =
            |member: &Member, cluster: &Option<Cluster>| member.is_hidden || *cluster != self.clusters.own;
        let doubtful = self.living_servers().filter(|(member, cluster)| is_doubtful(member, cluster));
        let doubtful: Vec<_> = doubtful.map(|(member, cluster)| (member.clone(), cluster.clone())).collect();
        for (member, cluster) in doubtful {
            let Some(cluster) = cluster.filter(|cluster| self.is_foreign(now, cluster)) else {
                self.show(&member.name, out);
                continue;
            };
            self.note_overlap(now, &cluster);
            let is_lasting = self.has_overlapped(now, &cluster);
            // The cluster ID may arrive before the news of the last server's upgrade.
            if !is_lasting && cluster == Cluster::EarlierVersion {
                continue;
            }
            let is_certain = is_lasting || self.is_server();
            let rejection = self.rejection(&member.name, cluster);
            self.hide(&member.name, &rejection, out);
            if is_certain && !self.admission.is_reported(now, &member.name) {
                self.reject(now, &member.to_alive(), &rejection, out);
            }
        }
    }

    fn choose_cluster(&mut self, now: Moment) {
        let clusters = || self.living_servers().filter_map(|(_, cluster)| cluster.as_ref());
        let eligible =
            clusters().filter(|it| matches!(it, Cluster::Consul | Cluster::Id(_)) && !self.is_foreign(now, it));
        let largest = eligible.max_by_key(|it| (clusters().filter(|other| other == it).count(), *it)).cloned();
        if largest.is_some() {
            self.clusters.own = largest;
        }
    }

    fn hide(&mut self, name: &Name, rejection: &Rejection, out: &mut Output) {
        let provenance = Provenance { reason: Some(rejection.to_string()), ..self.provenance(None) };
        self.notify_member(name, provenance, MemberEvent::Reaped, out);
        if let Some(member) = self.members.get_mut(name) {
            out.members_changed |= !std::mem::replace(&mut member.is_hidden, true);
        }
    }

    fn show(&mut self, name: &Name, out: &mut Output) {
        if self.members.get_mut(name).is_some_and(|member| std::mem::take(&mut member.is_hidden)) {
            out.members_changed = true;
            self.notify_member(name, self.provenance(None), MemberEvent::Joined, out);
        }
    }

    /// None for clients, for servers of other datacenters, and for those that wait for their cluster.
    fn cluster_of(&self, tags: &BTreeMap<String, String>) -> Option<Cluster> {
        let policy = self.admission.policy.as_ref()?;
        let server = ServerTags::parse(tags).filter(|server| server.datacenter == policy.datacenter)?;
        match tags.get(CLUSTER_TAG) {
            _ if !server.is_quorate => Some(Cluster::Consul),
            None => Some(Cluster::EarlierVersion),
            Some(id) if id == UNASSIGNED_CLUSTER => Some(Cluster::Unassigned),
            Some(id) => (!id.is_empty()).then(|| Cluster::Id(id.clone())),
        }
    }

    /// Whether the server with these tags is of our cluster, or of one that this agent may become part of.
    fn may_join(&self, cluster: &Cluster, tags: &BTreeMap<String, String>) -> bool {
        match &self.clusters.own {
            Some(own) => own == cluster,
            // As a voter, a server in memory would put the quorum of a durable cluster at risk.
            None if self.config.tags.contains_key(IN_MEMORY_TAG) => tags.contains_key(IN_MEMORY_TAG),
            None => *cluster != Cluster::Consul,
        }
    }

    fn is_foreign(&self, now: Moment, cluster: &Cluster) -> bool {
        let is_other = *cluster != Cluster::Unassigned && self.clusters.own.as_ref().is_some_and(|own| own != cluster);
        let may_return = || self.own_servers().any(|member| member.status == MemberStatus::Failed);
        is_other && (self.is_own_cluster_alive(now) || (may_return() && self.has_overlapped(now, cluster)))
    }

    fn is_own_cluster_alive(&self, now: Moment) -> bool {
        self.is_server() || now < self.clusters.expected_until || self.own_servers().any(|it| !it.is_dead_or_left())
    }

    fn note_overlap(&mut self, now: Moment, cluster: &Cluster) {
        if !self.is_own_cluster_alive(now) {
            return;
        }
        let overlaps = &mut self.clusters.overlaps;
        overlaps.retain(|_, overlap| now.since(overlap.last) < QUARANTINE);
        if overlaps.len() < OVERLAPS_MAX || overlaps.contains_key(cluster) {
            overlaps.entry(cluster.clone()).or_insert(Overlap { first: now, last: now }).last = now;
        }
    }

    fn has_overlapped(&self, now: Moment, cluster: &Cluster) -> bool {
        let overlap = self.clusters.overlaps.get(cluster);
        overlap.is_some_and(|it| it.last.since(it.first) >= OVERLAP_MAX && now.since(it.last) < QUARANTINE)
    }

    fn rejection(&self, name: &str, cluster: Cluster) -> Rejection {
        let name = name.to_owned();
        match &self.admission.policy {
            Some(policy) if policy.server && cluster == Cluster::Consul => {
                Rejection::ForeignServer { name, datacenter: policy.datacenter.clone() }
            }
            _ => Rejection::OtherCluster { name, cluster },
        }
    }

    fn is_server(&self) -> bool {
        self.admission.policy.as_ref().is_some_and(|policy| policy.server)
    }

    fn is_listed(&self, alive: &Alive<'_>) -> bool {
        self.members.get(alive.node).is_some_and(|member| member.address == alive.address)
    }

    fn servers(&self) -> impl Iterator<Item = (&Member, &Option<Cluster>)> {
        self.clusters.servers.iter().filter_map(|(name, cluster)| Some((self.members.get(name)?, cluster)))
    }

    fn living_servers(&self) -> impl Iterator<Item = (&Member, &Option<Cluster>)> {
        self.servers().filter(|(member, _)| !member.is_dead_or_left())
    }

    fn own_servers(&self) -> impl Iterator<Item = &Member> {
        let is_own = |cluster: &Option<Cluster>| cluster.is_some() && *cluster == self.clusters.own;
        self.servers().filter(move |(_, cluster)| is_own(cluster)).map(|(member, _)| member)
    }
}
