//! Column descriptions. Each list has one table of them, which drives drawing, sorting, filter fields, column choice
//! and export.
//!
//! To add a column, add a row to the table of its list.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::net::IpAddr;

use shared_cluster::health::Health;
use shared_cluster::mark::Mark;
use shared_go::addr::host_port;
use shared_text::format;
use shared_time::WallTime;

use crate::model::Model;
use crate::model::pane_layout::Layout;

/// The shortest lower bound of an age that is shown. A shorter one would only tell when the console was started.
const AGE_BOUND_US_MIN: u64 = 10_000_000;

/// The content of a cell. Its text, its place in the sort order and its exported form follow from the type.
#[derive(Clone, Debug, PartialEq)]
pub enum Value<'a> {
    Text(Cow<'a, str>),
    /// Several texts, such as tags. A filter compares each of them.
    Texts(&'a [String]),
    Count(u64),
    Millis(u64),
    Micros(u64),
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
    fn from(text: &'a str) -> Self {
        if text.is_empty() { Self::Empty } else { Self::Text(text.into()) }
    }
}

impl From<String> for Value<'_> {
    fn from(text: String) -> Self {
        if text.is_empty() { Self::Empty } else { Self::Text(text.into()) }
    }
}

impl<'a> Value<'a> {
    /// A value that may be unknown.
    pub fn known<T>(value: Option<T>, into: impl FnOnce(T) -> Self) -> Self {
        value.map_or(Self::Unknown, into)
    }

    /// The age of a state that began at `since`. If that time is unknown, a lower bound from `known_since`, at which
    /// the state already existed. `None` if there is no bound either, or it is too short to show.
    pub fn since(model: &Model, since: Option<WallTime>, known_since: Option<WallTime>) -> Option<Self> {
        let bound = known_since.filter(|at| model.cluster.now.micros_since(*at) >= AGE_BOUND_US_MIN);
        since.map(Self::Age).or(bound.map(Self::AgeOver))
    }

    /// The text on screen.
    pub fn text(self, model: &Model) -> Cow<'a, str> {
        let offset = model.setup.utc_offset_s;
        // Narrow terminals show no milliseconds.
        let shorten = |time: String| match model.layout() {
            Layout::Wide => time,
            _ => time.split('.').next().unwrap_or_default().to_owned(),
        };
        match self {
            Self::Text(text) => text,
            Self::Texts(texts) => texts.join(" ").into(),
            Self::Count(n) => format::count(n).into(),
            Self::Millis(ms) => format::millis(ms).into(),
            Self::Micros(us) => format::rtt(us).into(),
            Self::Address(host, 0) => host.into(),
            Self::Address(host, port) => host_port(host, port).into(),
            Self::Age(at) => format::age_whole(model.cluster.now.micros_since(at)).into(),
            Self::AgeOver(at) => format!(">{}", format::age_whole(model.cluster.now.micros_since(at))).into(),
            Self::Clock(at) => shorten(format::clock_millis(at, offset)).into(),
            Self::DateTime(at) => shorten(format::when(at, model.cluster.now, offset)).into(),
            Self::History(cells) => {
                cells.iter().map(|cell| cell.map_or("?", Health::word)).collect::<Vec<_>>().join(" ").into()
            }
            Self::Bar(..) | Self::Empty => "".into(),
            Self::Unknown => "?".into(),
            Self::Inapplicable => "-".into(),
        }
    }

    /// Whether one of the texts of this value passes the test of a filter.
    pub fn any(self, model: &Model, test: &dyn Fn(&str) -> bool) -> bool {
        match self {
            Self::Text(text) => test(&text),
            Self::Texts(texts) => texts.iter().any(|text| test(text)),
            // A filter matches a count both with and without its thousands separators.
            Self::Count(n) => test(&n.to_string()) || n >= 1_000 && test(&format::count(n)),
            Self::Address(host, port) => test(host) || port > 0 && test(&host_port(host, port)),
            Self::Empty | Self::Bar(..) => false,
            value => test(&value.text(model)),
        }
    }

    fn sort_key(self) -> SortKey<'a> {
        match self {
            Self::Text(text) => SortKey::Text(text),
            Self::Texts([]) | Self::Unknown | Self::Inapplicable | Self::Empty | Self::History(_) => SortKey::Last,
            Self::Texts(texts) => SortKey::Text(texts.join(" ").into()),
            Self::Count(n) | Self::Millis(n) | Self::Micros(n) | Self::Bar(n, _) => SortKey::Number(u64::MAX - n),
            Self::Age(at) | Self::AgeOver(at) | Self::Clock(at) | Self::DateTime(at) => {
                SortKey::Number(u64::MAX - u64::try_from(at.micros()).unwrap_or(0))
            }
            Self::Address(host, port) => match host.parse() {
                Ok(ip) => SortKey::Address(ip, port),
                Err(_) => SortKey::Text(host.into()),
            },
        }
    }
}

/// Place of a value in the sort order: addresses numerically, large numbers and new times first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SortKey<'a> {
    Number(u64),
    Address(IpAddr, u64),
    Text(Cow<'a, str>),
    /// A missing value, which comes last in both sort directions.
    Last,
}

impl SortKey<'_> {
    pub fn compare(&self, other: &Self, reversed: bool) -> Ordering {
        match (self == &Self::Last, other == &Self::Last) {
            (false, false) if reversed => other.cmp(self),
            (false, false) => self.cmp(other),
            (one, other) => one.cmp(&other),
        }
    }
}

/// Weight of a cell's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emphasis {
    Strong,
    Normal,
    Faint,
}

