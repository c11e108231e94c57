//! Raft measurements: last contact of the followers, sync time of the log, and autopilot's health thresholds.

use std::collections::VecDeque;

use shared_time::WallTime;

/// The most samples that are kept, one per second.
const SAMPLES_MAX: usize = 120;
/// A value that is older than this is displayed with its age.
const FRESH_US: u64 = 20_000_000;

/// The longest time since last contact among the live followers, in milliseconds, sampled once a second. Oldest
/// first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ContactSamples {
    samples: VecDeque<(WallTime, u64)>,
}

impl ContactSamples {
    pub fn sample(&mut self, now: WallTime, longest_ms: Option<u64>) {
        if self.samples.back().is_some_and(|(at, _)| now.micros_since(*at) < 1_000_000) {
            return;
        }
        let Some(longest_ms) = longest_ms else { return };
        if self.samples.len() >= SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back((now, longest_ms));
    }

    pub fn values(&self) -> Vec<f64> {
        self.samples.iter().map(|(_, ms)| *ms as f64).collect()
    }

    /// Median and maximum.
    pub fn median_and_max(&self) -> Option<(u64, u64)> {
        let mut sorted: Vec<u64> = self.samples.iter().map(|(_, ms)| *ms).collect();
        sorted.sort_unstable();
        Some((*sorted.get(sorted.len().saturating_sub(1) / 2)?, *sorted.last()?))
    }
}

/// Time to sync log entries to disk, in the last metrics interval with writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSyncTimes {
    pub at: WallTime,
    pub mean_us: u64,
    pub max_us: u64,
}

impl LogSyncTimes {
    pub fn new(at: WallTime, mean_ms: f64, max_ms: f64) -> Self {
        Self { at, mean_us: (mean_ms * 1_000.0) as u64, max_us: (max_ms * 1_000.0) as u64 }
    }

    /// Age of the values, if they are old enough to mention it.
    pub fn age_us(&self, now: WallTime) -> Option<u64> {
        Some(now.micros_since(self.at)).filter(|us| *us > FRESH_US)
    }
}

/// Thresholds at which autopilot considers a server unhealthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutopilotLimits {
    /// Maximum time since last contact.
    pub contact_ms: u64,
    /// Maximum number of entries behind the leader.
    pub trailing: u64,
    /// `CleanupDeadServers`: autopilot removes failed servers.
    pub removes_dead: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn s(seconds: i64) -> WallTime {
        WallTime::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn one_sample_is_kept_per_second() {
        let mut contacts = ContactSamples::default();
        assert_eq!(contacts.median_and_max(), None);
        for (second, ms) in [(1, 11), (1, 99), (2, 40), (3, 12)] {
            contacts.sample(s(second), Some(ms));
        }
        assert_eq!(contacts.values(), [11.0, 40.0, 12.0]);
        assert_eq!(contacts.median_and_max(), Some((12, 40)));
    }

    #[test]
    fn samples_of_two_minutes_are_kept() {
        let mut contacts = ContactSamples::default();
        for second in 0..500 {
            contacts.sample(s(second), Some(7));
        }
        assert_eq!(contacts.values().len(), SAMPLES_MAX);
    }

    #[test]
    fn old_values_have_an_age() {
        let syncs = LogSyncTimes { at: s(10), mean_us: 400, max_us: 4_000 };
        assert_eq!((syncs.age_us(s(20)), syncs.age_us(s(70))), (None, Some(60_000_000)));
    }
}
