//! Keeps track of the strangers that this agent has met, with a liveness check every few seconds: the *review*.
//!
//! A listed member that turns out to be a stranger is hidden from the rest of the agent. It stays in the protocol, so
//! that its next change is noticed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::{MemberEvent, Provenance};
use shared_time::Moment;

use super::cluster::{Cluster, Server};
use super::codec::{Alive, State};
use super::deadlines::Timer;
use super::identity::Decision;
use super::liveness_check::{Asked, Deferred, Liveness};
use super::member::Member;
use super::{Output, Swim};

/// The most strangers that an agent keeps track of. It refuses further ones too.
const STRANGERS_MAX: usize = 32;
const INTERVAL: Duration = Duration::from_secs(5);
/// Replaces [`INTERVAL`] while the agent waits to change its cluster.
const WAITING_INTERVAL: Duration = Duration::from_secs(1);
/// Both intervals grow by their length with this many members, all of which may ping the same stranger.
const MEMBERS_PER_INTERVAL: usize = 1_000;
/// A stranger counts as stopped after this many unanswered pings in a row, or after a refused one.
const UNANSWERED_MAX: u32 = 3;
/// A cluster of several servers forgets a stranger after this time without contact, since its `retry_join` may have
/// been corrected. A single server never forgets, because it may be one part of a cluster that has never formed.
const MEMORY: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Default)]
pub(super) struct Strangers(BTreeMap<SocketAddr, Stranger>);

#[derive(Debug)]
struct Stranger {
    server: Server,
    record: Member,
    met_at: Moment,
    /// A check has asked this server.
    is_known: bool,
    /// It has answered the same check as an own server with its node ID.
    is_copy: bool,
    unanswered: u32,
    reported_at: Option<Moment>,
}

impl Strangers {
    fn get(&self, server: &Server) -> Option<&Stranger> {
        self.0.get(&server.address).filter(|known| known.server == *server)
    }

    pub(super) fn first_met_at(&self, server: &Server) -> Option<Moment> {
        self.get(server).map(|stranger| stranger.record.state_changed)
    }

    pub(super) fn is_copy(&self, server: &Server) -> bool {
        self.get(server).is_some_and(|stranger| stranger.is_copy)
    }
}

impl Swim {
    pub(super) fn meet_stranger(&mut self, now: Moment, alive: &Alive<'_>, server: Server) {
        let strangers = &mut self.strangers.0;
        let has_room = strangers.len() < STRANGERS_MAX || strangers.contains_key(&server.address);
        match strangers.get_mut(&server.address) {
            Some(known) if known.server == server => known.met_at = now,
            _ if !has_room => self.counters.refused += 1,
            _ => {
                let record = Member::new(alive, now);
                let stranger = Stranger {
                    server,
                    record,
                    met_at: now,
                    is_known: false,
                    is_copy: false,
                    unanswered: 0,
                    reported_at: None,
                };
                strangers.insert(alive.address, stranger);
            }
        }
    }

    /// Runs after each input.
    pub(super) fn review_servers(&mut self, now: Moment, out: &mut Output) {
        self.servers.retain(|name, _| self.members.contains_key(name));
        if self.choice.own.is_none() {
            let has_stopped =
                |it: &Server| self.strangers.get(it).is_some_and(|known| known.unanswered >= UNANSWERED_MAX);
            let running = self.living_servers().filter(|server| !has_stopped(server)).cloned().collect();
            self.choose_cluster(now, &Liveness { running, ..Liveness::default() }, out);
        } else if self.strangers.0.is_empty() {
            self.choice.decision = Decision::Stay;
        }
        self.remember_addresses(now);
        self.hide_strangers(now, out);
        let has_newcomer = self.strangers.0.values().any(|stranger| !stranger.is_known);
        let is_due = has_newcomer || self.deadlines.at(&Timer::Review).is_none();
        if self.strangers.0.is_empty() || !is_due || self.liveness_checks.has_review() {
            return;
        }
        let interval =
            if self.choice.decision.is_pending() || self.choice.own.is_none() { WAITING_INTERVAL } else { INTERVAL };
        self.deadlines.arm(Timer::Review, now + interval * (1 + self.live_count() / MEMBERS_PER_INTERVAL) as u32);
        // Thousands of clients may see the same stranger, so they do not ping servers about which gossip has no doubt.
        let is_served =
            self.servers_where(|member| member.state == State::Alive).any(|server| self.choice.is_own(server));
        let asked =
            self.servers_to_ask(Vec::new(), has_newcomer || !is_served || self.choice.decision != Decision::Stay);
        if self.may_check_liveness(&asked) {
            self.check_liveness(now, asked, Deferred::Review, out);
        }
    }

