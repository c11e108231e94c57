//! Gathers the evidence for the state machine of `identity`, and carries its actions out.
//!
//! A client moves to another cluster only while no server of its own answers, and only to a *successor*. The client
//! that an operator has moved announces that in a tag, so one join is enough for the whole pool.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::consul_server::{AWAITS_TAG, JOINS_TAG, MOVED_TO_TAG};
use shared_events::{Pool, Source};
use shared_time::Moment;

use super::codec::Alive;
use super::deadlines::Timer;
use super::identity::{Action, Event, Identity, Membership, State};
use super::join::JoinCause;
use super::liveness_check::Liveness;
use super::member::Member;
use super::name::Name;
use super::push_pull::DialPurpose;
use super::strangers::{Cluster, Server};
use super::{Notice, Output, Swim};

/// The most other clusters, candidates and own servers that an agent remembers. A further entry replaces another one.
const REMEMBERED_MAX: usize = 16;
/// How long a server searches for a cluster before it founds one. The time is long enough for agents that are started
/// together, and shorter than the time for which requests wait for a leader.
const SEARCH_TIME: Duration = Duration::from_secs(4);
/// The rest of a search after all join addresses have answered: the time that a member needs to announce that it
/// awaits this server.
const SEARCH_TIME_AMONG_PEERS: Duration = Duration::from_millis(500);
/// About this many clients announce that they await a server.
const SPOKESMEN: usize = 16;
/// A server that has left, or is not listed, is forgotten when its cluster has run this long without it.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct ClusterChoice {
    pub(super) state: State,
    pub(super) cause: String,
    /// This server has started without state or snapshot.
    pub(super) searches: bool,
    /// The other servers that may have the data of this agent's cluster, with the time at which each was last listed.
    pub(super) holders: BTreeMap<Name, (SocketAddr, Moment)>,
    /// The members that announce that their cluster awaits this server.
    awaited_by: BTreeSet<Name>,
    /// The key [`Cluster::New`] stands for the cluster that a wiped server is about to found.
    trust: BTreeMap<Cluster, Trust>,
    pub(super) candidates: BTreeMap<Name, Candidate>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    /// The cluster has run beside a majority of this client's servers, or an operator has moved the client away from
    /// it, so it is no successor.
    Rival,
    /// An operator has joined a client to the cluster.
    Named,
}

/// A refused server of another cluster, about which the decision may change.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) server: Server,
    pub(super) record: Member,
    /// The server's record came by gossip, so it is in the pool already.
    is_in_pool: bool,
}

impl Swim {
    pub fn identity(&self) -> Identity {
        let ClusterChoice { state, cause, holders, .. } = &self.cluster_choice;
        let servers = holders.iter().map(|(name, (address, _))| (name.to_string(), *address)).collect();
        let membership = match &self.clusters.own {
            Some(Cluster::Id(id)) => Some(Membership { cluster_id: id.clone(), servers }),
            _ => None,
        };
        Identity { state: *state, cause: cause.clone(), membership, is_dev: self.clusters.is_dev }
    }

    /// Sets the cluster that this agent belonged to before its start. Call it after the admission policy is set.
    pub fn restore_cluster(&mut self, now: Moment, Membership { cluster_id, servers }: Membership) {
        self.clusters.own = Some(Cluster::Id(cluster_id));
        self.clusters.awaits_own_servers = !self.is_server();
        self.cluster_choice.state = State::Member;
        self.cluster_choice.holders = servers.into_iter().map(|(name, at)| (Name::from(&*name), (at, now))).collect();
    }

    /// Passes an event that the member `cause` has brought about to the state machine. Starts a search, and returns
    /// any other action.
    pub(super) fn fire(&mut self, now: Moment, event: Event, cause: &str, out: &mut Output) -> Option<Action> {
        let choice = &mut self.cluster_choice;
        let (state, action) = choice.state.next(event);
        if state != choice.state {
            choice.state = state;
            choice.cause = cause.to_owned();
            out.identity_changed = true;
        }
        if action == Some(Action::StartSearch) {
            self.deadlines.arm(Timer::Search, now + SEARCH_TIME);
        }
        action
    }

