//! Finds writes that have replaced a later one, after their clients had given them up. Pure.
//!
//! Linearizability lets such a write apply at any time. A read is no bound for it, since the write may wait in the log
//! for a slow disk; a later write is, since that enters the log behind it.

use std::ops::Range;

use super::history::{Action, History, Operation, Outcome};

/// Writes that begin within this many microseconds are concurrent: the leader's 0.1 s, and the delay that two hops may
/// overlook. Impatient clients wait longer.
const CONCURRENT_WITHIN: u64 = 250_000;

/// A fault under which agents cannot tell the age of a write.
pub(super) struct BlindSpot {
    /// A paused agent has not read the requests of its clients. None: a slow or lossy link.
    pub(super) paused: Option<usize>,
    pub(super) period: Range<u64>,
}

/// A write without a result.
#[derive(Debug)]
pub(super) struct Abandoned {
    pub(super) key: String,
    pub(super) value: u64,
    pub(super) agent: usize,
    /// From the request until its client gave up, in microseconds since the run began.
    pub(super) waited: Range<u64>,
}

/// `blind_spots` are in the order of their starts.
pub(super) fn anomaly(write: &Abandoned, history: &History, blind_spots: &[BlindSpot]) -> Option<String> {
    let operations = history.get(&write.key)?;
    let deadline = deadline(write, blind_spots);
    let is_later_write = |operation: &&Operation| {
        let has_written = matches!(
            (operation.action, operation.outcome),
            (_, Outcome::Done) | (Action::Cas { .. }, Outcome::Was(true))
        );
        has_written && operation.began > deadline
    };
    let later = operations.iter().filter(is_later_write).min_by_key(|operation| operation.ended)?;
    let sees_it = |read: &&Operation| read.outcome == Outcome::Found(Some(write.value)) && read.began > later.ended;
    let read = operations.iter().find(sees_it)?;
    let Abandoned { key, value, waited, .. } = write;
    Some(format!("{key}: {value} was given up at {} µs, and replaced a later write:\n{later}\n{read}", waited.end))
}

/// The time from which on a write counts as later.
fn deadline(write: &Abandoned, blind_spots: &[BlindSpot]) -> u64 {
    let extend = |deadline: u64, BlindSpot { paused, period }: &BlindSpot| {
        let concerns_write = paused.is_none_or(|agent| agent == write.agent);
        let overlaps = period.start <= deadline.max(write.waited.end) && write.waited.start <= period.end;
        if concerns_write && overlaps { deadline.max(period.end.saturating_add(CONCURRENT_WITHIN)) } else { deadline }
    };
    blind_spots.iter().fold(write.waited.start + CONCURRENT_WITHIN, extend)
}

#[test]
fn a_write_may_replace_a_later_one_only_if_they_are_concurrent_or_its_age_was_hidden() {
    let is_late = |later_at: u64, paused: Option<usize>, period: Range<u64>| {
        let operation =
            |action, outcome, began| Operation { client: 0, agent: 0, action, outcome, began, ended: began + 1 };
        let later = operation(Action::Write(2), Outcome::Done, later_at);
        let read = operation(Action::Read, Outcome::Found(Some(1)), later_at + 2);
        let write = Abandoned { key: "k".to_owned(), value: 1, agent: 1, waited: 10..20 };
        let history = History::from([("k".to_owned(), vec![later, read])]);
        anomaly(&write, &history, &[BlindSpot { paused, period }]).is_some()
    };
    let long = 3 * CONCURRENT_WITHIN;
    assert!(!is_late(10 + CONCURRENT_WITHIN, None, 0..9));
    assert!(is_late(11 + CONCURRENT_WITHIN, None, 0..9));
    assert!(!is_late(long, None, 15..long));
    assert!(!is_late(long, Some(1), 15..long));
    assert!(is_late(long, Some(2), 15..long));
    assert!(is_late(long, None, 2 * CONCURRENT_WITHIN..long));
}
