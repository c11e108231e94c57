//! The invariants of one member's state, which builds with debug assertions check after each input.
//!
//! No input may violate them, however hostile. `tests/sim/invariants.rs` has those that span members or time.

use shared_events::MemberStatus;

use super::Swim;
use super::codec::State;
use super::deadlines::Timer;
use super::member::Member;

/// A larger pool gets no scan of its members, which would make its simulation quadratic.
const SCANNED_MEMBERS_MAX: usize = 32;

impl Swim {
    pub(super) fn assert_invariants(&self) {
        self.broadcasts.assert_invariants();
        if !self.leave_phase.is_leaving() {
            let us = self.members.get(&self.me).map(|us| (us.state, us.status, us.incarnation));
            let alive = (State::Alive, MemberStatus::Alive, self.incarnation);
            assert_eq!(us, Some(alive), "a member lists itself as alive until it leaves");
        }
        for (name, server) in &self.servers {
            assert!(*name != self.me && self.is_listed(server), "the index has only other listed servers: {name}");
        }
        if self.members.len() <= SCANNED_MEMBERS_MAX {
            self.members().for_each(|member| self.assert_record(member));
            self.assert_counts();
        }
    }

    fn assert_record(&self, member: &Member) {
        let Member { name, state, status, .. } = member;
        let is_gone = member.is_dead_or_left();
        let statuses: &[MemberStatus] = match state {
            State::Alive | State::Suspect => &[MemberStatus::Alive, MemberStatus::Leaving],
            State::Dead => &[MemberStatus::Failed, MemberStatus::Left],
            State::Left => &[MemberStatus::Left],
        };
        assert!(statuses.contains(status), "the status fits the state: {member:?}");
        assert!(is_gone || !member.is_tombstone, "no living member is a tombstone: {name}");
        assert!(member.status_ltime <= self.member_clock.now(), "the clock has witnessed each intent: {name}");

        let is_armed = |timer| self.deadlines.at(&timer).is_some();
        let is_suspect = *state == State::Suspect;
        assert_eq!(member.suspicion.is_some(), is_suspect, "exactly the suspects have a suspicion: {name}");
        assert_eq!(is_armed(Timer::Suspicion(name.clone())), is_suspect, "exactly the suspects have a timer: {name}");
        if *name == self.me {
            return;
        }
        let is_leaving = *status == MemberStatus::Leaving;
        assert!(!is_leaving || is_armed(Timer::LeaveIntent(name.clone())), "a leave intent expires: {name}");
        assert!(!is_gone || is_armed(Timer::Reap), "a dead member will be reaped: {name}");
    }

    fn assert_counts(&self) {
        let probed = || self.members().filter(|member| !member.is_tombstone);
        let gone = probed().filter(|member| member.is_dead_or_left());
        let failed = self.members().filter(|member| member.status == MemberStatus::Failed);
        assert_eq!(self.probe_order.len(), probed().count(), "the probe order has all members but tombstones");
        assert_eq!(self.dead_or_left, gone.count(), "the dead members in the probe order are counted");
        assert_eq!(self.failed, failed.count(), "the failed members are counted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Subject, dead};

    /// A pool in which `a` has failed.
    fn after_a_failure() -> Swim {
        let mut subject = Subject::among(&["a", "b"]);
        subject.receive(&[dead("a", "b", 1)]);
        subject.swim
    }

    #[test]
    #[should_panic(expected = "the failed members are counted")]
    fn a_wrong_count_is_found() {
        let mut swim = after_a_failure();
        swim.failed = 0;
        swim.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "a dead member will be reaped")]
    fn a_lost_timer_is_found() {
        let mut swim = after_a_failure();
        swim.deadlines.disarm(&Timer::Reap);
        swim.assert_invariants();
    }
}
