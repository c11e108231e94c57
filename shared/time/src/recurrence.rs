//! The one definition of "repeats", for log lines, refused requests and everything else that is observed as single
//! occurrences and not as a state.

use std::time::Duration;

use crate::Moment;

/// Occurrences within this time are one burst, such as the retries of one request.
const BURST: Duration = Duration::from_secs(2);
/// Two bursts within this time count as a repetition. The log of a Consul agent is known for about this long.
const QUICK: Duration = Duration::from_secs(12);
/// Three bursts within this time count as a repetition. Anti-entropy, the slowest of an agent's retries, runs every two
/// minutes.
const SLOW: Duration = Duration::from_secs(300);
/// This many occurrences count as a repetition even in one burst: a flood fills a buffer within a second, so its times
/// say nothing.
const FLOOD: u64 = 100;
/// A repetition has ended after this many of its intervals without an occurrence, and after [`QUICK`] at least.
const MISSED_INTERVALS: u32 = 2;

/// The occurrences of one thing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recurrence {
    pub count: u64,
    pub first: Moment,
    pub last: Moment,
    /// The beginnings of the newest bursts, newest first.
    bursts: [Option<Moment>; 3],
}

impl Recurrence {
    /// Starts to count, with `times` occurrences at `at`.
    pub fn new(at: Moment, times: u64) -> Self {
        Self { count: times, first: at, last: at, bursts: [Some(at), None, None] }
    }

    /// Adds `times` occurrences, which are not older than the earlier ones.
    pub fn add(&mut self, at: Moment, times: u64) {
        self.count = self.count.saturating_add(times);
        self.last = at;
        if self.bursts[0].is_none_or(|newest| at.since(newest) >= BURST) {
            self.bursts = [Some(at), self.bursts[0], self.bursts[1]];
        }
    }

    /// Whether the event has occurred several times, and still does at the same pace.
    pub fn repeats(&self, now: Moment) -> bool {
        let [newest, second, third] = self.bursts;
        let between = |later: Option<Moment>, earlier: Option<Moment>| Some(later?.since(earlier?));
        let is_quick = between(newest, second).is_some_and(|span| span <= QUICK);
        let is_steady = between(newest, third).is_some_and(|span| span <= SLOW);
        let silence_max = match between(newest, second).max(between(second, third)) {
            Some(interval) if is_steady && !is_quick => QUICK.max(interval * MISSED_INTERVALS),
            _ => QUICK,
        };
        (is_quick || is_steady || self.count >= FLOOD) && now.since(self.last) <= silence_max
    }

    /// Whether the occurrences so far are too old to be part of a repetition.
    pub fn is_over(&self, now: Moment) -> bool {
        now.since(self.last) > SLOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(seconds: &[u64], now: u64, repeats: bool) {
        let at = |second: u64| Moment::from_micros(second * 1_000_000);
        let mut recurrence = Recurrence::new(at(seconds[0]), 1);
        seconds[1..].iter().for_each(|second| recurrence.add(at(*second), 1));
        assert_eq!(recurrence.repeats(at(now)), repeats);
    }

    #[test]
    fn a_repetition_needs_several_bursts_and_ends_with_its_pace() {
        check(&[0], 0, false);
        check(&[0, 0, 1, 1], 1, false);
        check(&[0; 100], 12, true);
        check(&[0, 5], 17, true);
        check(&[0, 5], 18, false);
        check(&[0, 30], 30, false);
        check(&[0, 30, 60], 120, true);
        check(&[0, 30, 60], 121, false);
        check(&[0, 200, 400], 400, false);
        check(&[0, 200, 205], 218, false);
    }
}
