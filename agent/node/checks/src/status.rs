//! PURE: derives the status of a check from its results: thresholds for successive successes and failures, and the time
//! limit of TTL checks.

use std::time::Duration;

use agent_store::command::CheckStatus;
use shared_time::Moment;

/// Counts successive successes and failures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Thresholds {
    success_before_passing: u32,
    failures_before_warning: u32,
    failures_before_critical: u32,
    successes: u32,
    failures: u32,
}

/// The effect of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Report,
    /// Report a failure as a warning: there are too few yet for critical.
    Warn,
    /// Keep the old status: `count` successive successes are fewer than the threshold.
    NotYetPassing {
        count: u32,
        threshold: u32,
    },
    /// Keep the old status: `count` successive failures are fewer than the threshold.
    NotYetCritical {
        count: u32,
        threshold: u32,
    },
}

impl Thresholds {
    /// Creates the counters. A `failures_before_warning` below 1 means the value of `failures_before_critical`; any
    /// other threshold below 1 means 1. As in Consul, the first result counts at once, whatever the thresholds are.
    pub fn new(success_before_passing: i64, failures_before_warning: i64, failures_before_critical: i64) -> Self {
        let [successes, warning, failures] =
            [success_before_passing, failures_before_warning, failures_before_critical]
                .map(|given| u32::try_from(given).unwrap_or(0));
        let failures_before_warning = if warning == 0 { failures } else { warning };
        Self {
            success_before_passing: successes,
            failures_before_warning,
            failures_before_critical: failures,
            successes,
            failures,
        }
    }

    /// Counts a result and decides what to report. Consul: a warning counts as a success.
    pub fn decide(&mut self, result: CheckStatus) -> Decision {
        if result == CheckStatus::Critical {
            (self.successes, self.failures) = (0, self.failures.saturating_add(1));
            let count = self.failures;
            let threshold = self.failures_before_critical;
            return match count {
                _ if count >= threshold => Decision::Report,
                _ if count >= self.failures_before_warning => Decision::Warn,
                _ => Decision::NotYetCritical { count, threshold },
            };
        }
        (self.successes, self.failures) = (self.successes.saturating_add(1), 0);
        let count = self.successes;
        let threshold = self.success_before_passing;
        if count >= threshold { Decision::Report } else { Decision::NotYetPassing { count, threshold } }
    }
}

/// The time limit of a TTL check, which turns critical without a report in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TtlTimer {
    ttl: Duration,
    due: Moment,
    last_output: String,
    is_expired: bool,
}

impl TtlTimer {
    pub fn new(ttl: Duration, now: Moment) -> Self {
        Self { ttl, due: now + ttl, last_output: String::new(), is_expired: false }
    }

    /// Restarts the time with a report.
    pub fn renew(&mut self, now: Moment, output: &str) {
        (self.due, self.is_expired) = (now + self.ttl, false);
        output.clone_into(&mut self.last_output);
    }

    /// Returns when the check will turn critical, or `None` if it has expired already.
    pub fn due(&self) -> Option<Moment> {
        (!self.is_expired).then_some(self.due)
    }

    /// Returns the output for the critical check when the TTL has run out, and only the first time.
    pub fn expire(&mut self, now: Moment) -> Option<String> {
        if self.is_expired || now < self.due {
            return None;
        }
        self.is_expired = true;
        Some(match self.last_output.as_str() {
            "" => "TTL expired".to_owned(),
            last => format!("TTL expired (last output before timeout follows): {last}"),
        })
    }
}

/// Consul: truncates the output of a report to `max` bytes and notes that.
pub fn truncate(mut output: String, max: usize) -> String {
    let total = output.len();
    if total <= max {
        return output;
    }
    let end = (0..=max).rev().find(|at| output.is_char_boundary(*at)).unwrap_or(0);
    output.truncate(end);
    format!("{output} ... (captured {max} of {total} bytes)")
}

#[cfg(test)]
mod tests {
    use super::CheckStatus::{Critical, Passing, Warning};
    use super::*;

    #[track_caller]
    fn check(thresholds: (i64, i64), results: &[CheckStatus], expected: &[Decision]) {
        let mut counts = Thresholds::new(thresholds.0, 0, thresholds.1);
        let decisions: Vec<_> = results.iter().map(|result| counts.decide(*result)).collect();
        assert_eq!(decisions, expected);
    }

    #[test]
    fn a_status_changes_after_enough_successive_results() {
        use Decision::{NotYetCritical, NotYetPassing, Report};
        check((0, 0), &[Critical, Passing, Warning], &[Report, Report, Report]);
        check((-1, -1), &[Critical, Passing], &[Report, Report]);
        let one_of_two = NotYetPassing { count: 1, threshold: 2 };
        check((2, 0), &[Critical, Passing, Warning, Passing], &[Report, one_of_two, Report, Report]);
        check((2, 0), &[Passing, Critical, Passing, Passing], &[Report, Report, one_of_two, Report]);
        let failed = |count| NotYetCritical { count, threshold: 3 };
        check((0, 3), &[Passing, Critical, Critical, Critical], &[Report, failed(1), failed(2), Report]);
        check((0, 3), &[Critical, Critical, Passing, Critical], &[Report, Report, Report, failed(1)]);
    }

    #[test]
    fn failures_are_warnings_before_they_are_critical() {
        let mut counts = Thresholds::new(0, 2, 4);
        let decisions = [Passing, Critical, Critical, Critical, Critical].map(|result| counts.decide(result));
        let early = Decision::NotYetCritical { count: 1, threshold: 4 };
        assert_eq!(decisions, [Decision::Report, early, Decision::Warn, Decision::Warn, Decision::Report]);
    }

    #[test]
    fn a_ttl_check_expires_once_after_its_last_report() {
        let at = |second: u64| Moment::from_micros(second * 1_000_000);
        let mut timer = TtlTimer::new(Duration::from_secs(10), at(0));
        assert_eq!((timer.due(), timer.expire(at(9))), (Some(at(10)), None));
        assert_eq!(timer.expire(at(10)).as_deref(), Some("TTL expired"));
        assert_eq!((timer.due(), timer.expire(at(11))), (None, None));
        timer.renew(at(20), "well");
        assert_eq!((timer.due(), timer.expire(at(29))), (Some(at(30)), None));
        let expired = timer.expire(at(31));
        assert_eq!(expired.as_deref(), Some("TTL expired (last output before timeout follows): well"));
    }

    #[test]
    fn a_long_output_is_truncated_between_characters() {
        assert_eq!(truncate("abc".to_owned(), 3), "abc");
        assert_eq!(truncate("abcd".to_owned(), 3), "abc ... (captured 3 of 4 bytes)");
        assert_eq!(truncate("aéb".to_owned(), 2), "a ... (captured 2 of 4 bytes)");
    }
}
