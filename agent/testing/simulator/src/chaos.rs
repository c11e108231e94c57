//! Chaos mode, in which the seed also preempts threads, congests links and undoes unsynced changes of directories.
//!
//! It is a mode, because a test that bounds a duration needs links and threads without such delays.

use std::time::Duration;

use rand::RngExt;

use crate::host::Host;
use crate::kernel::{self, Kernel};
use crate::scheduler::{self, Wait};

const PREEMPTION_PROBABILITY: f64 = 0.05;
/// Longer than a round trip, so that other hosts can act while the thread is off its core.
const PREEMPTION_TIME_MAX: Duration = Duration::from_millis(2);
const CONGESTION_PROBABILITY: f64 = 0.25;
/// Longer than a commit, so that a whole write can overtake one packet.
const CONGESTION_DELAY_MAX: Duration = Duration::from_millis(20);
/// The time after which the delay of a link is drawn again.
const CONGESTION_PERIOD: Duration = Duration::from_millis(25);

/// The delay that chaos mode adds to one direction of a link.
#[derive(Default)]
pub(crate) struct Congestion {
    delay: Duration,
    until: Duration,
}

/// Switches chaos mode on for the rest of the simulation.
pub fn enable_chaos() {
    kernel::with(|kernel| kernel.is_chaotic = true);
}

/// May take the calling thread off its core for a moment.
///
/// A thread must not hold a lock here that all processes share, as it does in a write to standard output: a kill would
/// leave that lock held.
pub(crate) fn preemption_point() {
    let draw = |kernel: &mut Kernel| {
        let is_preempted = kernel.is_chaotic && kernel.rng.random_bool(PREEMPTION_PROBABILITY);
        is_preempted.then(|| PREEMPTION_TIME_MAX.mul_f64(kernel.rng.random()))
    };
    if let Some(time) = kernel::with(draw) {
        let process = kernel::with(|kernel| kernel.scheduler.current().process);
        scheduler::block(Wait::Yield(process), Some(scheduler::deadline_in(time)));
    }
}

/// Resumes the preempted threads of the calling process, since the caller may spin on a lock that one of them holds.
///
/// The caller would otherwise park in parking_lot, whose fairness depends on addresses, so no seed would repeat.
pub(crate) fn resume_preempted() {
    kernel::with(|kernel| {
        let process = kernel.scheduler.current().process;
        kernel.scheduler.wake_all(Wait::Yield(process));
    });
}

impl Kernel {
    pub(crate) fn congestion_delay(&mut self, from: Host, to: Host) -> Duration {
        let is_exempt = from == to || self.host(from).is_observer || self.host(to).is_observer;
        if !self.is_chaotic || is_exempt {
            return Duration::ZERO;
        }
        let congestion = self.network.congestion.entry((from, to)).or_default();
        if self.now >= congestion.until {
            let share = if self.rng.random_bool(CONGESTION_PROBABILITY) { self.rng.random() } else { 0.0 };
            congestion.delay = CONGESTION_DELAY_MAX.mul_f64(share);
            congestion.until = self.now + CONGESTION_PERIOD;
        }
        congestion.delay
    }
}
