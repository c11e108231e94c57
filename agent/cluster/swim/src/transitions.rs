//! SWIM's state transitions: the effects of alive, suspect and dead messages.
//!
//! A message counts when its incarnation is higher than the known one, or when it is equal and the state is worse.
//! Accusations against ourselves are refuted with a higher incarnation, unless we are leaving. Only this file changes a
//! member's SWIM state.

use shared_events::{Cause, MemberEvent, MemberStatus};
use shared_time::Moment;

use super::broadcast::BroadcastClass;
use super::codec::{Accusation, Alive, Message, State};
use super::deadlines::Timer;
use super::intent::LEAVE_INTENT_TIMEOUT;
use super::member::{Member, to_tags};
use super::name::Name;
use super::packet::pack;
use super::provenance::{self, PreviousState};
use super::serf_codec::Intent;
use super::suspicion::{self, FailedProbe, Suspicion};
use super::{LogEvent, Notice, Output, Packet, Swim, protocol_versions};

/// Limit on listed members.
const MEMBERS_MAX: usize = 1 << 17;
/// No member has this incarnation, so Consul ignores a suspicion with it. It tells a member that the sender does not
/// list it, and asks for a push/pull.
pub(super) const UNKNOWN_INCARNATION: u32 = 0;

/// How to handle an alive message about a listed member.
enum AliveOutcome {
    Stale,
    Conflict,
    Accept,
}

/// Whether the listed member and the alive message have the same node ID, which means that the node has moved or was
/// copied.
pub(super) fn is_same_node(member: &Member, alive: &Alive<'_>) -> bool {
    let id = to_tags(&member.meta).remove("id").filter(|id| !id.is_empty());
    id.is_some() && id == to_tags(alive.meta).remove("id")
}

impl Swim {
    /// Number of alive and suspect members, ourselves included.
    pub(super) fn live_count(&self) -> usize {
        self.probe_order.len() - self.dead_or_left
    }

    pub(super) fn on_alive(&mut self, now: Moment, alive: &Alive<'_>, out: &mut Output) {
        if !self.admits(now, alive, out) {
            return;
        }
        if alive.node == &*self.me {
            self.on_alive_about_us(now, alive, out);
            return;
        }
        if !protocol_versions::is_compatible(alive.versions) {
            self.counters.incompatible += 1;
            return;
        }
        let Some(member) = self.members.get(alive.node) else {
            if self.members.len() >= MEMBERS_MAX {
                self.counters.refused += 1;
                return;
            }
            self.broadcast(alive.node, &Message::Alive(*alive));
            self.add_member(now, alive, out);
            return;
        };
        let name = Name::clone(&member.name);
        match self.classify_alive(now, member, alive) {
            // The member may have restarted with its first incarnation, so it is sent a suspicion to refute. Nobody
            // probes a dead member, so it would otherwise learn of its reported death only at a push/pull.
            AliveOutcome::Stale if member.is_dead_or_left() => {
                let accusation = Accusation { incarnation: member.incarnation, node: &name, from: &self.me };
                let bytes = pack(&[Message::Suspect(accusation).to_bytes()], false);
                out.packets.push(Packet { to: member.address, bytes });
            }
            AliveOutcome::Stale => {}
            AliveOutcome::Conflict => {
                self.on_name_conflict(now, &name, alive, out);
            }
            AliveOutcome::Accept => {
                self.broadcast(alive.node, &Message::Alive(*alive));
                self.update_member(now, &name, alive, out);
            }
        }
    }

    fn classify_alive(&self, now: Moment, member: &Member, alive: &Alive<'_>) -> AliveOutcome {
        if member.is_tombstone {
            return AliveOutcome::Accept;
        }
        if alive.address != member.address {
            let long_dead = member.state == State::Dead
                && now.since(member.state_changed) >= self.config.timing.dead_node_reclaim_time;
            return match member.state {
                _ if self.is_successor_of(member, alive) => AliveOutcome::Accept,
                State::Left => AliveOutcome::Accept,
                State::Dead if long_dead => AliveOutcome::Accept,
                // The same node, at a new address, has refuted the death of its old address. A late message from the
                // old address cannot have this higher incarnation.
                State::Dead if alive.incarnation > member.incarnation && is_same_node(member, alive) => {
                    AliveOutcome::Accept
                }
                _ => AliveOutcome::Conflict,
            };
        }
        if alive.incarnation > member.incarnation { AliveOutcome::Accept } else { AliveOutcome::Stale }
    }

