//! The value of a field. Its text, its place in the sort order and what a filter finds in it follow from its type.

use std::borrow::Cow;
use std::collections::BTreeMap;

use shared_go::addr::host_optional_port;
use shared_text::format;
use shared_time::WallTime;

use crate::field::Kind;
use crate::health::Health;
use crate::shown;

/// The shortest lower bound of an age that is shown. A shorter one would only tell when the observer was started.
const AGE_BOUND_US_MIN: u64 = 10_000_000;

/// The reader's present and time zone, on which the texts of ages and times depend. A list without such values can
/// take the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub at: WallTime,
    pub utc_offset_s: i32,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value<'a> {
    /// A text in which each character counts, shown by [`shown::name`].
    Name(Cow<'a, str>),
    /// A sentence, in which blanks do not count.
    Text(Cow<'a, str>),
    /// Several names, such as tags. A filter compares each of them.
    Names(Vec<&'a str>),
    /// Metadata, shown as `rack=a1`, without the keys that have no value.
    Pairs(&'a BTreeMap<String, String>),
    /// A status word and its rank. The worst status has the lowest rank.
    Status(&'a str, u8),
    Count(u64),
    Bytes(u64),
    Millis(u64),
    Micros(u64),
    /// A duration in Go's notation, shown as its author wrote it.
    Span(&'a str),
    /// Host and port; a port of 0 is unknown.
    Address(&'a str, u64),
    /// A point in time, displayed as the time that has passed since.
    Age(WallTime),
    /// A lower bound of an age, displayed as `>` and the time since then. The real start is unknown, and earlier.
    AgeOver(WallTime),
    /// Time of the day.
    Clock(WallTime),
    /// A point in time, displayed as a time of day if it is today, and otherwise with the number of days.
    DateTime(WallTime),
    /// Worst health in each part of a period; `None` where it was not observed.
    History(Vec<Option<Health>>),
    /// A bar with its value and its maximum.
    Bar(u64, u64),
    /// A value that the agent cannot know, displayed as `?`.
    Unknown,
    /// A value that does not apply to this row, displayed as `-`.
    Inapplicable,
    Empty,
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(name: &'a str) -> Self {
        if name.is_empty() { Self::Empty } else { Self::Name(name.into()) }
    }
}

impl From<String> for Value<'_> {
    fn from(name: String) -> Self {
        if name.is_empty() { Self::Empty } else { Self::Name(name.into()) }
    }
}

impl<'a> Value<'a> {
    pub fn prose(text: impl Into<Cow<'a, str>>) -> Self {
        Some(text.into()).filter(|text| !text.is_empty()).map_or(Self::Empty, Self::Text)
    }

    pub fn names(names: &'a [String]) -> Self {
        Self::Names(names.iter().map(String::as_str).collect())
    }

    pub fn count(count: usize) -> Self {
        Self::Count(u64::try_from(count).unwrap_or(u64::MAX))
    }

    /// A value that may be unknown.
    pub fn known<T>(value: Option<T>, into: impl FnOnce(T) -> Self) -> Self {
        value.map_or(Self::Unknown, into)
    }

    /// The age of a state that began at `since`. If that time is unknown, a lower bound from `known_since`, at which
    /// the state already existed. `None` if there is no bound either, or it is too short to show.
    pub fn since(now: WallTime, since: Option<WallTime>, known_since: Option<WallTime>) -> Option<Self> {
        let bound = known_since.filter(|at| now.micros_since(*at) >= AGE_BOUND_US_MIN);
        since.map(Self::Age).or(bound.map(Self::AgeOver))
    }

    /// The kind of the fields that have such values. `None` for a missing value, which any field can have.
    pub fn kind(&self) -> Option<Kind> {
        match self {
            Self::Name(_) | Self::Text(_) | Self::Names(_) | Self::Pairs(_) => Some(Kind::Text),
            Self::Status(..) | Self::Address(..) | Self::History(_) => Some(Kind::Text),
            Self::Count(_) | Self::Bytes(_) | Self::Bar(..) => Some(Kind::Number),
            Self::Millis(_) | Self::Micros(_) | Self::Span(_) | Self::Age(_) | Self::AgeOver(_) => Some(Kind::Duration),
            Self::Clock(_) | Self::DateTime(_) => Some(Kind::Time),
            Self::Unknown | Self::Inapplicable | Self::Empty => None,
        }
    }

    /// The text that screens, verbs and pages show.
    pub fn text(&self, now: Now) -> Cow<'a, str> {
        match self {
            Self::Name(Cow::Borrowed(name)) => shown::name(name),
            Self::Name(Cow::Owned(name)) => shown::name(name).into_owned().into(),
            Self::Text(text) => text.clone(),
            Self::Names(names) => names.iter().map(|name| shown::item(name)).collect::<Vec<_>>().join(" ").into(),
            Self::Pairs(map) => {
                pairs(map).map(|pair| shown::item(&pair).into_owned()).collect::<Vec<_>>().join(" ").into()
            }
            Self::Status(text, _) | Self::Span(text) => shown::name(text),
            Self::Count(n) => format::count(*n).into(),
            Self::Bytes(n) => format!("{} B", format::count(*n)).into(),
            Self::Millis(ms) => format::millis(*ms).into(),
            Self::Micros(us) => format::rtt(*us).into(),
            Self::Address(host, port) => shown::name(&host_optional_port(host, *port)).into_owned().into(),
            Self::Age(at) => format::age_whole(now.at.micros_since(*at)).into(),
            Self::AgeOver(at) => format!(">{}", format::age_whole(now.at.micros_since(*at))).into(),
            Self::Clock(at) => format::clock_millis(*at, now.utc_offset_s).into(),
            Self::DateTime(at) => format::when(*at, now.at, now.utc_offset_s).into(),
            Self::History(cells) => {
                cells.iter().map(|cell| cell.map_or("?", Health::word)).collect::<Vec<_>>().join(" ").into()
            }
            Self::Bar(..) | Self::Empty => "".into(),
            Self::Unknown => "?".into(),
            Self::Inapplicable => "-".into(),
        }
    }

    /// Whether one of the exact texts of this value passes a test. They have no quotes and no escapes.
    pub(crate) fn any(&self, now: Now, test: &mut dyn FnMut(&str) -> bool) -> bool {
        match self {
            Self::Name(text) | Self::Text(text) => test(text),
            Self::Status(text, _) | Self::Span(text) => test(text),
            Self::Names(names) => names.iter().any(|name| test(name)),
            Self::Pairs(map) => pairs(map).any(|pair| test(&pair)),
            // A number matches with and without its separators and unit.
            Self::Count(n) | Self::Bytes(n) => test(&n.to_string()) || *n >= 1_000 && test(&format::count(*n)),
            Self::Address(host, port) => test(host) || *port > 0 && test(&host_optional_port(host, *port)),
            // Narrow terminals show no milliseconds.
            Self::Clock(_) | Self::DateTime(_) => {
                let time = self.text(now);
                test(&time) || time.split_once('.').is_some_and(|(seconds, _)| test(seconds))
            }
            Self::Empty | Self::Bar(..) => false,
            value => test(&value.text(now)),
        }
    }
}

/// The pairs that have a value, as `rack=a1`.
pub fn pairs(map: &BTreeMap<String, String>) -> impl Iterator<Item = String> {
    map.iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| format!("{key}={value}"))
}
