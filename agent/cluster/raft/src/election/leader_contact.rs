//! The time of the leader's last message. openraft remembers the leader that it voted for, even across a restart, so
//! only messages show whether that leader is still alive. `transport` records them; `observer`, `campaign` and
//! `voting` read the time.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use shared_time::Moment;
use tokio::sync::Notify;

use crate::types::ServerId;

/// Messages that a dead leader sent may still be read for this long. A message that arrives later proves that the
/// leader is alive.
const IN_FLIGHT_TIME_MAX: Duration = Duration::from_millis(100);

/// The last contact, with the leader's term. Clones share one record.
#[derive(Clone, Default)]
pub(crate) struct LeaderContact {
    last: Arc<Mutex<Contact>>,
    died: Arc<Notify>,
}

#[derive(Clone, Copy, Default)]
struct Contact {
    /// Term and ID of the leader that is still alive, as far as known, and the time of its last message.
    leader: Option<(u64, ServerId, Moment)>,
    /// The last time at which a leader was known to be able to commit: the time of that leader's last message or, if
    /// this server was the leader, of a quorum's last answer.
    latest: Option<Moment>,
    /// The term of a leader whose process seems to be gone, and since when.
    death: Option<(u64, Moment)>,
    /// The term in which this server, as the leader, has stepped down for lack of a quorum. See `check_quorum`.
    stepped_down: Option<u64>,
    /// The term in which this server began to transfer its leadership. It takes no write in that term again.
    transferred: Option<u64>,
}

impl LeaderContact {
    fn lock(&self) -> MutexGuard<'_, Contact> {
        self.last.lock()
    }

    /// Records that the leader of `term` has sent a message.
    pub(crate) fn record(&self, term: u64, leader: ServerId, now: Moment) {
        let mut contact = self.lock();
        if contact.death.is_some_and(|(dead_term, at)| dead_term == term && now < at + IN_FLIGHT_TIME_MAX) {
            return;
        }
        *contact = Contact { leader: Some((term, leader, now)), latest: Some(now), death: None, ..*contact };
    }

    /// Records that a quorum last answered this server, as the leader, at `at`.
    pub(crate) fn record_quorum(&self, at: Moment) {
        let mut contact = self.lock();
        contact.latest = contact.latest.max(Some(at));
    }

    /// Records that the process of the leader of `term` seems to be gone.
    pub(crate) fn record_death(&self, term: u64, now: Moment) {
        let mut contact = self.lock();
        contact.leader.take_if(|(last_term, ..)| *last_term <= term);
        contact.death = Some((term, now));
        self.died.notify_one();
    }

    pub(crate) fn died_at(&self, term: u64) -> Option<Moment> {
        self.lock().death.filter(|(dead_term, _)| *dead_term == term).map(|(_, at)| at)
    }

    /// Waits until the leader's death is recorded. Only one task may wait.
    pub(crate) async fn until_death(&self) {
        self.died.notified().await;
    }

    pub(crate) fn set_stepped_down(&self, term: Option<u64>) {
        self.lock().stepped_down = term;
    }

    pub(crate) fn record_transfer(&self, term: u64) {
        self.lock().transferred = Some(term);
    }

    /// Whether this server, as the leader of `term`, has stepped down or begun a transfer, and so lets the other
    /// servers elect a new leader.
    pub(crate) fn has_stepped_down(&self, term: u64) -> bool {
        let contact = self.lock();
        contact.stepped_down == Some(term) || contact.transferred == Some(term)
    }

    /// The last time at which a leader could commit, as far as this server knows.
    pub(crate) fn latest(&self) -> Option<Moment> {
        self.lock().latest
    }

    /// The last contact with the leader of `term`.
    pub(crate) fn heard_at(&self, term: u64) -> Option<Moment> {
        self.lock().leader.filter(|(last_term, ..)| *last_term == term).map(|(.., at)| at)
    }

    /// The term and ID of the leader whose message arrived last, if its term is later than `term`.
    pub(crate) fn later_leader(&self, term: u64) -> Option<(u64, ServerId)> {
        self.lock().leader.filter(|(later, ..)| *later > term).map(|(term, id, _)| (term, id))
    }

    pub(crate) fn is_recent(&self, term: u64, now: Moment, within: Duration) -> bool {
        self.heard_at(term).is_some_and(|at| now.since(at) < within)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contact_is_recent_in_its_own_term_until_it_ages_or_the_leader_dies() {
        let contact = LeaderContact::default();
        let second = Duration::from_secs(1);
        let at = Moment::from_micros;
        assert!(!contact.is_recent(3, at(0), second), "none since the start");
        contact.record(3, ServerId(1), at(10));
        assert!(contact.is_recent(3, at(999_999), second));
        assert!(!contact.is_recent(4, at(11), second), "another term");
        assert!(!contact.is_recent(3, at(1_000_010), second), "silent");
        contact.record(3, ServerId(1), at(2_000_000));
        contact.record_death(3, at(2_000_000));
        contact.record(3, ServerId(1), at(2_000_001));
        assert!(!contact.is_recent(3, at(2_000_001), second), "gone");
        assert_eq!(contact.latest(), Some(at(2_000_000)), "kept for the length of the outage");
        contact.record(3, ServerId(1), at(2_100_000));
        assert!(contact.is_recent(3, at(2_100_000), second) && contact.died_at(3).is_none(), "only a reset");
    }
}
