//! Exponential backoff.

use std::time::Duration;

/// The pause after a failure. It is `first`, doubled for each of the `failures` that came before this one, and at most
/// `longest`.
pub fn backoff(first: Duration, longest: Duration, failures: u32) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(failures)).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let pause = |failures| backoff(Duration::from_millis(25), Duration::from_millis(500), failures).as_millis();
        assert_eq!([0, 1, 2, 4, 5, u32::MAX].map(pause), [25, 50, 100, 400, 500, 500]);
    }
}
