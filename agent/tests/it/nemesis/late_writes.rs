//! Finds writes that have replaced a later one, although their clients had given them up long before. Pure.
//!
//! Linearizability lets such a write apply at any time. A read is no bound for it, since the write may wait in the log
//! for a slow disk; a later write is, since that enters the log behind it.

use std::ops::Range;

use super::history::{Action, History, Operation, Outcome};

/// The microseconds in which the agents must have stopped a write that was given up.
const LATE_MAX: u64 = 500_000;

/// A write without a result.
#[derive(Debug)]
pub(super) struct Abandoned {
    pub(super) key: String,
    pub(super) value: u64,
    /// From the request until its client gave up, in microseconds since the run began.
    pub(super) waited: Range<u64>,
}

/// `holdups` are the periods, by their start, of faults that keep bytes which have left their host.
pub(super) fn anomaly(write: &Abandoned, history: &History, holdups: &[Range<u64>]) -> Option<String> {
    let operations = history.get(&write.key)?;
    let deadline = deadline(&write.waited, holdups);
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
    let Abandoned { key, value, waited } = write;
    Some(format!("{key}: {value} was given up at {} µs, and replaced a later write:\n{later}\n{read}", waited.end))
}

fn deadline(waited: &Range<u64>, holdups: &[Range<u64>]) -> u64 {
    let extend = |deadline: u64, holdup: &Range<u64>| {
        let overlaps = holdup.start <= deadline && waited.start <= holdup.end;
        if overlaps { deadline.max(holdup.end.saturating_add(LATE_MAX)) } else { deadline }
    };
    holdups.iter().fold(waited.end + LATE_MAX, extend)
}

#[test]
fn a_write_may_replace_a_later_one_only_soon_after_it_was_given_up_or_held_up() {
    let is_late = |later_at: u64, holdups: &[(u64, u64)]| {
        let operation =
            |action, outcome, began| Operation { client: 0, agent: 0, action, outcome, began, ended: began + 1 };
        let later = operation(Action::Write(2), Outcome::Done, later_at);
        let read = operation(Action::Read, Outcome::Found(Some(1)), later_at + 2);
        let holdups = Vec::from_iter(holdups.iter().map(|(start, end)| *start..*end));
        let write = Abandoned { key: "k".to_owned(), value: 1, waited: 10..20 };
        anomaly(&write, &History::from([("k".to_owned(), vec![later, read])]), &holdups).is_some()
    };
    assert!(!is_late(20 + LATE_MAX, &[]));
    assert!(is_late(21 + LATE_MAX, &[]));
    assert!(is_late(21 + LATE_MAX, &[(0, 9)]));
    assert!(!is_late(3 * LATE_MAX, &[(15, LATE_MAX), (2 * LATE_MAX, 2 * LATE_MAX)]));
    assert!(is_late(3 * LATE_MAX, &[(2 * LATE_MAX, 9 * LATE_MAX)]));
}
