//! PURE: detects from the changes of a check's status whether the check is flapping.

use std::collections::VecDeque;
use std::time::Duration;

use agent_store::command::CheckStatus;
use shared_api::conditions::FLAPS_MIN;
use shared_time::Moment;

const WINDOW: Duration = Duration::from_secs(600);
const TURNS_MAX: usize = 1_000;
/// A check stops flapping after three of its intervals without a change of status. `CALM_MIN` and `CALM_MAX` are the
/// lower and upper bounds of that time.
const CALM_MIN: Duration = Duration::from_secs(30);
const CALM_MAX: Duration = Duration::from_secs(300);

/// The turns of one check: its changes of direction between getting worse and getting better. A failure by way of
/// `warning` is one turn, and the first result of a new check is not a turn.
#[derive(Default)]
pub(super) struct Turns {
    is_worsening: Option<bool>,
    times: VecDeque<Moment>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Flapping {
    /// The number of turns in the last ten minutes.
    pub(super) turns: usize,
    /// How long the status must stay the same for the flapping to be over.
    pub(super) calm: Duration,
}

impl Turns {
    pub(super) fn add(&mut self, from: CheckStatus, to: CheckStatus, now: Moment) -> Option<Flapping> {
        let is_worsening = from == CheckStatus::Passing || to == CheckStatus::Critical;
        if self.is_worsening.replace(is_worsening)? == is_worsening {
            return None;
        }
        while self.times.front().is_some_and(|at| now.since(*at) > WINDOW) || self.times.len() >= TURNS_MAX {
            self.times.pop_front();
        }
        self.times.push_back(now);
        let two_intervals = now.since(*self.times.iter().nth_back(FLAPS_MIN - 1)?);
        Some(Flapping { turns: self.times.len(), calm: two_intervals.mul_f64(1.5).clamp(CALM_MIN, CALM_MAX) })
    }
}

#[cfg(test)]
mod tests {
    use CheckStatus::{Critical, Passing, Warning};

    use super::*;

    /// Simulates a check that begins as critical and takes the next of `statuses` every `seconds`. If it must end up
    /// flapping, `expected` has its number of turns and the seconds without a change that end the flapping.
    #[track_caller]
    fn check(statuses: &[CheckStatus], seconds: u64, expected: Option<(usize, u64)>) {
        let mut turns = Turns::default();
        let mut now = Moment::default();
        let mut from = Critical;
        let mut found = None;
        for to in statuses {
            now = now + Duration::from_secs(seconds);
            found = turns.add(std::mem::replace(&mut from, *to), *to, now);
        }
        assert_eq!(found.map(|it| (it.turns, it.calm.as_secs())), expected);
    }

    #[test]
    fn a_start_and_one_restart_are_no_flapping() {
        check(&[Passing, Critical, Passing], 1, None);
        check(&[Warning, Passing, Warning, Critical, Warning, Passing], 1, None);
        check(&[Passing, Critical, Passing, Critical], 1, Some((3, 30)));
        check(&[Passing, Warning, Passing, Warning, Passing], 40, Some((4, 120)));
        check(&[Passing, Critical, Passing, Critical], 301, None);
    }
}
