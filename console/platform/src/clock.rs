//! Reads the clock; no other file of the console does. Client and main loop put the time into each message, so that
//! `model` and `update` need no clock.

use std::time::Duration;

use shared_time::WallTime;

pub fn now() -> WallTime {
    WallTime::from_micros(jiff::Timestamp::now().as_microsecond())
}

/// The wall time after `wait`.
pub fn after(wait: Duration) -> WallTime {
    let micros = i64::try_from(wait.as_micros()).unwrap_or(i64::MAX);
    WallTime::from_micros(now().micros().saturating_add(micros))
}

/// Seconds east of UTC in the local time zone.
pub fn utc_offset_s() -> i32 {
    jiff::ZonedDateTime::now().offset().seconds()
}

/// Parses a local date and time. A time of day without a date means its last occurrence up to `end`.
pub fn parse_local(text: &str, end: WallTime) -> Option<WallTime> {
    let zone = jiff::tz::TimeZone::system();
    let to_wall_time = |at: jiff::civil::DateTime| {
        let at = at.to_zoned_datetime(zone.clone()).ok()?;
        Some(WallTime::from_micros(at.timestamp().as_microsecond()))
    };
    if let Ok(time) = text.parse::<jiff::civil::Time>() {
        let day = jiff::Timestamp::from_microsecond(end.micros()).ok()?.to_zoned_datetime(zone.clone()).date();
        let today = to_wall_time(day.to_datetime(time))?;
        return if today <= end { Some(today) } else { to_wall_time(day.yesterday().ok()?.to_datetime(time)) };
    }
    to_wall_time(text.parse().ok()?)
}

/// A local date and time: `2026-12-24 02:25:10`.
pub fn format_local(at: WallTime) -> String {
    let at = jiff::Timestamp::from_microsecond(at.micros()).unwrap_or_default();
    at.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S").to_string()
}