    fn on_alive_about_us(&mut self, now: Moment, alive: &Alive<'_>, out: &mut Output) {
        let Some(us) = self.members.get(&self.me) else { return };
        if self.leave_phase.is_leaving() || alive.incarnation < us.incarnation {
            return;
        }
        let name = Name::clone(&self.me);
        if alive.address != us.address {
            self.on_name_conflict(now, &name, alive, out);
            return;
        }
        let same = alive.meta == &*us.meta && alive.versions == us.versions;
        if same && alive.incarnation == us.incarnation {
            return;
        }
        out.notices.push(Notice::Log(LogEvent::AliveRefuted { name }));
        self.refute(alive.incarnation, None, out);
    }

    /// Adds a member that is not listed.
    pub(super) fn add_member(&mut self, now: Moment, alive: &Alive<'_>, out: &mut Output) {
        let mut member = Member::new(alive, now);
        self.pending_intents.apply(&mut member);
        let name = Name::clone(&member.name);
        if member.status == MemberStatus::Leaving {
            self.deadlines.arm(Timer::LeaveIntent(Name::clone(&name)), now + LEAVE_INTENT_TIMEOUT);
            // The leave intent is broadcast again because it may be from before the member's restart. The member then
            // refutes it.
            self.broadcast_intent(&Intent { is_leave: true, ltime: member.status_ltime, node: &name, prune: false });
        }
        self.members.insert(Name::clone(&name), member);
        self.index_server(&name);
        self.add_to_probe_order(Name::clone(&name));
        out.members_changed = true;
        self.notify_member(&name, self.provenance(Some(&name)), MemberEvent::Joined, out);
    }

    /// Inserts at a random position, so that members do not probe in the same order.
    fn add_to_probe_order(&mut self, name: Name) {
        self.probe_order.push_back(name);
        let last = self.probe_order.len() - 1;
        let other = self.random_below(self.probe_order.len());
        self.probe_order.swap(other, last);
    }

    /// Applies an accepted alive message to a listed member.
    fn update_member(&mut self, now: Moment, name: &Name, alive: &Alive<'_>, out: &mut Output) {
        let mut provenance = self.provenance(Some(name));
        self.deadlines.disarm(&Timer::Suspicion(Name::clone(name)));
        let Some(member) = self.members.get_mut(name) else { return };
        let was_tombstone = member.is_tombstone;
        let was_dead_or_left = member.is_dead_or_left();
        let was_failed = member.status == MemberStatus::Failed;
        let differs = member.address != alive.address || *member.meta != *alive.meta;
        let was_suspect = member.state == State::Suspect;
        let before = PreviousState::of(member);
        if let Some(suspicion) = &member.suspicion {
            provenance::record_suspicion(now, suspicion, &mut provenance);
        }
        member.address = alive.address;
        if differs {
            member.meta = alive.meta.into();
        }
        let versions_changed = std::mem::replace(&mut member.versions, alive.versions) != alive.versions;
        member.incarnation = alive.incarnation;
        member.suspicion = None;
        member.is_tombstone = false;
        if member.state != State::Alive {
            member.state = State::Alive;
            member.state_changed = now;
        }
        if was_dead_or_left {
            member.status = MemberStatus::Alive;
        }
        before.record_changes(member, &mut provenance);
        if differs {
            self.index_server(name);
        }
        if was_tombstone {
            self.add_to_probe_order(Name::clone(name));
        } else if was_dead_or_left {
            self.dead_or_left -= 1;
        }
        if was_failed {
            self.failed -= 1;
        }
        out.members_changed |= was_dead_or_left || was_suspect || differs || versions_changed;
        // Only servers are reviewed as strangers, so one that returns as a client would stay hidden.
        let is_client = !self.servers.contains_key(name);
        if is_client && self.members.get_mut(name).is_some_and(|member| std::mem::take(&mut member.is_hidden)) {
            self.notify_member(name, provenance, MemberEvent::Joined, out);
            return;
        }
        if was_dead_or_left {
            self.notify_member(name, provenance, MemberEvent::Rejoined, out);
            return;
        }
        if was_suspect {
            self.notify_member(name, provenance.clone(), MemberEvent::Refuted, out);
        }
        if differs {
            self.notify_member(name, provenance, MemberEvent::Updated, out);
        }
    }

    pub(super) fn on_suspect(&mut self, now: Moment, accusation: &Accusation<'_>, out: &mut Output) {
        if accusation.incarnation == UNKNOWN_INCARNATION && accusation.node == &*self.me {
            return self.push_pull_with(accusation.from, out);
        }
        if accusation.node == &*self.me && accusation.incarnation < self.incarnation {
            return self.repeat_refutation(accusation.from, out);
        }
        self.suspect(now, accusation, None, out);
    }

