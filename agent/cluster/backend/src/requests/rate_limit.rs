//! PURE: the limit on an agent's requests to the servers (`limits.rpc_rate`), a token bucket.

use shared_time::Moment;

/// Requests per second, and how many may be sent at once after a pause.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RateLimit {
    /// The number of requests per second. None: no limit.
    pub per_second: Option<f64>,
    pub burst: usize,
}

#[derive(Debug)]
pub struct TokenBucket {
    limit: RateLimit,
    tokens: f64,
    filled: Moment,
}

impl TokenBucket {
    pub fn new(limit: RateLimit, now: Moment) -> Self {
        Self { limit, tokens: limit.burst as f64, filled: now }
    }

    pub fn limit(&self) -> RateLimit {
        self.limit
    }

    /// Whether one more request may be sent now.
    pub fn take(&mut self, now: Moment) -> bool {
        let Some(per_second) = self.limit.per_second else { return true };
        let refilled = self.tokens + now.since(self.filled).as_secs_f64() * per_second;
        self.tokens = refilled.min(self.limit.burst as f64);
        self.filled = now;
        let is_allowed = self.tokens >= 1.0;
        if is_allowed {
            self.tokens -= 1.0;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_burst_is_followed_by_the_rate() {
        let mut now = Moment::from_micros(0);
        let mut bucket = TokenBucket::new(RateLimit { per_second: Some(2.0), burst: 3 }, now);
        let mut sent = |after_ms| {
            now = now + Duration::from_millis(after_ms);
            (0..100).filter(|_| bucket.take(now)).count()
        };
        assert_eq!([sent(0), sent(400), sent(100), sent(1_000), sent(3_600_000)], [3, 0, 1, 2, 3]);
    }

    #[test]
    fn without_a_rate_everything_may_be_sent() {
        let now = Moment::from_micros(0);
        let mut bucket = TokenBucket::new(RateLimit { per_second: None, burst: 0 }, now);
        assert!((0..100).all(|_| bucket.take(now)));
    }
}
