//! The time of the leader's last message. openraft remembers the leader that it voted for, even across a restart, so
//! only messages show whether that leader is still alive. `transport` records them; `observer` and `heartbeat` read the
//! time.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use shared_time::Moment;

use crate::types::ServerId;

/// The last contact, with the leader's term. Clones share one record.
#[derive(Clone, Default)]
pub(crate) struct LeaderContact {
    last: Arc<Mutex<Contact>>,
}

#[derive(Clone, Copy, Default)]
struct Contact {
    /// Term and ID of the leader that is still alive, as far as known, and the time of its last message.
    leader: Option<(u64, ServerId, Moment)>,
    /// The last time at which a leader could commit: its last message, or a quorum's answer to this server.
    latest: Option<Moment>,
}

impl LeaderContact {
    fn lock(&self) -> MutexGuard<'_, Contact> {
        self.last.lock()
    }

    /// The leader of `term` sent something.
    pub(crate) fn record(&self, term: u64, leader: ServerId, now: Moment) {
        *self.lock() = Contact { leader: Some((term, leader, now)), latest: Some(now) };
    }

    /// This server leads, and a quorum answered it last at `at`.
    pub(crate) fn record_quorum(&self, at: Moment) {
        let mut contact = self.lock();
        contact.latest = contact.latest.max(Some(at));
    }

    /// The leader's process is gone.
    pub(crate) fn clear(&self) {
        self.lock().leader = None;
    }

    /// The last time at which a leader could commit, as far as this server knows.
    pub(crate) fn latest(&self) -> Option<Moment> {
        self.lock().latest
    }

    /// Time since the last contact with the leader of `term`.
    pub(crate) fn elapsed(&self, term: u64, now: Moment) -> Option<Duration> {
        self.lock().leader.filter(|(last_term, ..)| *last_term == term).map(|(.., at)| now.since(at))
    }

    /// Term and ID of a leader after `term` that has sent something.
    pub(crate) fn later_leader(&self, term: u64) -> Option<(u64, ServerId)> {
        self.lock().leader.filter(|(later, ..)| *later > term).map(|(term, id, _)| (term, id))
    }

    pub(crate) fn is_recent(&self, term: u64, now: Moment, within: Duration) -> bool {
        self.elapsed(term, now).is_some_and(|elapsed| elapsed < within)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_is_recent_in_its_own_term_until_it_ages_or_is_cleared() {
        let contact = LeaderContact::default();
        let second = Duration::from_secs(1);
        let at = Moment::from_micros;
        assert!(!contact.is_recent(3, at(0), second), "none since the start");
        contact.record(3, ServerId(1), at(10));
        assert!(contact.is_recent(3, at(999_999), second));
        assert!(!contact.is_recent(4, at(11), second), "another term");
        assert!(!contact.is_recent(3, at(1_000_010), second), "silent");
        contact.record(3, ServerId(1), at(2_000_000));
        contact.clear();
        assert!(!contact.is_recent(3, at(2_000_001), second), "gone");
        assert_eq!(contact.latest(), Some(at(2_000_000)), "kept for the length of the outage");
    }
}