    /// Answers an accuser that has missed our refutation, whose broadcast may have ended while we could not send.
    fn repeat_refutation(&self, accuser: &str, out: &mut Output) {
        let Some((us, accuser)) = self.members.get(&self.me).zip(self.members.get(accuser)) else { return };
        if accuser.name != self.me && !self.leave_phase.is_leaving() {
            let bytes = pack(&[Message::Alive(us.to_alive()).to_bytes()], false);
            out.packets.push(Packet { to: accuser.address, bytes });
        }
    }

    /// Begins or confirms a suspicion. `probe` is set if the accusation follows from a probe of our own.
    pub(super) fn suspect(
        &mut self,
        now: Moment,
        accusation: &Accusation<'_>,
        probe: Option<FailedProbe>,
        out: &mut Output,
    ) {
        let live_count = self.live_count();
        let mut provenance = self.provenance(Some(accusation.from));
        self.clear_refuted_suspicion(now, accusation, out);
        let timing = &self.config.timing;
        let Some(member) = self.members.get_mut(accusation.node) else { return };
        if member.is_tombstone || accusation.incarnation < member.incarnation {
            return;
        }
        if let Some(suspicion) = &mut member.suspicion {
            suspicion.is_refused = probe.map_or(suspicion.is_refused, |probe| probe.is_refused);
            let is_only_our_word = probe.map_or(accusation.from == &*self.me, |probe| probe.is_isolated);
            if !is_only_our_word {
                suspicion.corroborate(now);
            }
            let is_confirmed = suspicion.confirm(accusation.from);
            self.deadlines.arm(Timer::Suspicion(Name::clone(&member.name)), suspicion.deadline().max(now));
            if is_confirmed {
                provenance::record_ongoing_suspicion(now, suspicion, &mut provenance);
                self.broadcast(accusation.node, &Message::Suspect(*accusation));
                self.notify_member(accusation.node, provenance, MemberEvent::Confirmed, out);
            }
            return;
        }
        if member.state != State::Alive {
            return;
        }
        if member.name == self.me {
            if self.leave_phase.is_leaving() {
                return;
            }
            out.notices.push(Notice::Log(LogEvent::SuspectRefuted { from: accusation.from.to_owned() }));
            self.refute(accusation.incarnation, Some(accusation.from), out);
            return;
        }
        // Neither the suspected member nor the first accuser can confirm a suspicion. If too few others are left,
        // expect no confirmations.
        let wanted = timing.suspicion_multiplier.saturating_sub(2);
        let expected = if live_count.saturating_sub(2) < wanted as usize { 0 } else { wanted };
        let min = suspicion::min_timeout(timing.suspicion_multiplier, live_count, timing.probe_interval);
        let max = min * timing.suspicion_multiplier_max;
        let mut suspicion = Suspicion::new(now, Name::from(accusation.from), min, max, expected);
        suspicion.is_refused = probe.is_some_and(|probe| probe.is_refused);
        suspicion.is_uncorroborated = probe.is_some_and(|probe| probe.is_isolated);
        self.deadlines.arm(Timer::Suspicion(Name::clone(&member.name)), suspicion.deadline());
        provenance::record_ongoing_suspicion(now, &suspicion, &mut provenance);
        let before = PreviousState::of(member);
        member.suspicion = Some(Box::new(suspicion));
        member.incarnation = accusation.incarnation;
        member.state = State::Suspect;
        member.state_changed = now;
        before.record_changes(member, &mut provenance);
        out.members_changed = true;
        self.broadcast(accusation.node, &Message::Suspect(*accusation));
        self.notify_member(accusation.node, provenance, MemberEvent::Suspected, out);
    }

    /// Clears our suspicion of a member, with its accusers and its timer, if `newer` has a higher incarnation. That
    /// implies that the member has refuted our suspicion, although the refutation has not arrived here.
    fn clear_refuted_suspicion(&mut self, now: Moment, newer: &Accusation<'_>, out: &mut Output) {
        let mut provenance = self.provenance(Some(newer.node));
        let Some(member) = self.members.get_mut(newer.node) else { return };
        if newer.incarnation <= member.incarnation {
            return;
        }
        let before = PreviousState::of(member);
        let Some(suspicion) = member.suspicion.take() else { return };
        provenance::record_suspicion(now, &suspicion, &mut provenance);
        member.incarnation = newer.incarnation;
        member.state = State::Alive;
        member.state_changed = now;
        before.record_changes(member, &mut provenance);
        self.deadlines.disarm(&Timer::Suspicion(Name::clone(&member.name)));
        self.notify_member(newer.node, provenance, MemberEvent::Refuted, out);
    }