    /// Returns these servers, all other strangers, and at a client its own servers if they are wanted.
    pub(super) fn servers_to_ask(&self, mut servers: Vec<Server>, wants_own: bool) -> Vec<Asked> {
        let own = self.own_servers().filter(|_| wants_own && !self.is_server());
        for server in self.strangers.0.values().map(|stranger| &stranger.server).chain(own) {
            servers.extend((!servers.contains(server)).then(|| server.clone()));
        }
        servers.into_iter().map(Asked::Server).collect()
    }

    /// Acts on a check of strangers: chooses the cluster, reports those that run, and forgets those that do not.
    pub(super) fn judge_strangers(&mut self, now: Moment, liveness: &Liveness, out: &mut Output) {
        if self.choice.own.is_some() {
            self.choose_cluster(now, liveness, out);
        }
        // A client without a server gives other advice, and often follows the strangers a moment later.
        let reports = self.is_server() || self.choice.decision == Decision::Stay;
        let has_several_servers = self.choice.addresses.len() + usize::from(self.is_server()) > 1;
        for (address, mut stranger) in std::mem::take(&mut self.strangers.0) {
            let server = &stranger.server;
            let runs = liveness.running.contains(server);
            let is_gone = liveness.gone.contains(server);
            let is_original = |other: &Server| self.choice.is_own(other) && other.node_id == server.node_id;
            stranger.is_known |= runs || is_gone;
            stranger.is_copy |= runs && liveness.running.iter().any(is_original);
            if runs {
                stranger.unanswered = 0;
            } else if is_gone {
                let weight = if liveness.silent.contains(server) { 1 } else { UNANSWERED_MAX };
                stranger.unanswered = stranger.unanswered.saturating_add(weight);
            }
            let has_stopped = stranger.unanswered >= UNANSWERED_MAX;
            let is_forgotten =
                has_several_servers && now.since(stranger.met_at) > MEMORY && !self.choice.is_at_join_address(server);
            let is_in_pool = self.living_servers().any(|listed| listed == server);
            if self.choice.is_own(server) || (!is_in_pool && (has_stopped || is_forgotten)) {
                continue;
            }
            if runs
                && reports
                && (self.choice.own.is_some() || !is_in_pool)
                && stranger.reported_at.is_none_or(|at| at < stranger.met_at)
            {
                self.reject(now, &stranger.record.to_alive(), &self.rejection(server.clone()), out);
                stranger.reported_at = Some(now);
            }
            self.strangers.0.insert(address, stranger);
        }
    }

    pub(super) fn hide_strangers(&mut self, now: Moment, out: &mut Output) {
        for server in Vec::from_iter(self.living_servers().cloned()) {
            let Some(member) = self.members.get(&server.name).cloned() else { continue };
            let is_stranger = self.choice.is_stranger(&server);
            let known = self.strangers.get(&server);
            // A server without data does not wait until gossip has failed the dead servers of a former cluster.
            let is_candidate =
                self.is_server() && !self.has_data() && ![Cluster::New, Cluster::Consul].contains(&server.cluster);
            if (is_stranger || is_candidate) && known.is_none() {
                self.meet_stranger(now, &member.to_alive(), server.clone());
            }
            if is_stranger == member.is_hidden {
                continue;
            }
            // A hidden member causes no event, so only one of these two has an effect.
            let reason = Some(self.rejection(server.clone()).to_string());
            self.notify_member(&server.name, Provenance { reason, ..self.provenance(None) }, MemberEvent::Reaped, out);
            self.members.insert(server.name.clone(), Member { is_hidden: is_stranger, ..member });
            self.notify_member(&server.name, self.provenance(None), MemberEvent::Joined, out);
            out.members_changed = true;
        }
    }

    fn running_strangers(&self) -> impl Iterator<Item = &Stranger> {
        self.strangers.0.values().filter(|stranger| stranger.is_known && stranger.unanswered < UNANSWERED_MAX)
    }

    pub(super) fn reported_strangers(&self) -> BTreeMap<String, String> {
        let describe = |Stranger { server, record, .. }: &Stranger| {
            (self.distinct_name(&record.to_alive()), format!("at {}: {}", server.address, server.cluster))
        };
        self.running_strangers().filter(|stranger| stranger.reported_at.is_some()).map(describe).collect()
    }

    pub(super) fn clusters_at_join_addresses(&self) -> Vec<String> {
        let others = self.running_strangers().map(|stranger| &stranger.server);
        let others = others.filter(|server| server.cluster != Cluster::New && self.choice.is_at_join_address(server));
        let own =
            self.living_servers().filter(|server| self.choice.is_own(server) && self.choice.decision == Decision::Stay);
        let mut names: BTreeMap<&Cluster, String> =
            others.chain(own).map(|it| (&it.cluster, format!("{} at {}", it.name, it.address))).collect();
        names.extend(self.choice.own.iter().filter(|_| self.is_server()).map(|own| (own, "this server".to_owned())));
        names.into_iter().map(|(cluster, name)| format!("{name} ({cluster})")).collect()
    }
}
