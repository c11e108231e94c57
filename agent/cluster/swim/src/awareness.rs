//! Lifeguard's Local Health Multiplier: an unhealthy node waits longer for acks before it suspects others.
//!
//! `probe` and refutations change the score.

use std::time::Duration;

#[derive(Debug)]
pub(super) struct Awareness {
    /// The local health score: 0 is healthy, and the worst is `max` - 1.
    score: u8,
    max: u8,
}

impl Awareness {
    pub(super) fn new(max: u8) -> Self {
        Self { score: 0, max }
    }

    pub(super) fn score(&self) -> u8 {
        self.score
    }

    pub(super) fn change(&mut self, by: i32) {
        let score = (i32::from(self.score)).saturating_add(by).clamp(0, i32::from(self.max.max(1)) - 1);
        self.score = u8::try_from(score).unwrap_or(0);
    }

    /// Multiplies a timeout by the score + 1.
    pub(super) fn stretch(&self, span: Duration) -> Duration {
        span * (u32::from(self.score) + 1)
    }
}
