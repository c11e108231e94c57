//! Comparisons of numbers, ages and times with `<` and `>`.

use serde::Deserialize;
use serde::de::value::{Error, StrDeserializer};
use shared_go::duration;
use shared_time::WallTime;

use crate::field::Kind;
use crate::value::{Now, Value};

const SECOND_US: i128 = 1_000_000;
const DAY_US: i128 = 86_400 * SECOND_US;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Less,
    AtMost,
    AtLeast,
    Greater,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Comparison {
    relation: Relation,
    unit: Unit,
    bound: i128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Number,
    Micros,
    /// Microseconds since the reader's midnight.
    TimeOfDay,
    /// Microseconds since the epoch.
    Instant,
}

/// Describes a valid bound of such a field, for an error.
pub(super) fn expected(kind: Kind) -> &'static str {
    match kind {
        Kind::Text | Kind::Number => "a whole number",
        Kind::Duration => "a duration, such as 20ms, 5m or 2d4h",
        Kind::Time => "a time, such as 16:17, 16:17:03 or 2027-01-08T16:17:00Z",
    }
}

impl Comparison {
    pub(super) fn parse(relation: Relation, kind: Kind, text: &str) -> Option<Self> {
        let (unit, bound) = match kind {
            Kind::Text => return None,
            Kind::Number => (Unit::Number, digits(&text.replace(',', ""))?),
            Kind::Duration => (Unit::Micros, span(text)?),
            Kind::Time if let Some(time) = time_of_day(text) => (Unit::TimeOfDay, time),
            Kind::Time => {
                (Unit::Instant, WallTime::deserialize(StrDeserializer::<Error>::new(text)).ok()?.micros().into())
            }
        };
        Some(Self { relation, unit, bound })
    }

    /// A missing value is neither less nor greater than any bound.
    pub(super) fn holds(&self, value: &Value<'_>, now: Now) -> bool {
        let Some(measure) = self.measure(value, now) else { return false };
        let is_lower_bound = matches!(value, Value::AgeOver(_));
        match self.relation {
            Relation::Less => measure < self.bound && !is_lower_bound,
            Relation::AtMost => measure <= self.bound && !is_lower_bound,
            Relation::AtLeast => measure >= self.bound,
            Relation::Greater => measure > self.bound,
        }
    }

    fn measure(&self, value: &Value<'_>, now: Now) -> Option<i128> {
        let local = |at: &WallTime| i128::from(at.micros()) + i128::from(now.utc_offset_s) * SECOND_US;
        Some(match (self.unit, value) {
            (Unit::Number, Value::Count(n) | Value::Bytes(n) | Value::Bar(n, _)) => (*n).into(),
            (Unit::Micros, Value::Micros(us)) => (*us).into(),
            (Unit::Micros, Value::Millis(ms)) => i128::from(*ms) * 1_000,
            (Unit::Micros, Value::Span(text)) => span(text)?,
            (Unit::Micros, Value::Age(at) | Value::AgeOver(at)) => now.at.micros_since(*at).into(),
            // A clock shows no day, so its day does not count. A date does: the bound is then a time of today.
            (Unit::TimeOfDay, Value::Clock(at)) => local(at).rem_euclid(DAY_US),
            (Unit::TimeOfDay, Value::DateTime(at)) => local(at) - local(&now.at).div_euclid(DAY_US) * DAY_US,
            (Unit::Instant, Value::Clock(at) | Value::DateTime(at)) => at.micros().into(),
            _ => return None,
        })
    }
}

/// The times of day from one to another, each with the whole minute or second that it names: `16:15-16:20`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimeRange {
    start: Comparison,
    end: Comparison,
}

impl TimeRange {
    pub(super) const EXPECTED: &str = "two times, such as 16:15-16:20 or 16:15:30-16:16:10";

    /// Whether a word is meant as a range: it begins with a time and a dash.
    pub(super) fn is_meant(word: &str) -> bool {
        word.split_once('-').is_some_and(|(start, _)| time_of_day(start).is_some())
    }

    pub(super) fn parse(word: &str) -> Option<Self> {
        let (start, end) = word.split_once('-')?;
        let unit_us = match end.matches([':', '.']).count() {
            1 => 60 * SECOND_US,
            2 => SECOND_US,
            _ => SECOND_US / 1_000,
        };
        let at = |relation, bound| Comparison { relation, unit: Unit::TimeOfDay, bound };
        Some(Self {
            start: at(Relation::AtLeast, time_of_day(start)?),
            end: at(Relation::Less, time_of_day(end)? + unit_us),
        })
    }

    /// A range whose end is before its start spans midnight.
    pub(super) fn holds(&self, value: &Value<'_>, now: Now) -> bool {
        let has_begun = self.start.holds(value, now);
        let has_not_ended = self.end.holds(value, now);
        if self.start.bound < self.end.bound { has_begun && has_not_ended } else { has_begun || has_not_ended }
    }
}

fn digits(text: &str) -> Option<i128> {
    text.parse::<u64>().ok().filter(|_| !text.starts_with('+')).map(i128::from)
}

/// A duration in Go's notation, which may begin with days as ages do: `2d4h`.
fn span(text: &str) -> Option<i128> {
    let micros = |text: &str| i128::try_from(duration::parse(text).ok()?.as_micros()).ok();
    match text.split_once('d') {
        Some((days, "")) => Some(digits(days)? * DAY_US),
        Some((days, rest)) => Some(digits(days)? * DAY_US + micros(rest)?),
        None => micros(text),
    }
}

/// `16:17`, `16:17:03` or `16:17:03.120`.
fn time_of_day(text: &str) -> Option<i128> {
    let (hours, rest) = text.split_once(':')?;
    let (minutes, seconds) = rest.split_once(':').unwrap_or((rest, "00"));
    let has_two_digits = |text: &str| text.split('.').next().is_some_and(|it| it.len() == 2 && digits(it).is_some());
    if !has_two_digits(minutes) || !has_two_digits(seconds) {
        return None;
    }
    let hours = digits(hours).filter(|hours| *hours < 24)?;
    let minutes = digits(minutes).filter(|minutes| *minutes < 60)?;
    let seconds = span(&format!("{seconds}s")).filter(|micros| *micros < 60 * SECOND_US)?;
    Some((hours * 60 + minutes) * 60 * SECOND_US + seconds)
}