    /// Runs after each input, and fires the events that follow from the listed members.
    pub(super) fn review_identity(&mut self, now: Moment, out: &mut Output) {
        self.remember_holders(now, out);
        let has_living_server = self.living_servers().any(|(_, server)| self.is_own(server));
        // Gossip lists a silent server as alive for a while, so only its answer to a ping ends the state `Stranded`
        // while the client has a candidate.
        let has_doubts = self.cluster_choice.state == State::Stranded
            && !(has_living_server && self.cluster_choice.candidates.is_empty());
        if self.clusters.own.is_some() && !has_doubts {
            self.fire(now, Event::HasCluster, "", out);
        } else if self.cluster_choice.searches {
            let sign = self.sign_of_cluster().cloned();
            let event = if sign.is_some() { Event::SeesCluster } else { Event::SeesNoCluster };
            self.fire(now, event, sign.as_deref().unwrap_or_default(), out);
        }
        if has_living_server && self.cluster_choice.trust.remove(&Cluster::New).is_some() {
            self.announce_tag(MOVED_TO_TAG, None, out);
        }
        // A running server speaks for its thousands of clients, and only to one that has not noticed it.
        let is_due = |wiped: &&Server| {
            if self.is_server() { wiped.cluster != Cluster::New } else { !has_living_server && self.is_spokesman() }
        };
        let wiped = self.awaited_server().filter(is_due).cloned();
        if self.announce_tag(AWAITS_TAG, wiped.as_ref().map(|server| &*server.name), out)
            && let Some(server) = wiped
        {
            self.dial_push_pull(server.address, true, DialPurpose::Reconnect, out);
        }
    }

    /// Whether this client is among the few of a large pool that announce what all of them see.
    fn is_spokesman(&self) -> bool {
        crc32fast::hash(self.me.as_bytes()) as usize % self.live_count().max(1) < SPOKESMEN
    }

    /// A member because of which this server must not found a cluster: one that awaits it, a searching founder with a
    /// lower ID, or a server that has a cluster. A failed one may return with the data, unless it ran with `-dev` or an
    /// operator's join has given it up.
    fn sign_of_cluster(&self) -> Option<&Name> {
        let own_id = &self.admission.policy.as_ref()?.node_id;
        let is_dev = self.is_in_dev_cluster();
        let is_given_up = self.join_targets.is_by_operator;
        let is_sign = |(member, server): &(&Member, &Server)| match &server.cluster {
            _ if member.is_dead_or_left() && (is_given_up || server.is_dev || server.cluster == Cluster::New) => false,
            Cluster::New => server.is_dev == is_dev && (server.is_founder || is_dev) && server.node_id < *own_id,
            Cluster::Id(id) if server.is_dev && !is_dev => self.config.tags.get(JOINS_TAG) == Some(id),
            _ => self.may_join(server),
        };
        let is_living = |name: &&Name| self.members.get(*name).is_some_and(|member| !member.is_dead_or_left());
        let awaiting = self.cluster_choice.awaited_by.iter().find(is_living);
        self.servers().find(is_sign).map(|(member, _)| &member.name).or(awaiting)
    }

    /// Shortens the search, since all join addresses have answered. A `-dev` server among other members waits the whole
    /// time, since it may not know all of them yet.
    pub(super) fn shorten_search(&mut self, now: Moment) {
        let rest = match (self.has_live_peers(), self.is_in_dev_cluster()) {
            (false, _) => Duration::ZERO,
            (true, false) => SEARCH_TIME_AMONG_PEERS,
            (true, true) => SEARCH_TIME,
        };
        if self.deadlines.at(&Timer::Search).is_some_and(|at| now + rest < at) {
            self.deadlines.arm(Timer::Search, now + rest);
        }
    }

    /// Asks the agent to give its cluster up for that of the member at `peer`, if this server has founded it alone.
    pub(super) fn meet_home(&mut self, now: Moment, peer: SocketAddr, out: &mut Output) {
        let is_founder = self.own_record().is_some_and(|own| own.is_founder && !own.is_dev);
        let is_alone = self.config.pool == Pool::Lan && self.own_servers().next().is_none();
        if is_founder && is_alone && self.fire(now, Event::MeetsHome, "", out) == Some(Action::StartOver) {
            out.notices.push(Notice::MergeRequested { peer });
        }
    }

    fn remember_holders(&mut self, now: Moment, out: &mut Output) {
        let listed: Vec<_> = self.own_servers().map(|(member, server)| (member.has_left(), server.clone())).collect();
        let living = self.living_servers().filter(|(_, server)| self.is_own(server)).count();
        let is_server = self.is_server();
        let holders = &mut self.cluster_choice.holders;
        let left = listed.iter().filter(|(has_left, server)| *has_left && holders.contains_key(&server.name)).count();
        // With this server, half of the other ones are a majority.
        let runs = 2 * living >= holders.len() - left && (living > 0 || is_server);
        for (_, server) in listed.into_iter().filter(|(has_left, _)| !has_left) {
            let before = insert_within_limit(holders, server.name, (server.address, now), &mut self.counters.refused);
            out.identity_changed |= before.is_none_or(|(address, _)| address != server.address);
        }
        let count = holders.len();
        holders.values_mut().filter(|_| !runs).for_each(|(_, at)| *at = now);
        holders.retain(|_, (_, at)| now.since(*at) < FORGOTTEN_AFTER);
        out.identity_changed |= holders.len() < count;
    }

