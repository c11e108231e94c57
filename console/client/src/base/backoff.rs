//! Exponential backoff with jitter: 1 s, doubling to a limit. The jitter keeps many consoles from reconnecting at
//! the same moment. Pure: the caller passes the random number generator.

use std::time::Duration;

use rand::RngExt;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backoff {
    /// Consecutive failures.
    failures: u32,
}

impl Backoff {
    /// Counts a failure and returns the pause before the next attempt: 50 to 100 % of the current step, which never
    /// exceeds `longest`.
    pub(crate) fn failed(&mut self, rng: &mut impl RngExt, longest: Duration) -> Duration {
        let step = shared_time::backoff(FIRST_PAUSE, longest, self.failures);
        self.failures = self.failures.saturating_add(1);
        step.mul_f64(rng.random_range(0.5..=1.0))
    }

    /// Failures since the last success.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    pub(crate) fn succeeded(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;

    #[test]
    fn pauses_double_from_1_to_30_seconds_until_a_success() {
        for seed in 0..100 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let mut backoff = Backoff::default();
            for step_ms in [1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000, 30_000] {
                let pause = backoff.failed(&mut rng, LONGEST_PAUSE).as_millis();
                assert!((step_ms / 2..=step_ms).contains(&pause), "{pause} for {step_ms}, seed {seed}");
            }
            assert_eq!(backoff.failures(), 8);
            backoff.succeeded();
            assert!(backoff.failed(&mut rng, LONGEST_PAUSE) <= FIRST_PAUSE);
        }
    }

    #[test]
    fn pause_never_exceeds_the_limit_of_its_error() {
        let mut rng = SmallRng::seed_from_u64(1);
        let mut backoff = Backoff::default();
        let limit = 5 * FIRST_PAUSE;
        let pauses: Vec<_> = (0..20).map(|_| backoff.failed(&mut rng, limit)).collect();
        assert!(pauses.iter().all(|pause| *pause <= limit), "{pauses:?}");
        assert!(pauses[5..].iter().all(|pause| *pause >= limit / 2), "{pauses:?}");
        assert!(backoff.failed(&mut rng, LONGEST_PAUSE) > limit, "the next error has its own limit");
    }
}
