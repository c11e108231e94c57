//! Lock-delays: the time for which a key cannot be locked after the session of its last holder was invalidated.
//! They are measured in the time of the log entries, so that they stay exact when the leader changes.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

/// The most expired delays that one command drops, which limits its duration.
const DELAYS_DROPPED_MAX: usize = 256;

/// Keys that cannot be locked yet, with the log time in microseconds until which that holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LockDelays {
    until: OrdMap<Arc<str>, i64>,
    by_time: OrdSet<(i64, Arc<str>)>,
}

impl LockDelays {
    /// The time until which a key cannot be locked. `None` if it can be locked at `now`.
    pub(super) fn of(&self, key: &str, now: i64) -> Option<i64> {
        self.until.get(key).copied().filter(|until| *until > now)
    }

    pub(super) fn last_end(&self) -> Option<i64> {
        self.by_time.get_max().map(|(until, _)| *until)
    }

    pub(super) fn insert(&mut self, key: Arc<str>, until: i64) {
        if let Some(before) = self.until.insert(Arc::clone(&key), until) {
            self.by_time.remove(&(before, Arc::clone(&key)));
        }
        self.by_time.insert((until, key));
    }

    pub(super) fn drop_expired(&mut self, now: i64) {
        for _ in 0..DELAYS_DROPPED_MAX {
            match self.by_time.get_min() {
                Some((until, _)) if *until <= now => {}
                _ => return,
            }
            if let Some((_, key)) = self.by_time.remove_min() {
                self.until.remove(&key);
            }
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i64)> {
        self.until.iter().map(|(key, until)| (key, *until))
    }
}