    /// Whether the data of this client's cluster is gone, since these servers, or others without it that are listed,
    /// have replaced each one that had it.
    pub(super) fn are_holders_replaced(&self, servers: &[&Server]) -> bool {
        let listed = self.living_servers().map(|(_, server)| server).filter(|server| !self.is_own(server));
        let is_replaced = |(name, (address, _)): (&Name, &(SocketAddr, Moment))| {
            listed.clone().chain(servers.iter().copied()).any(|server| server.replaces(name, *address))
        };
        !self.is_server() && self.cluster_choice.holders.iter().all(is_replaced)
    }

    /// A wiped server of this agent's cluster that must not found another one, since other servers have the data.
    fn awaited_server(&self) -> Option<&Server> {
        let listed = self.living_servers().map(|(_, server)| server);
        let candidates = self.cluster_choice.candidates.values().map(|candidate| &candidate.server);
        let mut others = listed.chain(candidates.clone());
        let wiped = others.find(|server| self.may_be_wiped(server) && !self.is_named(server))?;
        (!self.are_holders_replaced(&Vec::from_iter(candidates))).then_some(wiped)
    }

    fn may_be_wiped(&self, server: &Server) -> bool {
        let is_new = server.cluster == Cluster::New || self.is_other(server);
        let replaces_holder = self.cluster_choice.holders.iter().any(|(name, (at, _))| server.replaces(name, *at));
        self.config.pool == Pool::Lan && is_new && server.is_founder && !server.is_dev && replaces_holder
    }

    fn is_named(&self, server: &Server) -> bool {
        let is_named = |cluster| self.cluster_choice.trust.get(cluster) == Some(&Trust::Named);
        is_named(&server.cluster) || (is_named(&Cluster::New) && self.may_be_wiped(server))
    }

    /// Whether only an operator may move this client to the server's cluster. A client of a `-dev` cluster has nothing
    /// to lose, and so has no rivals.
    fn is_rival(&self, server: &Server) -> bool {
        let is_rival = server.is_dev || self.cluster_choice.trust.get(&server.cluster) == Some(&Trust::Rival);
        is_rival && !self.is_in_dev_cluster() && !self.is_named(server)
    }

    /// Whether the cluster of these running `servers` may take the place of this client's, none of whose servers
    /// answers. `cause` is that of the join which has met them.
    fn is_successor(&self, servers: &[&Server], cause: JoinCause) -> bool {
        let has = |holds: &dyn Fn(&Server) -> bool| servers.iter().any(|server| holds(server));
        let is_pointed_at = cause == JoinCause::SoleAddresses && servers.len() >= self.cluster_choice.holders.len();
        if has(&|server| self.is_named(server)) || (is_pointed_at && self.clusters.awaits_own_servers) {
            return true;
        }
        // Only a cluster that one server has founded empty can arise by mistake.
        let is_empty = has(&|server| server.is_founder) && !self.is_in_dev_cluster();
        !has(&|server| self.is_rival(server)) && (!is_empty || is_pointed_at || self.are_holders_replaced(servers))
    }

    /// Remembers a refused server. Returns false if nothing but an operator's join would change the decision.
    pub(super) fn add_candidate(&mut self, now: Moment, alive: &Alive<'_>, server: &Server) -> bool {
        if self.is_rival(server) || (self.is_server() && !self.may_be_wiped(server)) {
            return false;
        }
        let record = Member::new(alive, now);
        let candidate = Candidate { server: server.clone(), record, is_in_pool: self.source == Source::Gossip };
        let name = Name::clone(&server.name);
        insert_within_limit(&mut self.cluster_choice.candidates, name, candidate, &mut self.counters.refused);
        true
    }

    /// Notes what another member announces about clusters.
    pub(super) fn note_announcements(&mut self, name: &Name, tags: &BTreeMap<String, String>) {
        let awaited_by = &mut self.cluster_choice.awaited_by;
        awaited_by.remove(name);
        awaited_by.extend((tags.get(AWAITS_TAG).map(String::as_str) == Some(&*self.me)).then(|| Name::clone(name)));
        let named = tags.get(MOVED_TO_TAG).map(|value| Cluster::from_tag(value));
        if let Some(cluster) = named.filter(|cluster| *name != self.me && Some(cluster) != self.clusters.own.as_ref()) {
            self.set_trust(cluster, Trust::Named);
        }
    }

    /// Lets a wiped server that this client awaits found a cluster, since an operator has joined the two.
    pub(super) fn release_wiped_server(&mut self, peer: SocketAddr, out: &mut Output) {
        if !self.is_server() && self.awaited_server().is_some_and(|it| it.address == peer && it.cluster == Cluster::New)
        {
            self.name_cluster(Cluster::New, out);
        }
    }

