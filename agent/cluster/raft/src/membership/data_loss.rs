//! Servers that lost their log or its end.
//!
//! A server without a log may have had one, and forgot which entries it acknowledged and for whom it voted. As a voter
//! it must neither vote nor count until it was removed and added again. It refuses entries and reports that it has no
//! log ([`Admission`]). The leader then admits a learner, and records a voter as lost ([`LostVoters`]), so that
//! `leader` removes it.
//!
//! A server whose log lost only its end gets the entries again, and votes meanwhile as if it had them
//! ([`RequiredEntry`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::types::{LogId, ServerId, Vote};

/// The voters that a leader found without a log, and the term in which it found them. Clones share one record.
#[derive(Clone)]
pub(crate) struct LostVoters {
    servers: Arc<Mutex<BTreeMap<ServerId, u64>>>,
    /// Learners without a log that have to be admitted before they take entries.
    to_admit: Arc<Mutex<BTreeSet<ServerId>>>,
    changes: watch::Sender<()>,
}

impl Default for LostVoters {
    fn default() -> Self {
        Self { servers: Arc::default(), to_admit: Arc::default(), changes: watch::Sender::new(()) }
    }
}

impl LostVoters {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServerId, u64>> {
        self.servers.lock()
    }

    fn lock_to_admit(&self) -> MutexGuard<'_, BTreeSet<ServerId>> {
        self.to_admit.lock()
    }

    /// Records that a voter has lost its log, and returns whether that is new in `term`. Only servers of the
    /// configuration get here, so the record stays small.
    pub(crate) fn insert(&self, id: ServerId, term: u64) -> bool {
        let is_new = self.lock().insert(id, term) != Some(term);
        if is_new {
            self.changes.send_replace(());
        }
        is_new
    }

    /// Forgets a server that has a log again, or is a learner.
    pub(crate) fn remove(&self, id: ServerId) {
        self.lock().remove(&id);
    }

    pub(crate) fn contains(&self, id: ServerId, term: u64) -> bool {
        self.lock().get(&id) == Some(&term)
    }

    /// A channel that signals each time a voter is found without its log.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Records that a learner must be admitted before it is sent anything else.
    pub(crate) fn request_admission(&self, id: ServerId) {
        self.lock_to_admit().insert(id);
    }

    pub(crate) fn needs_admission(&self, id: ServerId) -> bool {
        self.lock_to_admit().contains(&id)
    }

    pub(crate) fn confirm_admission(&self, id: ServerId) {
        self.lock_to_admit().remove(&id);
    }
}

/// The leader, with its term, that admitted this server as a learner. A server without a log takes entries from no
/// other leader.
#[derive(Default)]
pub(crate) struct Admission {
    by: Mutex<Option<(u64, ServerId)>>,
    is_logged: AtomicBool,
}

impl Admission {
    fn lock(&self) -> MutexGuard<'_, Option<(u64, ServerId)>> {
        self.by.lock()
    }

    pub(crate) fn grant(&self, leader: &Vote) {
        *self.lock() = Some((leader.leader_id.term, leader.leader_id.voted_for));
    }

    pub(crate) fn is_granted_by(&self, leader: &Vote) -> bool {
        *self.lock() == Some((leader.leader_id.term, leader.leader_id.voted_for))
    }

    /// Returns true only at the first call, so that this server logs only once that it waits to be admitted.
    pub(crate) fn start_logging(&self) -> bool {
        !self.is_logged.swap(true, Ordering::Relaxed)
    }
}

/// An entry that a candidate must have to get this server's vote, although this server lacks the entry itself. That
/// happens if this server's data directory is an older copy, its log has lost its end, or it is behind. Clones share
/// one record.
#[derive(Clone, Default)]
pub(crate) struct RequiredEntry(Arc<Mutex<Option<LogId>>>);

impl RequiredEntry {
    fn lock(&self) -> MutexGuard<'_, Option<LogId>> {
        self.0.lock()
    }

    /// Requires at least `entry`, which is committed or which this server has acknowledged.
    pub(crate) fn raise_to(&self, entry: LogId) {
        let mut required = self.lock();
        *required = (*required).max(Some(entry));
    }

    /// The required entry, if a log that ends with `last` does not have it.
    pub(crate) fn missing_from(&self, last: Option<&LogId>) -> Option<LogId> {
        self.lock().filter(|required| last.is_none_or(|last| last < required))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_voter_is_new_once_in_each_term() {
        let lost = LostVoters::default();
        assert!(lost.insert(ServerId(1), 3) && !lost.insert(ServerId(1), 3));
        assert!(lost.contains(ServerId(1), 3) && !lost.contains(ServerId(1), 4) && !lost.contains(ServerId(2), 3));
        assert!(lost.insert(ServerId(1), 4));
        lost.remove(ServerId(1));
        assert!(!lost.contains(ServerId(1), 4));
    }

    #[test]
    fn an_admission_holds_for_one_leader_in_one_term() {
        let admission = Admission::default();
        let leader = |term, id| Vote::new_committed(term, ServerId(id));
        assert!(!admission.is_granted_by(&leader(3, 1)));
        admission.grant(&leader(3, 1));
        assert!(admission.is_granted_by(&leader(3, 1)));
        assert!(!admission.is_granted_by(&leader(4, 1)) && !admission.is_granted_by(&leader(3, 2)));
    }

    #[test]
    fn a_candidate_needs_the_latest_required_entry() {
        let required = RequiredEntry::default();
        let at = LogId::new_term_index;
        assert_eq!(required.missing_from(None), None);
        required.raise_to(at(3, 100));
        required.raise_to(at(3, 90));
        assert_eq!(required.missing_from(Some(&at(3, 99))), Some(at(3, 100)));
        assert_eq!(required.missing_from(None), Some(at(3, 100)));
        assert_eq!(required.missing_from(Some(&at(3, 100))), None);
        assert_eq!(required.missing_from(Some(&at(4, 50))), None, "a later leader's entry");
    }
}
