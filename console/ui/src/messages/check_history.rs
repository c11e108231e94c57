//! Recent status changes of a check, and their reduction to a few cells. Bounded: the oldest changes are dropped
//! first.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use shared_lists::health::Health;
use shared_time::WallTime;

/// The number of cells in the displayed history of a check. Together they cover `SPAN_US`.
pub const CELLS: usize = 8;
pub const SPAN_US: u64 = 600_000_000;
/// The most status changes that are kept of each check.
const TURNS_MAX: usize = 32;
/// The most periods without observation that are kept.
const UNSEEN_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusChange {
    pub at: WallTime,
    pub to: Health,
}

/// Status changes of one check. Nothing is known about the time before `from`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckHistory {
    from: WallTime,
    first: Health,
    changes: VecDeque<StatusChange>,
}

impl CheckHistory {
    pub fn new(from: WallTime, first: Health) -> Self {
        Self { from, first, changes: VecDeque::new() }
    }

    pub fn record(&mut self, at: WallTime, to: Health) {
        let is_old = |change: &StatusChange| at.micros_since(change.at) > 2 * SPAN_US;
        while self.changes.len() >= TURNS_MAX || self.changes.front().is_some_and(is_old) {
            let Some(oldest) = self.changes.pop_front() else { break };
            (self.from, self.first) = (oldest.at, oldest.to);
        }
        self.changes.push_back(StatusChange { at, to });
    }

    /// The start of the history. Nothing is known about the check before this time.
    pub fn start(&self) -> WallTime {
        self.from
    }

    /// The last change, or the start of the history. The check has had its status at least since then.
    pub fn latest(&self) -> StatusChange {
        self.changes.back().copied().unwrap_or(StatusChange { at: self.from, to: self.first })
    }

    /// Number of changes since a time.
    pub fn count(&self, since: WallTime) -> usize {
        self.changes.iter().filter(|change| change.at >= since).count()
    }

    pub fn changes(&self) -> impl DoubleEndedIterator<Item = &StatusChange> {
        self.changes.iter()
    }

    /// Worst health between `start` and `end`.
    fn worst(&self, start: WallTime, end: WallTime) -> Option<Health> {
        if end <= self.from {
            return None;
        }
        let mut worst = self.first;
        for change in self.changes.iter().take_while(|change| change.at < end) {
            worst = if change.at <= start { change.to } else { worst.min(change.to) };
        }
        Some(worst)
    }
}

/// Periods without data, in which changes went unnoticed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservationGaps {
    times: VecDeque<(WallTime, WallTime)>,
    since: Option<WallTime>,
}

impl ObservationGaps {
    pub fn begin(&mut self, at: WallTime) {
        self.since = self.since.or(Some(at));
    }

    /// The start of the gap that has not ended yet.
    pub fn open_since(&self) -> Option<WallTime> {
        self.since
    }

    /// Forgets that gap, because its changes are known from the servers.
    pub fn cancel(&mut self) {
        self.since = None;
    }

    pub fn end(&mut self, at: WallTime) {
        if let Some(since) = self.since.take() {
            if self.times.len() >= UNSEEN_MAX {
                self.times.pop_front();
            }
            self.times.push_back((since, at));
        }
    }

    fn overlaps(&self, start: WallTime, end: WallTime) -> bool {
        self.since.is_some_and(|since| since < end) || self.times.iter().any(|(from, to)| *from < end && start < *to)
    }

    fn covers(&self, start: WallTime, end: WallTime) -> bool {
        self.since.is_some_and(|since| since <= start)
            || self.times.iter().any(|(from, to)| *from <= start && end <= *to)
    }
}

/// Worst health of several checks by cell, oldest first, from the time `from` on. A cell passes only if each check was
/// observed throughout; if none was seen to fail either, it is `None`.
pub fn cells(
    histories: &[&CheckHistory],
    from: WallTime,
    unseen: &ObservationGaps,
    now: WallTime,
) -> [Option<Health>; CELLS] {
    let step = i64::try_from(SPAN_US).unwrap_or(i64::MAX) / CELLS as i64;
    let mut next = now.micros() - step * CELLS as i64;
    [(); CELLS].map(|()| {
        let start = WallTime::from_micros(next);
        next += step;
        let end = WallTime::from_micros(next);
        // Include a change that happened right now in the last cell.
        let after_end = WallTime::from_micros(next + 1);
        let worst = histories.iter().filter_map(|history| history.worst(start.max(from), after_end)).min()?;
        let is_observed = from <= end && !unseen.covers(start, end);
        let is_whole = !unseen.overlaps(start, end) && histories.iter().all(|history| history.from <= start);
        (is_observed && (is_whole || worst != Health::Passing)).then_some(worst)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP_S: i64 = 75;

    fn s(seconds: i64) -> WallTime {
        WallTime::from_micros(seconds * 1_000_000)
    }

    #[track_caller]
    fn check(past: &CheckHistory, unseen: &ObservationGaps, expected: &str) {
        let letter = |cell: &Option<Health>| match cell {
            Some(Health::Passing) => 'p',
            Some(Health::Warning) => 'w',
            Some(Health::Critical) => 'c',
            Some(Health::Other) => 'o',
            None => '.',
        };
        let cells = cells(&[past], s(0), unseen, s(8 * STEP_S));
        assert_eq!(cells.iter().map(letter).collect::<String>(), expected);
    }

    #[test]
    fn cells_show_the_worst_health_and_nothing_unobserved() {
        let mut past = CheckHistory::new(s(2 * STEP_S), Health::Passing);
        check(&past, &ObservationGaps::default(), "..pppppp");
        past.record(s(4 * STEP_S + 10), Health::Critical);
        past.record(s(4 * STEP_S + 20), Health::Passing);
        check(&past, &ObservationGaps::default(), "..ppcppp");
        past.record(s(8 * STEP_S), Health::Warning);
        check(&past, &ObservationGaps::default(), "..ppcppw");
    }

    #[test]
    fn observation_gaps_have_no_health() {
        let past = CheckHistory::new(s(0), Health::Passing);
        let mut unseen = ObservationGaps::default();
        unseen.begin(s(3 * STEP_S));
        check(&past, &unseen, "ppp.....");
        unseen.end(s(6 * STEP_S + 5));
        check(&past, &unseen, "ppp....p");
    }

    #[test]
    fn changes_of_a_flapping_check_are_bounded() {
        let mut past = CheckHistory::new(s(0), Health::Passing);
        for n in 0..10_000 {
            past.record(s(n / 20), if n % 2 == 0 { Health::Critical } else { Health::Passing });
        }
        assert_eq!(past.changes().count(), TURNS_MAX);
        assert_eq!(past.count(s(0)), TURNS_MAX);
    }
}
