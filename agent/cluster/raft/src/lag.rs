//! Measures how far the applied state trails the leader's commits, as a time.
//!
//! Every heartbeat and batch has the leader's commit index, whatever the follower has stored. Once that index is
//! applied, the state is as current as the message. A leader reports its own commits while a quorum confirms it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use shared_time::Moment;
use tokio::sync::watch;

use crate::types::{LogId, consul_index_of};

/// The most commit indexes that the leader has reported and that wait to be applied. Beyond that, a new report replaces
/// the newest one, so the state appears older than it is until the new index is applied.
const PENDING_MAX: usize = 1_024;

/// The position of the applied state relative to the leader's commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The state has everything that was committed until this time. `None` if it has not caught up since the start.
    pub current_at: Option<Moment>,
    /// The time of the oldest report of a commit that is not applied.
    pub pending_since: Option<Moment>,
}

/// Measures the [`Lag`]. Clones share one measurement.
#[derive(Clone, Default)]
pub(crate) struct LagMeter(Arc<Shared>);

#[derive(Default)]
struct Shared {
    reports: Mutex<Reports>,
    /// Atomic copies of the results, so that reads of the state take no lock.
    current_at: AtomicMoment,
    pending_since: AtomicMoment,
    /// The highest index that a reader may have seen here, or at a follower of this server.
    exposed: AtomicU64,
    applied: watch::Sender<u64>,
}

#[derive(Default)]
struct Reports {
    /// Term and commit index of the latest report.
    latest: (u64, u64),
    applied: u64,
    /// Commit indexes above `applied` with their times, the oldest first.
    pending: VecDeque<(u64, Moment)>,
}

impl LagMeter {
    pub(crate) fn read(&self) -> Lag {
        Lag { current_at: self.0.current_at.load(), pending_since: self.0.pending_since.load() }
    }

    /// Records that `commit` was the last committed entry of the leader of `term` at the time `at`.
    pub(crate) fn record_commit(&self, term: u64, commit: Option<&LogId>, at: Moment) {
        // A leader knows what its predecessors committed only once it has committed an entry of its own.
        if commit.is_none_or(|entry| entry.committed_leader_id().term != term) {
            return;
        }
        let index = consul_index_of(commit);
        let mut reports = self.0.reports.lock();
        if (term, index) < reports.latest {
            return;
        }
        reports.latest = (term, index);
        // Pending indexes above the new one are dropped, since after a recovery from backups a later leader may have
        // fewer entries.
        while reports.pending.len() >= PENDING_MAX || reports.pending.back().is_some_and(|(last, _)| *last > index) {
            reports.pending.pop_back();
        }
        reports.pending.push_back((index, at));
        self.settle(&mut reports);
    }

    /// Records that readers see the state after this entry.
    pub(crate) fn record_applied(&self, entry: Option<&LogId>) {
        let mut reports = self.0.reports.lock();
        reports.applied = consul_index_of(entry);
        self.settle(&mut reports);
        self.0.applied.send_replace(reports.applied);
    }

    /// Records that readers are about to see the state after this entry, here or at a follower.
    pub(crate) fn record_exposed(&self, entry: Option<&LogId>) {
        self.0.exposed.fetch_max(consul_index_of(entry), Ordering::SeqCst);
    }

    pub(crate) fn exposed(&self) -> u64 {
        self.0.exposed.load(Ordering::SeqCst)
    }

    pub(crate) fn applied(&self) -> &watch::Sender<u64> {
        &self.0.applied
    }

    fn settle(&self, reports: &mut Reports) {
        while let Some(&(index, at)) = reports.pending.front()
            && index <= reports.applied
        {
            self.0.current_at.store(Some(at));
            reports.pending.pop_front();
        }
        self.0.pending_since.store(reports.pending.front().map(|(_, at)| *at));
    }
}

/// An `Option<Moment>` in an atomic: its microseconds plus 1, or 0 for `None`.
#[derive(Default)]
struct AtomicMoment(AtomicU64);

impl AtomicMoment {
    fn load(&self) -> Option<Moment> {
        self.0.load(Ordering::Acquire).checked_sub(1).map(Moment::from_micros)
    }

    fn store(&self, moment: Option<Moment>) {
        self.0.store(moment.map_or(0, |at| at.micros().saturating_add(1)), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(meter: &LagMeter, term: u64, index: u64, at: u64) {
        meter.record_commit(term, Some(&LogId::new_term_index(term, index)), Moment::from_micros(at));
    }

    #[track_caller]
    fn check(meter: &LagMeter, applied: u64, current_at: Option<u64>, pending_since: Option<u64>) {
        meter.record_applied(Some(&LogId::new_term_index(1, applied)));
        let lag = meter.read();
        assert_eq!(lag.current_at.map(Moment::micros), current_at);
        assert_eq!(lag.pending_since.map(Moment::micros), pending_since);
    }

    #[test]
    fn the_state_is_as_current_as_the_last_report_that_it_has_applied() {
        let meter = LagMeter::default();
        check(&meter, 1, None, None);
        for (index, at) in [(5, 10), (5, 20), (7, 30)] {
            commit(&meter, 1, index, at);
        }
        check(&meter, 4, None, Some(10));
        check(&meter, 6, Some(20), Some(30));
        check(&meter, 7, Some(30), None);
        commit(&meter, 1, 7, 40);
        check(&meter, 7, Some(40), None);
    }

    #[test]
    fn late_messages_and_leaders_without_a_commit_of_their_own_prove_nothing() {
        let meter = LagMeter::default();
        commit(&meter, 2, 9, 10);
        commit(&meter, 2, 5, 20);
        commit(&meter, 1, 5, 30);
        meter.record_commit(3, Some(&LogId::new_term_index(2, 5)), Moment::from_micros(40));
        meter.record_commit(3, None, Moment::from_micros(50));
        check(&meter, 5, None, Some(10));
        commit(&meter, 3, 6, 60);
        check(&meter, 6, Some(60), None);
    }

    #[test]
    fn a_full_queue_overstates_the_lag() {
        let meter = LagMeter::default();
        (1..=5_000).for_each(|index| commit(&meter, 1, index, index));
        check(&meter, 4_999, Some(PENDING_MAX as u64 - 1), Some(5_000));
        check(&meter, 5_000, Some(5_000), None);
    }
}
