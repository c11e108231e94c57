//! The order of rows: the worst status, large numbers and new times first, addresses numerically, missing values last.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::net::IpAddr;

use shared_go::duration;

use crate::field::Row;
use crate::value::{Now, Value};

/// Place of a value in the sort order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SortKey<'a> {
    Number(u64),
    Address(IpAddr, u64),
    Text(Cow<'a, str>),
    /// A missing value, which comes last in both sort directions.
    Last,
}

impl SortKey<'_> {
    pub fn compare(&self, other: &Self, is_reversed: bool) -> Ordering {
        match (self == &Self::Last, other == &Self::Last) {
            (false, false) if is_reversed => other.cmp(self),
            (false, false) => self.cmp(other),
            (one, other) => one.cmp(&other),
        }
    }
}

impl<'a> From<Value<'a>> for SortKey<'a> {
    fn from(value: Value<'a>) -> Self {
        let large_first = |n: u64| Self::Number(u64::MAX - n);
        match value {
            Value::Name(text) | Value::Text(text) => Self::Text(text),
            Value::Names(_) | Value::Pairs(_) => {
                Some(value.text(Now::default())).filter(|text| !text.is_empty()).map_or(Self::Last, Self::Text)
            }
            Value::Status(_, rank) => Self::Number(rank.into()),
            Value::Count(n) | Value::Bytes(n) | Value::Millis(n) | Value::Micros(n) | Value::Bar(n, _) => {
                large_first(n)
            }
            Value::Span(text) => duration::parse(text).map_or(Self::Last, |it| large_first(shared_time::millis(it))),
            Value::Age(at) | Value::AgeOver(at) | Value::Clock(at) | Value::DateTime(at) => {
                large_first(u64::try_from(at.micros()).unwrap_or(0))
            }
            Value::Address(host, port) => host.parse().map_or(Self::Text(host.into()), |ip| Self::Address(ip, port)),
            Value::Unknown | Value::Inapplicable | Value::Empty | Value::History(_) => Self::Last,
        }
    }
}

/// Sorts items by a field of their rows. `order` is the field's name, with a `-` in front to reverse it; any other text
/// gives the list's own order. Equal rows keep their order in both directions.
pub fn sort<'a, T, R: Row<'a>>(items: Vec<T>, order: &str, row: impl Fn(&T) -> R) -> Vec<T> {
    let find = |name: &str| R::FIELDS.iter().find(|it| it.field.names.contains(&name));
    let Some(by) = find(order.trim_start_matches('-')).or_else(|| find(R::ORDER)) else { return items };
    let positions = sorted_positions(items.iter().map(|item| by.of(&row(item)).into()).collect(), order);
    let mut items: Vec<Option<T>> = items.into_iter().map(Some).collect();
    positions.into_iter().filter_map(|at| items[at].take()).collect()
}

/// Has no type parameter, so that all lists share the code that sorts.
fn sorted_positions(keys: Vec<SortKey<'_>>, order: &str) -> Vec<usize> {
    let is_reversed = order.starts_with('-');
    let mut positions: Vec<usize> = (0..keys.len()).collect();
    positions.sort_by(|one, other| keys[*one].compare(&keys[*other], is_reversed));
    positions
}
