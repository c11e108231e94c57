//! Our own leave: broadcast the intent, then our death, then stay up until both have spread.

use shared_time::Moment;

use super::broadcast::BroadcastClass;
use super::codec::Accusation;
use super::deadlines::Timer;
use super::member::Member;
use super::name::Name;
use super::serf_codec::Intent;
use super::{Notice, Output, Swim};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeavePhase {
    NotLeaving,
    BroadcastingIntent,
    BroadcastingDeath,
    /// The leave has been broadcast, and this member stays up because others may still probe it.
    Propagating,
    Left,
}

impl LeavePhase {
    pub(super) fn is_leaving(self) -> bool {
        self != Self::NotLeaving
    }
}

impl Swim {
    pub(super) fn start_leave(&mut self, now: Moment, out: &mut Output) {
        if self.leave_phase == LeavePhase::Left {
            out.notices.push(Notice::Left);
        }
        if self.leave_phase.is_leaving() {
            return;
        }
        // The pool would take this leave for that of the other agent.
        if self.may_lack_name() {
            return self.finish_leave(out);
        }
        self.leave_phase = LeavePhase::BroadcastingIntent;
        let me = Name::clone(&self.me);
        let intent = Intent { is_leave: true, ltime: self.member_clock.advance(), node: &me, prune: false };
        self.on_leave_intent(now, &intent, out);
        if self.live_count() > 1 {
            self.broadcast_intent(&intent);
            self.deadlines.arm(Timer::Leave, now + self.config.timing.broadcast_timeout);
        } else {
            self.advance_leave(now, out);
        }
    }

    /// Called when the timer of the current phase has fired, or its broadcast has reached the transmit limit.
    pub(super) fn advance_leave(&mut self, now: Moment, out: &mut Output) {
        match self.leave_phase {
            LeavePhase::NotLeaving | LeavePhase::Left => {}
            LeavePhase::BroadcastingIntent => {
                self.leave_phase = LeavePhase::BroadcastingDeath;
                let me = Name::clone(&self.me);
                let incarnation = self.incarnation;
                self.on_dead(now, &Accusation { incarnation, node: &me, from: &me }, out);
                if self.has_live_peers() {
                    self.deadlines.arm(Timer::Leave, now + self.config.timing.broadcast_timeout);
                } else {
                    self.finish_leave(out);
                }
            }
            LeavePhase::BroadcastingDeath => {
                self.leave_phase = LeavePhase::Propagating;
                self.deadlines.arm(Timer::Leave, now + self.config.timing.leave_propagate_delay);
            }
            LeavePhase::Propagating => self.finish_leave(out),
        }
    }

    fn finish_leave(&mut self, out: &mut Output) {
        self.leave_phase = LeavePhase::Left;
        self.deadlines.disarm(&Timer::Leave);
        out.notices.push(Notice::Left);
    }

    /// Ends the current phase early once its broadcast has reached the transmit limit, in whichever packets.
    pub(super) fn advance_leave_when_broadcast(&mut self, now: Moment, out: &mut Output) {
        let class = match self.leave_phase {
            LeavePhase::BroadcastingIntent => BroadcastClass::Intent,
            LeavePhase::BroadcastingDeath => BroadcastClass::Membership,
            _ => return,
        };
        if !self.broadcasts.is_pending(&(class, Name::clone(&self.me))) {
            self.advance_leave(now, out);
        }
    }

    /// Whether another member is alive or suspect.
    pub(super) fn has_live_peers(&self) -> bool {
        let ourselves = self.members.get(&self.me).is_some_and(|us| !us.is_dead_or_left());
        self.live_count() > usize::from(ourselves)
    }

    pub(super) fn has_left(&self) -> bool {
        self.members.get(&self.me).is_some_and(Member::has_left)
    }
}