    pub(super) fn suspicion_timed_out(&mut self, now: Moment, name: &Name, out: &mut Output) {
        let Some(member) = self.members.get(name) else { return };
        let (State::Suspect, Some(suspicion)) = (member.state, &member.suspicion) else { return };
        let confirmations = suspicion.confirmations();
        let cause = if suspicion.is_refused { Cause::Refused } else { Cause::SuspicionTimedOut };
        let is_uncorroborated = suspicion.is_uncorroborated;
        let incarnation = member.incarnation;
        out.notices.push(Notice::Log(LogEvent::SuspicionTimedOut { name: Name::clone(name), confirmations }));
        let me = Name::clone(&self.me);
        self.mark_dead(now, &Accusation { incarnation, node: name, from: &me }, cause, out);
        // Others would accept the failure unchecked, and the leader would end the member's sessions.
        if is_uncorroborated {
            self.broadcasts.cancel(&(BroadcastClass::Membership, Name::clone(name)));
        }
    }

    pub(super) fn on_dead(&mut self, now: Moment, accusation: &Accusation<'_>, out: &mut Output) {
        let cause = if accusation.node == accusation.from { Cause::Announced } else { Cause::DeclaredByOther };
        self.mark_dead(now, accusation, cause, out);
    }

    pub(super) fn mark_dead(&mut self, now: Moment, accusation: &Accusation<'_>, cause: Cause, out: &mut Output) {
        let mut provenance = self.provenance(Some(accusation.from));
        provenance.cause = Some(cause);
        let Some(member) = self.members.get_mut(accusation.node) else { return };
        if member.is_tombstone || accusation.incarnation < member.incarnation || member.is_dead_or_left() {
            return;
        }
        if member.name == self.me && !self.leave_phase.is_leaving() {
            out.notices.push(Notice::Log(LogEvent::DeadRefuted { from: accusation.from.to_owned() }));
            self.refute(accusation.incarnation, Some(accusation.from), out);
            return;
        }
        let is_leave = accusation.node == accusation.from;
        let name = Name::clone(&member.name);
        let before = PreviousState::of(member);
        if let Some(suspicion) = member.suspicion.take() {
            provenance::record_suspicion(now, &suspicion, &mut provenance);
        }
        member.incarnation = accusation.incarnation;
        member.state = if is_leave { State::Left } else { State::Dead };
        member.state_changed = now;
        // A member that reports its own death has left, even if its leave intent was lost.
        let is_intended = is_leave || member.status == MemberStatus::Leaving;
        member.status = if is_intended { MemberStatus::Left } else { MemberStatus::Failed };
        before.record_changes(member, &mut provenance);
        if is_intended {
            self.vivaldi.forget(&mut member.coordinate);
        }
        self.dead_or_left += 1;
        self.last_death = Some(now);
        self.deadlines.disarm(&Timer::Suspicion(Name::clone(&name)));
        self.deadlines.disarm(&Timer::LeaveIntent(name));
        out.members_changed = true;
        if is_intended {
            self.notify_member(accusation.node, provenance, MemberEvent::Left, out);
        } else {
            self.failed += 1;
            self.notify_member(accusation.node, provenance, MemberEvent::Failed, out);
        }
        self.broadcast(accusation.node, &Message::Dead(*accusation));
        self.schedule_reap(now + self.config.timing.gossip_to_the_dead_time);
    }

    /// Broadcasts an alive message with a higher incarnation than the accusation.
    fn refute(&mut self, accused: u32, accuser: Option<&str>, out: &mut Output) {
        // The accusation is against the owner of the name.
        if self.withholds_name() {
            return;
        }
        self.awareness.change(1);
        self.announce_alive(accused, out);
        self.notify_member(&self.me, self.provenance(accuser), MemberEvent::Refuted, out);
    }

    /// Broadcasts our record with a new incarnation, which is higher than `outdated`.
    pub(super) fn announce_alive(&mut self, outdated: u32, out: &mut Output) {
        self.incarnation = self.incarnation.max(outdated).saturating_add(1);
        let me = Name::clone(&self.me);
        let Some(us) = self.members.get_mut(&me) else { return };
        us.incarnation = self.incarnation;
        let bytes = Message::Alive(us.to_alive()).to_bytes();
        self.broadcasts.push(BroadcastClass::Membership, Some(Name::clone(&me)), bytes);
        out.members_changed = true;
    }

    fn broadcast(&mut self, about: &str, message: &Message<'_>) {
        self.broadcasts.push(BroadcastClass::Membership, Some(Name::from(about)), message.to_bytes());
    }
}
