//! The periods that a history can answer for, and the clock by which its versions age.
//!
//! The times of the log follow the leaders' clocks, which may be wrong, and the restore of a snapshot cuts a period
//! out.

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

use super::{HistoryError, Point};
use crate::log_position::LogPosition;

/// The most gaps that are kept. Beyond this, the two oldest are merged.
const GAPS_MAX: usize = 64;
/// How many times faster than real time the history's clock runs until it has caught up with the wall clock. It does
/// not jump ahead, because a period in which no server ran looks the same as a wall clock that is wrongly ahead.
const CATCH_UP_FACTOR: i64 = 2;

/// The leader's report on its clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tick {
    pub wall: WallTime,
    /// The monotonic time for which the leader has led since its last tick, in microseconds.
    pub elapsed: i64,
    /// Whether the time of the Raft log differed from the leader's wall clock. It is unknown since when, and which of
    /// the two was right.
    pub has_time_jumped: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Timeline {
    /// The time of the history's own clock, in microseconds. Versions expire by this time and not by the wall clock.
    pub(super) aged_to: i64,
    /// Points of the history up to this time can be looked up only by index, since the clock may have been wrong.
    pub(super) untimed_through: i64,
    gaps: Vec<Gap>,
}

/// A period that the history has not observed: the state between these two positions is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Gap {
    pub(super) after: LogPosition,
    pub(super) before: LogPosition,
}

impl Timeline {
    pub(super) fn aged_to(time: i64) -> Self {
        Self { aged_to: time, ..Self::default() }
    }

    /// Returns the time to which this tick advances the history's clock, `aged_to`. `oldest` is the time of the oldest
    /// version.
    pub(super) fn aged_by(&self, tick: Tick, oldest: Option<i64>) -> i64 {
        let known = self.aged_to.max(oldest.unwrap_or(0));
        known.saturating_add(tick.elapsed.saturating_mul(CATCH_UP_FACTOR)).min(tick.wall.micros())
    }

    pub(super) fn distrust_times_through(&mut self, time: i64) {
        self.untimed_through = self.untimed_through.max(time);
    }

    pub(super) fn add_gap(&mut self, gap: Gap) {
        // A gap that ends before it begins means that the restored snapshot comes from a clock that was ahead, so its
        // times cannot be trusted.
        if gap.after.time > gap.before.time {
            self.distrust_times_through(gap.after.time);
        }
        self.gaps.push(gap);
        if self.gaps.len() > GAPS_MAX {
            self.gaps[0].after = self.gaps.remove(0).after;
        }
    }

    pub(super) fn check(&self, point: Point) -> Result<(), HistoryError> {
        if matches!(point, Point::Time(time) if time.micros() <= self.untimed_through) {
            return Err(HistoryError::ClockWasSet(WallTime::from_micros(self.untimed_through)));
        }
        let contains = |gap: &&Gap| match point {
            Point::Index(index) => gap.after.index < index && index < gap.before.index,
            Point::Time(time) => gap.after.time < time.micros() && time.micros() < gap.before.time,
        };
        let Some(Gap { after, before }) = self.gaps.iter().find(contains) else { return Ok(()) };
        Err(HistoryError::InGap { last_index: after.index, restored_at: WallTime::from_micros(before.time) })
    }
}
