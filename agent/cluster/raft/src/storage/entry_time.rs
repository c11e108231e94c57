//! PURE: the time that a leader gives to each entry. Users compare these times, so they must neither go back nor jump
//! with the wall clock: a leadership starts at the wall clock or the log's last time, whichever is later, and adds
//! monotonic time.
//!
//! A log that is ahead of the wall clock, after a clock was wrong, waits for it. Its time runs only while the state has
//! a deadline, such as the end of a lock delay.

use std::time::Duration;

use shared_time::{Moment, WallTime};

/// A wall clock that gains more than this between two entries has jumped.
const JITTER_MAX: Duration = Duration::from_secs(1);

/// The times of the state that this server has applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Applied {
    /// The time of the last entry.
    pub(crate) time: WallTime,
    /// When the last entry was applied on this server.
    pub(crate) at: Moment,
    /// The latest deadline in the state, such as the end of a lock delay.
    pub(crate) deadline: WallTime,
}

/// The clock of one leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EntryClock {
    /// The term of the last entry; `None` before the first.
    term: Option<u64>,
    last: WallTime,
    last_at: Moment,
}

impl EntryClock {
    /// The time of an entry that is proposed now in `term`.
    pub(crate) fn next(&mut self, term: u64, now: Moment, wall: WallTime, log: Applied) -> WallTime {
        let continued = later(self.last, now.since(self.last_at));
        let run = if self.term == Some(term) {
            // The wall clock and the monotonic clock are read one after the other, and the jitter between them must not
            // add up over many entries.
            if wall <= later(continued, JITTER_MAX) { wall.max(continued) } else { continued }
        } else {
            wall.max(later(log.time, now.since(log.at)).min(log.deadline))
        };
        let limit = wall.max(log.deadline);
        *self = Self { term: Some(term), last: run.min(limit).max(self.last).max(log.time), last_at: now };
        self.last
    }
}

fn later(at: WallTime, span: Duration) -> WallTime {
    WallTime::from_micros(at.micros().saturating_add(i64::try_from(span.as_micros()).unwrap_or(i64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In seconds: term, monotonic time, wall clock, last time in the log, and the expected time.
    #[track_caller]
    fn check(steps: &[(u64, u64, i64, i64, i64)]) {
        check_with_deadline(0, steps);
    }

    /// The last entry was applied at the monotonic time 0.
    #[track_caller]
    fn check_with_deadline(deadline: i64, steps: &[(u64, u64, i64, i64, i64)]) {
        let mut clock = EntryClock::default();
        let time = |seconds: i64| WallTime::from_micros(seconds * 1_000_000);
        for &(term, now, wall, log, expected) in steps {
            let applied = Applied { time: time(log), at: Moment::default(), deadline: time(deadline) };
            let at = clock.next(term, Moment::from_micros(now * 1_000_000), time(wall), applied);
            assert_eq!(at, time(expected), "term {term}, at {now}, wall {wall}, log {log}");
        }
    }

    #[test]
    fn a_log_that_is_ahead_of_the_wall_clock_runs_until_its_deadline() {
        check_with_deadline(515, &[(1, 0, 100, 500, 500), (1, 14, 114, 500, 514), (1, 60, 160, 514, 515)]);
        check_with_deadline(515, &[(2, 9, 109, 500, 509), (2, 15, 115, 509, 515), (2, 500, 600, 515, 600)]);
    }

    #[test]
    fn a_jump_of_the_wall_clock_does_not_move_entry_times() {
        check(&[(1, 0, 100, 0, 100), (1, 1, 101, 0, 101), (1, 2, 5_000, 0, 102)]);
    }

    #[test]
    fn entry_times_wait_for_a_wall_clock_that_was_set_back() {
        check(&[(1, 0, 100, 0, 100), (1, 1, 50, 0, 100), (1, 60, 110, 0, 110), (1, 61, 111, 0, 111)]);
    }

    #[test]
    fn a_new_leader_starts_at_the_last_time_in_the_log() {
        check(&[(1, 0, 100, 500, 500), (1, 1, 101, 500, 500), (2, 2, 600, 500, 600)]);
    }
}
