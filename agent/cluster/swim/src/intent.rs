//! Serf's join and leave intents. They tell a leave from a failure, and their Lamport times put them in order.
//!
//! An intent about a node that is not listed yet is kept for some time and applied when the node appears.

use std::collections::BTreeMap;
use std::time::Duration;

use shared_events::{Cause, MemberEvent, MemberStatus};
use shared_time::Moment;

use super::broadcast::BroadcastClass;
use super::codec::{Accusation, Message};
use super::deadlines::Timer;
use super::member::Member;
use super::name::Name;
use super::provenance::PreviousState;
use super::serf_codec::{self, Intent};
use super::{ForceLeaveRefusal, LogEvent, Notice, Output, Swim};

/// The most intents about unknown nodes that are kept. They expire after five minutes, as in serf.
const PENDING_MAX: usize = 4096;
const PENDING_LIFETIME: Duration = Duration::from_secs(300);

/// How long a member may keep the status `leaving`. A member that really leaves is gone before this, however slowly the
/// messages spread.
pub(super) const LEAVE_INTENT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct PendingIntent {
    is_leave: bool,
    ltime: u64,
    at: Moment,
}

/// The latest intent about each unknown node.
#[derive(Debug, Default)]
pub(super) struct PendingIntents {
    intents: BTreeMap<Name, PendingIntent>,
    /// The number of intents that were dropped because the limit was reached.
    pub(super) refused: u64,
}

impl PendingIntents {
    /// Keeps an intent about an unknown node. Returns false if a newer one is known, or if there is no room.
    fn remember(&mut self, now: Moment, intent: &Intent<'_>) -> bool {
        if let Some(known) = self.intents.get(intent.node)
            && known.ltime >= intent.ltime
        {
            return false;
        }
        if self.intents.len() >= PENDING_MAX {
            self.intents.retain(|_, intent| now.since(intent.at) < PENDING_LIFETIME);
        }
        if self.intents.len() >= PENDING_MAX {
            self.refused += 1;
            return false;
        }
        self.intents
            .insert(Name::from(intent.node), PendingIntent { is_leave: intent.is_leave, ltime: intent.ltime, at: now });
        true
    }

    /// Applies the intent that arrived before its member.
    pub(super) fn apply(&mut self, member: &mut Member) {
        let Some(intent) = self.intents.remove(&member.name) else { return };
        if member.state_changed.since(intent.at) > PENDING_LIFETIME {
            return;
        }
        member.status_ltime = intent.ltime;
        if intent.is_leave {
            member.status = MemberStatus::Leaving;
        }
    }
}

impl Swim {
    /// Handles an intent from another member and rebroadcasts it when it is new.
    pub(super) fn on_intent(&mut self, now: Moment, intent: &Intent<'_>, out: &mut Output) {
        let is_news = if intent.is_leave {
            self.on_leave_intent(now, intent, out)
        } else {
            self.on_join_intent(now, intent, out)
        };
        if is_news {
            self.broadcast_intent(intent);
        }
    }

    pub(super) fn broadcast_intent(&mut self, intent: &Intent<'_>) {
        let body = serf_codec::write_intent(intent);
        self.broadcasts.push(BroadcastClass::Intent, Some(Name::from(intent.node)), Message::User(&body).to_bytes());
    }

    pub(super) fn on_join_intent(&mut self, now: Moment, intent: &Intent<'_>, out: &mut Output) -> bool {
        self.member_clock.witness(intent.ltime);
        let mut provenance = self.provenance(Some(intent.node));
        let Some(member) = self.members.get_mut(intent.node) else {
            return self.pending_intents.remember(now, intent);
        };
        if intent.ltime <= member.status_ltime {
            return false;
        }
        if member.name == self.me && !self.leave_phase.is_leaving() {
            // This join intent names us, but is not from this process. It may be from before a restart, and a leave
            // intent from that time may make others list us as leaving. A newer join intent corrects that.
            self.announce_join();
            return false;
        }
        member.status_ltime = intent.ltime;
        if member.status == MemberStatus::Leaving && !member.is_dead_or_left() {
            let before = PreviousState::of(member);
            member.status = MemberStatus::Alive;
            before.record_changes(member, &mut provenance);
            out.members_changed = true;
            self.notify_member(intent.node, provenance, MemberEvent::Alive, out);
        }
        true
    }

