//! PURE: estimates the time of a round trip or a sync from the latest measurements.

use std::time::Duration;

const SAMPLES: usize = 8;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latency {
    /// The latest measurements, newest first.
    samples: [Duration; SAMPLES],
    /// The same measurements, sorted from quick to slow. They are kept sorted because each Raft message asks for an
    /// estimate.
    sorted: [Duration; SAMPLES],
}

impl Latency {
    pub(crate) fn record(&mut self, took: Duration) {
        self.samples.rotate_right(1);
        self.samples[0] = took;
        self.sorted = self.samples;
        self.sorted.sort_unstable();
    }

    /// The time to allow for the next round trip or sync. A slow sample raises it at once, but the next quick one
    /// cancels that unless there is a second slow one: a single stall must not slow down the next failover.
    pub(crate) fn expected(&self) -> Duration {
        self.samples[0].max(self.sorted[SAMPLES - 2])
    }

    pub(crate) fn median(&self) -> Duration {
        self.sorted[SAMPLES / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(samples_ms: &[u64], expected_ms: u128, median_ms: u128) {
        let mut latency = Latency::default();
        samples_ms.iter().for_each(|ms| latency.record(Duration::from_millis(*ms)));
        assert_eq!((latency.expected().as_millis(), latency.median().as_millis()), (expected_ms, median_ms));
    }

    #[test]
    fn slowness_counts_at_once_and_lasts_only_if_it_recurs() {
        check(&[], 0, 0);
        check(&[1, 1, 1, 600], 600, 1);
        check(&[1, 1, 600, 1], 1, 1);
        check(&[500, 1, 600, 1], 500, 1);
        check(&[600, 600, 600, 600], 600, 600);
        check(&[600, 600, 1, 1, 1, 1, 1, 1, 1], 1, 1);
    }
}
