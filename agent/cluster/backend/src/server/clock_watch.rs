//! PURE: notices that the log's time and this server's wall clock disagree, which the history of keys must learn.

use shared_time::WallTime;

/// The largest difference that counts as agreement. It is above the difference between synchronized clocks, plus the
/// time in which a follower sees an entry.
const DIFFERENCE_MICROS_MAX: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(super) struct ClockWatch {
    /// The time of the last entry at the previous sample, if the state was current then.
    last_entry: Option<WallTime>,
    /// The last term in which this server has seen a new entry arrive, and whether the time of any such entry agreed
    /// with its own clock.
    followed: Option<(u64, bool)>,
    /// Set when the log's time has jumped, until a tick has reported that to the history of keys.
    pub(super) has_time_jumped: bool,
}

impl ClockWatch {
    /// Compares the time of a follower's last entry with its wall clock. `last_entry` is None while the state is not
    /// current, because entries are then old when they arrive.
    pub(super) fn follow(&mut self, term: u64, last_entry: Option<WallTime>, wall: WallTime) {
        let before = std::mem::replace(&mut self.last_entry, last_entry);
        if let (Some(before), Some(new)) = (before, last_entry)
            && new != before
        {
            // An entry can arrive late, so a single one that agrees with the clock settles the matter for the term.
            let has_agreed = self.followed == Some((term, true));
            self.followed = Some((term, has_agreed || agree(new, wall)));
        }
    }

    /// Compares the log's time with the leader's wall clock. `next_entry` is the time that an entry would get now.
    pub(super) fn lead(&mut self, next_entry: WallTime, wall: WallTime) {
        let differs_from_predecessor = matches!(self.followed.take(), Some((_, false)));
        self.last_entry = None;
        self.has_time_jumped |= differs_from_predecessor || !agree(next_entry, wall);
    }
}

fn agree(one: WallTime, other: WallTime) -> bool {
    one.micros().abs_diff(other.micros()) <= DIFFERENCE_MICROS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In seconds: the last entry and the wall clock at each sample of a follower, then the offset of its own entries.
    #[track_caller]
    fn check(samples: &[(Option<i64>, i64)], offset: i64, expected: bool) {
        let time = |seconds: i64| WallTime::from_micros(seconds * 1_000_000);
        let mut watch = ClockWatch::default();
        samples.iter().for_each(|(entry, wall)| watch.follow(1, entry.map(time), time(*wall)));
        watch.lead(time(500 + offset), time(500));
        assert_eq!(watch.has_time_jumped, expected);
    }

    #[test]
    fn a_set_clock_and_a_predecessor_with_another_clock_are_jumps() {
        check(&[], 30, true);
        check(&[], -30, true);
        check(&[(Some(10), 100), (Some(71), 101)], 0, true);
        check(&[(Some(10), 100), (Some(131), 101)], 0, true);
    }

    #[test]
    fn an_idle_log_a_catch_up_and_a_late_entry_are_none() {
        check(&[(Some(10), 100), (Some(10), 101)], 0, false);
        check(&[(None, 100), (Some(50), 101)], 0, false);
        check(&[(Some(10), 100), (Some(101), 101), (Some(102), 109)], 0, false);
    }
}