    /// Returns whether to rebroadcast the intent.
    pub(super) fn on_leave_intent(&mut self, now: Moment, intent: &Intent<'_>, out: &mut Output) -> bool {
        self.member_clock.witness(intent.ltime);
        let mut provenance = self.provenance_of_operation();
        let Some(member) = self.members.get_mut(intent.node) else {
            return self.pending_intents.remember(now, intent);
        };
        // A leave with the same Lamport time as our join is refuted too: others keep whichever of the two came first.
        if member.name == self.me && !self.leave_phase.is_leaving() && intent.ltime >= member.status_ltime {
            out.notices.push(Notice::Log(LogEvent::LeaveIntentRefuted));
            self.announce_join();
            return false;
        }
        if intent.ltime <= member.status_ltime {
            return false;
        }
        member.status_ltime = intent.ltime;
        let name = Name::clone(&member.name);
        let before = PreviousState::of(member);
        match member.status {
            MemberStatus::Alive | MemberStatus::Suspect => {
                member.status = MemberStatus::Leaving;
                before.record_changes(member, &mut provenance);
                self.deadlines.arm(Timer::LeaveIntent(name), now + LEAVE_INTENT_TIMEOUT);
                out.members_changed = true;
                self.notify_member(intent.node, provenance, MemberEvent::Leaving, out);
                return true;
            }
            MemberStatus::Failed => {
                member.status = MemberStatus::Left;
                self.vivaldi.forget(&mut member.coordinate);
                before.record_changes(member, &mut provenance);
                provenance.cause = Some(Cause::Forced);
                self.failed -= 1;
                out.members_changed = true;
                self.notify_member(&name, provenance, MemberEvent::Left, out);
            }
            MemberStatus::Leaving | MemberStatus::Left => {}
        }
        if intent.prune && name != self.me && self.members.get(&name).is_some_and(Member::is_dead_or_left) {
            self.remove_member(&name, Cause::Pruned, out);
            // The intent is remembered although the member is pruned, so that late copies of older intents do not count
            // as new, and do not replace this one in the broadcast queue. If a peer that has not heard of the death yet
            // brings the member back, the intent makes it end as left, not as failed.
            self.pending_intents.remember(now, intent);
            return true;
        }
        // An intent for a member that is leaving already is not rebroadcast, unlike in serf.
        self.members.get(&name).is_some_and(|member| member.status == MemberStatus::Left)
    }

    /// Lists a member as alive again if it is still alive long after it, or another node in its name, announced its
    /// leave. In Consul such a member keeps the status `leaving` for ever.
    pub(super) fn leave_intent_expired(&mut self, name: &Name, out: &mut Output) {
        let mut provenance = self.provenance(None);
        let Some(member) = self.members.get_mut(name) else { return };
        let before = PreviousState::of(member);
        if member.status == MemberStatus::Leaving && !member.is_dead_or_left() && *name != self.me {
            member.status = MemberStatus::Alive;
            before.record_changes(member, &mut provenance);
            out.members_changed = true;
            self.notify_member(name, provenance, MemberEvent::Alive, out);
        }
    }

    /// Broadcasts a new join intent for ourselves.
    pub(super) fn announce_join(&mut self) {
        let ltime = self.member_clock.now();
        self.member_clock.witness(ltime);
        let me = Name::clone(&self.me);
        let intent = Intent { is_leave: false, ltime, node: &me, prune: false };
        if let Some(us) = self.members.get_mut(&me) {
            us.status_ltime = us.status_ltime.max(ltime);
        }
        self.broadcast_intent(&intent);
    }

    /// Marks a member as failed before a probe has found it. If it is alive, it refutes that.
    pub(super) fn declare_unresponsive(&mut self, now: Moment, name: &str, out: &mut Output) {
        let Some(member) = self.members.get(name).filter(|member| member.name != self.me) else { return };
        let incarnation = member.incarnation;
        let me = Name::clone(&self.me);
        self.mark_dead(now, &Accusation { incarnation, node: name, from: &me }, Cause::SuspicionTimedOut, out);
    }

    /// Changes a failed member to left. `prune` also removes it from the list.
    pub(super) fn force_leave(
        &mut self,
        now: Moment,
        name: &str,
        prune: bool,
        out: &mut Output,
    ) -> Result<(), ForceLeaveRefusal> {
        let member = self.members.get(name).ok_or(ForceLeaveRefusal::Unknown)?;
        if matches!(member.shown_status(), MemberStatus::Alive | MemberStatus::Suspect) {
            return Err(ForceLeaveRefusal::Alive);
        }
        let intent = Intent { is_leave: true, ltime: self.member_clock.now(), node: name, prune };
        self.member_clock.advance();
        self.on_leave_intent(now, &intent, out);
        self.broadcast_intent(&intent);
        Ok(())
    }
}