/// Everything about a column except its values.
#[derive(Clone, Copy, Debug)]
pub struct Heading {
    pub title: &'static str,
    /// The names of the column in filters. The first is also its name in the sort order, the column menu and exports. A
    /// column without names is a decoration.
    pub names: &'static [&'static str],
    /// Least and greatest width. Between them, the visible rows decide.
    pub width: (u16, u16),
    /// Whether the column takes the remaining width. At most one column of a list should.
    pub grows: bool,
    pub right: bool,
    /// Columns with a high rank are dropped first in narrow terminals, those with rank 0 never.
    pub rank: u8,
    pub emphasis: Emphasis,
    /// Whether filter words without a field name are searched for in this column.
    pub searched: bool,
    /// Whether the column drops the ports of its addresses before whole columns are dropped.
    pub sheds_ports: bool,
    /// Whether the column shrinks to its least width before whole columns are dropped.
    pub shrinks: bool,
    /// Whether long values are cut without an ellipsis, because their beginning identifies them.
    pub cut: bool,
    /// Whether the values are durations, which are exported in milliseconds.
    pub is_duration: bool,
    /// Whether the column is displayed only if the user has chosen it.
    pub optional: bool,
    /// A glyph as the title.
    pub glyph: Option<Mark>,
}

/// Computes a column's title from the data. `None` hides the column.
type Title = fn(&Model) -> Option<Cow<'_, str>>;
/// Whether a row has another text that passes the test of a filter.
type MoreTexts<R> = fn(&R, &dyn Fn(&str) -> bool) -> bool;

/// One column of a list with rows of type `R`.
pub struct Column<R: 'static> {
    pub heading: Heading,
    pub value: for<'a> fn(&'a Model, &'a R) -> Value<'a>,
    /// Colour of the cell.
    pub mark: Option<fn(&Model, &R) -> Option<Mark>>,
    /// Computes a sort key that is used instead of the cell's value. Small numbers come first.
    pub order: Option<fn(&Model, &R) -> u64>,
    /// Computes the column's rank from the data, instead of the fixed rank of its heading.
    pub ranked: Option<fn(&Model) -> u8>,
    /// Title that depends on the data. `None` hides the column.
    pub title: Option<Title>,
    /// Offers further texts of a row to the filter, besides the cell's value.
    pub more: Option<MoreTexts<R>>,
}

impl<R> Column<R> {
    pub const fn new(
        title: &'static str,
        names: &'static [&'static str],
        width: (u16, u16),
        value: for<'a> fn(&'a Model, &'a R) -> Value<'a>,
    ) -> Self {
        let heading = Heading {
            title,
            names,
            width,
            grows: false,
            right: false,
            rank: 0,
            emphasis: Emphasis::Normal,
            searched: false,
            sheds_ports: false,
            shrinks: false,
            cut: false,
            is_duration: false,
            optional: false,
            glyph: None,
        };
        Self { heading, value, mark: None, order: None, ranked: None, title: None, more: None }
    }

    pub const fn right(mut self) -> Self {
        self.heading.right = true;
        self
    }

    pub const fn grows(mut self) -> Self {
        self.heading.grows = true;
        self
    }

    pub const fn rank(mut self, rank: u8) -> Self {
        self.heading.rank = rank;
        self
    }

    pub const fn strong(mut self) -> Self {
        self.heading.emphasis = Emphasis::Strong;
        self
    }

    pub const fn faint(mut self) -> Self {
        self.heading.emphasis = Emphasis::Faint;
        self
    }

    pub const fn searched(mut self) -> Self {
        self.heading.searched = true;
        self
    }

    pub const fn sheds_ports(mut self) -> Self {
        self.heading.sheds_ports = true;
        self
    }

    pub const fn shrinks(mut self) -> Self {
        self.heading.shrinks = true;
        self
    }

    pub const fn cut(mut self) -> Self {
        self.heading.cut = true;
        self
    }

    pub const fn duration(mut self) -> Self {
        self.heading.is_duration = true;
        self
    }

    pub const fn optional(mut self) -> Self {
        self.heading.optional = true;
        self
    }

    pub const fn glyph(mut self, mark: Mark) -> Self {
        self.heading.glyph = Some(mark);
        self
    }

    pub const fn mark(mut self, mark: fn(&Model, &R) -> Option<Mark>) -> Self {
        self.mark = Some(mark);
        self
    }

    pub const fn order(mut self, order: fn(&Model, &R) -> u64) -> Self {
        self.order = Some(order);
        self
    }

    pub const fn ranked(mut self, rank: fn(&Model) -> u8) -> Self {
        self.ranked = Some(rank);
        self
    }

    pub const fn title(mut self, title: Title) -> Self {
        self.title = Some(title);
        self
    }

    pub const fn more(mut self, more: MoreTexts<R>) -> Self {
        self.more = Some(more);
        self
    }

    pub fn sort_key<'a>(&self, model: &'a Model, row: &'a R) -> SortKey<'a> {
        match self.order {
            Some(order) => SortKey::Number(order(model, row)),
            None => (self.value)(model, row).sort_key(),
        }
    }

    /// Whether a filter finds this column under a name, or searches it for words without a field.
    pub fn answers_to(&self, model: &Model, field: Option<&str>) -> bool {
        match (field, self.title) {
            (None, _) => self.heading.searched,
            (Some(name), _) if self.heading.names.contains(&name) => true,
            // A column whose title comes from the data, such as the name of a voter, also answers to that title.
            (Some(name), Some(title)) if !self.heading.names.is_empty() => {
                title(model).is_some_and(|title| title.to_lowercase() == name)
            }
            _ => false,
        }
    }

    pub fn any(&self, model: &Model, row: &R, test: &dyn Fn(&str) -> bool) -> bool {
        (self.value)(model, row).any(model, test) || self.more.is_some_and(|more| more(row, test))
    }
}
