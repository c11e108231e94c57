//! Lifeguard's suspicion timeout: each independent confirmation by another member shortens it. `transitions` keeps the
//! timer.

use std::time::Duration;

use shared_time::Moment;

use super::name::Name;

/// The findings of a probe of our own that got no ack.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FailedProbe {
    /// The member's host has refused the TCP ping.
    pub(super) is_refused: bool,
    /// The pool has other members, and none has answered as a helper, so the fault may be ours.
    pub(super) is_isolated: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Suspicion {
    pub(super) start: Moment,
    min: Duration,
    max: Duration,
    /// Number of confirmations that reduce the timeout to `min`.
    confirmations_expected: u32,
    /// The first accuser and those that confirmed; at most `confirmations_expected` + 1.
    suspected_by: Vec<Name>,
    /// Our latest probe of the member was refused.
    pub(super) is_refused: bool,
    /// The only evidence is probes of ours that no helper has answered.
    pub(super) is_uncorroborated: bool,
    /// Since when other members are known to be in reach, through which the suspect can learn of the suspicion.
    in_reach_since: Moment,
}

impl Suspicion {
    pub(super) fn new(start: Moment, from: Name, min: Duration, max: Duration, confirmations_expected: u32) -> Self {
        Self {
            start,
            min,
            max,
            confirmations_expected,
            suspected_by: vec![from],
            is_refused: false,
            is_uncorroborated: false,
            in_reach_since: start,
        }
    }

    /// Number of independent confirmations so far.
    pub(super) fn confirmations(&self) -> u32 {
        u32::try_from(self.suspected_by.len()).unwrap_or(u32::MAX).saturating_sub(1)
    }

    pub(super) fn confirmations_expected(&self) -> u32 {
        self.confirmations_expected
    }

    pub(super) fn suspected_by(&self) -> &[Name] {
        &self.suspected_by
    }

    /// Counts a confirmation. Returns true if `from` is a new accuser and more confirmations were expected; the message
    /// is then rebroadcast.
    pub(super) fn confirm(&mut self, from: &str) -> bool {
        if self.confirmations() >= self.confirmations_expected || self.suspected_by.iter().any(|known| &**known == from)
        {
            return false;
        }
        self.suspected_by.push(Name::from(from));
        true
    }

    /// Notes evidence from another member. If it is the first, the suspect still gets the shortest timeout to refute.
    pub(super) fn corroborate(&mut self, now: Moment) {
        if std::mem::take(&mut self.is_uncorroborated) {
            self.in_reach_since = now;
        }
    }

    /// When the member counts as failed.
    pub(super) fn deadline(&self) -> Moment {
        if self.is_uncorroborated {
            return self.start + self.max;
        }
        let timeout = timeout(self.min, self.max, self.confirmations_expected, self.confirmations());
        (self.start + timeout).max(self.in_reach_since + self.min)
    }
}

/// Lifeguard's suspicion timeout after c of k expected confirmations: max - (max - min) * log(c + 1) / log(k + 1), and
/// at least min.
fn timeout(min: Duration, max: Duration, confirmations_expected: u32, confirmations: u32) -> Duration {
    if confirmations_expected == 0 {
        return min;
    }
    let ratio = f64::from(confirmations + 1).ln() / f64::from(confirmations_expected + 1).ln();
    let span = max.as_secs_f64() - ratio * (max.as_secs_f64() - min.as_secs_f64());
    // Whole milliseconds, like memberlist.
    Duration::from_millis((span * 1000.0).floor().max(0.0) as u64).max(min)
}

/// memberlist's timeout: multiplier * max(1, log10(members)) * interval, in whole milliseconds.
pub(super) fn min_timeout(multiplier: u32, members: usize, interval: Duration) -> Duration {
    let scale = (members.max(1) as f64).log10().max(1.0);
    let millis = f64::from(multiplier) * scale * interval.as_secs_f64() * 1000.0;
    Duration::from_millis(millis.floor() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(confirmations: u32, expected_ms: u64) {
        let span = timeout(Duration::from_secs(2), Duration::from_secs(30), 3, confirmations);
        assert_eq!(span, Duration::from_millis(expected_ms));
    }

    #[test]
    fn confirmations_shorten_the_timeout_logarithmically() {
        check(0, 30_000);
        check(1, 16_000);
        check(2, 7_810);
        check(3, 2_000);
    }

    #[test]
    fn only_new_accusers_confirm() {
        let second = Duration::from_secs(1);
        let mut suspicion = Suspicion::new(Moment::default(), Name::from("a"), second, 6 * second, 2);
        assert!(!suspicion.confirm("a"));
        assert!(suspicion.confirm("b"));
        assert!(!suspicion.confirm("b"));
        assert!(suspicion.confirm("c"));
        assert!(!suspicion.confirm("d"), "as many as were expected have spoken");
        assert_eq!(suspicion.deadline(), Moment::default() + second);
    }

    #[test]
    fn a_late_first_confirmation_leaves_the_suspect_time_to_refute() {
        let second = Duration::from_secs(1);
        let mut suspicion = Suspicion::new(Moment::default(), Name::from("a"), second, 6 * second, 2);
        suspicion.is_uncorroborated = true;
        let back_at = Moment::default() + 5 * second;
        for (accuser, at) in [("b", back_at), ("c", back_at + second / 2)] {
            suspicion.corroborate(at);
            assert!(suspicion.confirm(accuser));
            assert_eq!(suspicion.deadline(), back_at + second);
        }
    }

    #[test]
    fn timeout_grows_with_the_pool() {
        assert_eq!(min_timeout(4, 5, Duration::from_secs(1)), Duration::from_secs(4));
        assert_eq!(min_timeout(4, 100, Duration::from_secs(1)), Duration::from_secs(8));
    }
}
