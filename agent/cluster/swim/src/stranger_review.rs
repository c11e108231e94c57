//! Hides the listed members that have turned out to be strangers from the rest of the agent. They stay in the protocol,
//! so that their next change is noticed.
//!
//! While there are strangers, each change of a server starts a liveness check, the *review*. It lets a client move to
//! the strangers that answer, or else reports them.

use std::collections::BTreeMap;

use shared_events::{MemberEvent, Provenance};
use shared_time::Moment;

use super::admission::Rejection;
use super::codec::State;
use super::join::JoinCause;
use super::liveness_check::{Asked, Deferred, Liveness};
use super::member::Member;
use super::name::Name;
use super::strangers::{Cluster, Server};
use super::{Output, Swim};

/// The servers of the last review, with their states at that time.
pub(super) type LastReview = Vec<(Server, State)>;

impl Swim {
    /// Runs after each input: lets a client choose its cluster, hides the listed strangers, and checks their liveness
    /// whenever a server has changed.
    pub(super) fn review_servers(&mut self, now: Moment, out: &mut Output) {
        // A server that was reaped or pruned is not expected to return.
        for (name, _) in self.clusters.servers.extract_if(.., |name, _| !self.members.contains_key(name)) {
            out.identity_changed |= self.cluster_choice.holders.remove(&name).is_some();
        }
        if self.own_servers().next().is_some() {
            self.clusters.awaits_own_servers = false;
        }
        self.adopt_listed_cluster(now, out);
        self.hide_strangers(out);
        self.review_identity(now, out);
        let listed = self.living_servers().filter(|(member, server)| self.is_kept_out(member, server));
        let listed = listed.map(|(_, server)| server);
        let candidates = self.cluster_choice.candidates.values().map(|candidate| &candidate.server);
        let disputed = self.with_own_servers(listed.chain(candidates).cloned().collect());
        let state_of = |server: &Server| self.members.get(&server.name).map_or(State::Alive, |member| member.state);
        let current: LastReview = disputed.iter().map(|server| (server.clone(), state_of(server))).collect();
        if current == self.last_review || self.liveness_checks.has_review() {
            return;
        }
        self.last_review = current;
        let disputed: Vec<_> = disputed.into_iter().map(Asked::Server).collect();
        if self.may_check_liveness(&disputed) {
            self.check_liveness(now, disputed, Deferred::Review, out);
        }
    }

    /// Reports the strangers that have answered, unless this client moves to them.
    pub(super) fn finish_review(&mut self, now: Moment, liveness: &Liveness, out: &mut Output) {
        let mut records: BTreeMap<Name, Member> = BTreeMap::new();
        for server in &liveness.running {
            let candidate = self.cluster_choice.candidates.get(&server.name).map(|candidate| &candidate.record);
            let record = candidate.or(self.members.get(&server.name)).filter(|it| it.address == server.address);
            records.extend(record.map(|record| (Name::clone(&server.name), record.clone())));
        }
        self.choose_cluster(now, liveness, JoinCause::Routine, out);
        for server in &liveness.running {
            let Some(record) = records.get(&server.name) else { continue };
            if self.is_stranger(server) && self.server_of(&record.to_alive()).as_ref() == Some(server) {
                let rejection = self.rejection(server.clone());
                self.hide(server, &rejection, out);
                self.reject(now, &record.to_alive(), &rejection, out);
            }
        }
        self.cluster_choice.candidates.retain(|_, candidate| !liveness.gone.contains(&candidate.server));
    }

    pub(super) fn hide_strangers(&mut self, out: &mut Output) {
        let mut changed = Vec::new();
        for (name, server) in &self.clusters.servers {
            let Some(member) = self.members.get(name).filter(|member| !member.is_dead_or_left()) else { continue };
            let stranger = Some(server).filter(|server| self.is_kept_out(member, server));
            if stranger.is_some() != member.is_hidden {
                changed.push((Name::clone(name), stranger.cloned()));
            }
        }
        for (name, stranger) in changed {
            match stranger {
                None => self.show(&name, out),
                // A server of an earlier version is not hidden at once: the cluster ID may arrive before the news of
                // that server's upgrade, so the review asks it first.
                Some(server) if server.cluster == Cluster::EarlierVersion => {}
                Some(server) => self.hide(&server, &self.rejection(server.clone()), out),
            }
        }
    }

    fn hide(&mut self, server: &Server, rejection: &Rejection, out: &mut Output) {
        if !self.is_listed(server) {
            return;
        }
        let provenance = Provenance { reason: Some(rejection.to_string()), ..self.provenance(None) };
        self.notify_member(&server.name, provenance, MemberEvent::Reaped, out);
        if let Some(member) = self.members.get_mut(&server.name) {
            out.members_changed |= !std::mem::replace(&mut member.is_hidden, true);
        }
    }

    fn show(&mut self, name: &Name, out: &mut Output) {
        if self.members.get_mut(name).is_some_and(|member| std::mem::take(&mut member.is_hidden)) {
            out.members_changed = true;
            self.notify_member(name, self.provenance(None), MemberEvent::Joined, out);
        }
    }

    /// Whether a server is kept out of the published members. A hidden server of another cluster stays hidden until a
    /// liveness check has found it running, since it may be a predecessor that gossip has not failed yet.
    pub(super) fn is_kept_out(&self, member: &Member, server: &Server) -> bool {
        self.is_stranger(server) || (member.is_hidden && self.is_other(server))
    }
}
