//! PURE: picks requests with a chance in proportion to their weight.
//!
//! Each second begins with all requests. The chance halves after every few samples, so that their number grows with the
//! logarithm of the load. A sample counts for the inverse of its chance, which keeps sums unbiased.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use rand::RngExt;
use rand::rngs::SmallRng;
use shared_time::Moment;

use super::REQUEST_WEIGHT;

const SAMPLES_PER_HALVING: u64 = 32;
const HALVINGS_MAX: u64 = 40;

/// Decides which requests are counted. Only a picked request writes to the sampler, which has a cache line of its own.
/// A race between threads changes the number of samples, but not their sums.
#[derive(Default)]
#[repr(align(64))]
pub(super) struct Sampler {
    second: AtomicU64,
    samples: AtomicU64,
}

impl Sampler {
    /// Returns the number of requests that this one stands for, if it is picked.
    pub(super) fn draw(&self, bytes: usize, now: Moment, rng: &mut SmallRng) -> Option<f64> {
        let second = now.micros() / 1_000_000;
        let samples = if self.second.load(Relaxed) == second { self.samples.load(Relaxed) } else { 0 };
        let halvings = (samples / SAMPLES_PER_HALVING).min(HALVINGS_MAX);
        let threshold = REQUEST_WEIGHT * (1_u64 << halvings) as f64;
        let weight = REQUEST_WEIGHT + bytes as f64;
        if rng.random::<f64>() * threshold >= weight {
            return None;
        }
        self.samples.store(samples + 1, Relaxed);
        self.second.store(second, Relaxed);
        Some((threshold / weight).max(1.0))
    }
}