    fn name_cluster(&mut self, cluster: Cluster, out: &mut Output) {
        self.announce_tag(MOVED_TO_TAG, Some(cluster.to_tag()), out);
        self.set_trust(cluster, Trust::Named);
    }

    fn set_trust(&mut self, cluster: Cluster, trust: Trust) {
        insert_within_limit(&mut self.cluster_choice.trust, cluster, trust, &mut self.counters.refused);
    }

    /// Moves a client to the cluster of the listed servers at once if it is new, or all its servers were replaced.
    pub(super) fn adopt_listed_cluster(&mut self, now: Moment, out: &mut Output) {
        if self.may_own_cluster_run() {
            return;
        }
        let eligible = self.living_servers().filter(|(member, server)| !self.is_kept_out(member, server));
        let eligible: Vec<Server> = eligible.map(|(_, server)| server.clone()).collect();
        if let Some(cluster) = largest_cluster(eligible.iter()) {
            self.move_to(now, cluster, &eligible, out);
        }
    }

    /// Decides after a liveness check whether this client moves to another cluster.
    pub(super) fn choose_cluster(&mut self, now: Moment, liveness: &Liveness, cause: JoinCause, out: &mut Output) {
        if self.is_server() {
            return;
        }
        let (own, others): (Vec<_>, Vec<_>) = liveness.running.iter().partition(|server| self.is_own(server));
        // Servers are counted by node ID, since a renamed one stays listed as failed under its former name.
        let node_ids: BTreeSet<&str> = self.remaining_own_servers().map(|server| &*server.node_id).collect();
        if own.len() > node_ids.len() / 2 {
            others.iter().for_each(|other| self.set_trust(other.cluster.clone(), Trust::Rival));
            self.cluster_choice.candidates.retain(|_, candidate| !others.contains(&&candidate.server));
        }
        if !own.is_empty() {
            self.fire(now, Event::HasCluster, "", out);
            return;
        }
        // A server may have been listed after the check began. And on a slow link, the join of a restarted client takes
        // longer than the check.
        let are_own_gone = self.remaining_own_servers().all(|server| liveness.gone.contains(server));
        let is_joining = self.dials.values().any(|purpose| matches!(purpose, DialPurpose::Join { .. }));
        if !are_own_gone || (is_joining && self.clusters.awaits_own_servers) {
            return;
        }
        if cause == JoinCause::Operator
            && let Some(cluster) = largest_cluster(others.iter().copied())
        {
            self.name_cluster(cluster, out);
        }
        let of_cluster = |one: &Server| Vec::from_iter(others.iter().copied().filter(|it| it.cluster == one.cluster));
        let successors = others.iter().copied().filter(|server| self.is_successor(&of_cluster(server), cause));
        match (largest_cluster(successors), others.first()) {
            (Some(cluster), _) if self.fire(now, Event::MeetsSuccessor, "", out) == Some(Action::Move) => {
                self.move_to(now, cluster, &liveness.running, out);
            }
            (None, Some(other)) => drop(self.fire(now, Event::MeetsImpostor, &other.name, out)),
            _ => {}
        }
    }

    fn move_to(&mut self, now: Moment, cluster: Cluster, servers: &[Server], out: &mut Output) {
        if self.config.tags.get(MOVED_TO_TAG).is_some_and(|named| named != cluster.to_tag()) {
            let is_founded = self.cluster_choice.trust.contains_key(&Cluster::New);
            self.announce_tag(MOVED_TO_TAG, is_founded.then(|| cluster.to_tag()), out);
        }
        if let Some(former @ Cluster::Id(_)) = self.clusters.own.clone()
            && self.cluster_choice.trust.get(&cluster) == Some(&Trust::Named)
        {
            self.set_trust(former, Trust::Rival);
        }
        self.cluster_choice.trust.retain(|other, trust| *trust == Trust::Rival && *other != cluster);
        self.cluster_choice.holders.clear();
        self.clusters.is_dev = servers.iter().any(|server| server.cluster == cluster && server.is_dev);
        self.clusters.own = Some(cluster);
        // The next review of the servers clears this flag if a server of the new cluster is listed.
        self.clusters.awaits_own_servers = true;
        out.identity_changed = true;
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
}

/// Returns the former value. Counts an entry that had to make room in `dropped`.
fn insert_within_limit<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: V, dropped: &mut u64) -> Option<V> {
    if map.len() >= REMEMBERED_MAX && !map.contains_key(&key) {
        map.pop_first();
        *dropped += 1;
    }
    map.insert(key, value)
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
