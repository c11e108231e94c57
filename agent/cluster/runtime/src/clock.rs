//! Reads the monotonic and the wall clock. No other file does.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use shared_time::{Moment, WallTime};

use crate::scope::PerAgent;

/// The current time on the monotonic clock, counted from the agent's first call.
#[expect(clippy::disallowed_methods, reason = "the one file that reads the clock")]
pub fn now() -> Moment {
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
    let micros = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_micros());
    WallTime::from_micros(i64::try_from(micros).unwrap_or(i64::MAX))
}
