//! Reads the monotonic and the wall clock. No other file does.

#[cfg(feature = "simulation")]
use std::cell::Cell;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use shared_time::{Moment, WallTime};

use crate::scope::PerAgent;

/// The current time on the monotonic clock, counted from the agent's first call.
#[expect(clippy::disallowed_methods, reason = "the one file that reads the clock")]
pub fn now() -> Moment {
    #[cfg(feature = "simulation")]
    if let Some(run) = simulated() {
        return Moment::from_micros(run);
    }
    static ZERO: PerAgent<Instant> = PerAgent::new(Instant::now);
    Moment::from_micros(u64::try_from(ZERO.elapsed().as_micros()).unwrap_or(u64::MAX))
}

/// `CLOCK_MONOTONIC` in microseconds. Comparable with other processes on this machine.
pub fn monotonic_micros() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    u64::try_from(now.tv_sec * 1_000_000 + now.tv_nsec / 1_000).unwrap_or(0)
}

/// The current time on the wall clock. Times before 1970 count as 1970.
#[expect(clippy::disallowed_methods, reason = "the one file that reads the clock")]
pub fn wall() -> WallTime {
    #[cfg(feature = "simulation")]
    if let Some(run) = simulated() {
        return WallTime::from_micros(SIMULATED_WALL.get().saturating_add_unsigned(run));
    }
    let micros = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_micros());
    WallTime::from_micros(i64::try_from(micros).unwrap_or(i64::MAX))
}

#[cfg(feature = "simulation")]
thread_local! {
    /// The start of this thread's simulation on tokio's paused clock.
    static SIMULATED: Cell<Option<tokio::time::Instant>> = const { Cell::new(None) };
    /// The simulated wall clock at that start, in microseconds.
    static SIMULATED_WALL: Cell<i64> = const { Cell::new(0) };
}

#[cfg(feature = "simulation")]
fn simulated() -> Option<u64> {
    SIMULATED.get().map(|start| u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX))
}

/// Makes tokio's clock the source of all times in this thread, or ends that.
#[cfg(feature = "simulation")]
pub fn simulate(on: bool) {
    SIMULATED.set(on.then(tokio::time::Instant::now));
    SIMULATED_WALL.set(1_800_000_000_000_000);
}

/// Moves the simulated wall clock.
#[cfg(feature = "simulation")]
pub fn set_wall(by_micros: i64) {
    SIMULATED_WALL.set(SIMULATED_WALL.get().saturating_add(by_micros));
}
