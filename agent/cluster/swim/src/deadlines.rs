//! Timers, ordered by deadline. Arming a timer again moves it.

use std::collections::{BTreeMap, BTreeSet};

use shared_time::Moment;

use super::name::Name;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Next step of the probe cycle.
    Probe,
    /// Tell this member again that we suspect it.
    Reminder(Name),
    Gossip,
    PushPull,
    /// The suspicion of this member has timed out.
    Suspicion(Name),
    /// This member announced its leave too long ago and is still alive.
    LeaveIntent(Name),
    /// A ping that we sent for another member was not answered.
    IndirectPing(u32),
    /// The liveness check with this number ends.
    LivenessCheck(u32),
    /// Turn dead members into tombstones, and remove old ones.
    Reap,
    /// Try to reconnect to a failed member.
    Reconnect,
    /// The search for a cluster ends.
    Search,
    /// The strangers are asked again.
    Review,
    /// Next step of our own leave.
    Leave,
    /// The query with this Lamport time, sent by us, has timed out.
    Query(u64),
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    by_time: BTreeSet<(Moment, Timer)>,
    armed: BTreeMap<Timer, Moment>,
}

impl Deadlines {
    pub(super) fn arm(&mut self, timer: Timer, at: Moment) {
        if let Some(before) = self.armed.insert(timer.clone(), at) {
            self.by_time.remove(&(before, timer.clone()));
        }
        self.by_time.insert((at, timer));
    }

    pub(super) fn disarm(&mut self, timer: &Timer) {
        if let Some(at) = self.armed.remove(timer) {
            self.by_time.remove(&(at, timer.clone()));
        }
    }

    pub(super) fn at(&self, timer: &Timer) -> Option<Moment> {
        self.armed.get(timer).copied()
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.by_time.len()
    }

    pub(super) fn next(&self) -> Option<Moment> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes the first timer that is due.
    pub(super) fn pop(&mut self, now: Moment) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        let (_, timer) = self.by_time.pop_first()?;
        self.armed.remove(&timer);
        Some(timer)
    }
}
