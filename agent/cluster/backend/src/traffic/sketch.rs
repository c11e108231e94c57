//! PURE: the samples of the last seconds in bounded memory, by Unbiased Space-Saving.
//!
//! In a full list, the two lightest entries become one, whose label is drawn by their weights. A heavy label keeps its
//! entry, and the sum over any set of labels stays unbiased: a caller of a million keys keeps its share.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use shared_time::Moment;

use super::{REQUEST_WEIGHT, Source, Subject};

/// The most entries that a sketch keeps for each period.
pub(super) const ENTRIES_MAX: usize = 256;
/// The number of periods that are kept: the current one, and the complete ones before it.
pub(super) const PERIODS: usize = 3;
const PERIOD_MICROS: u64 = 5_000_000;

/// The caller, operation and subject of counted requests. `grouping` relies on the order of the fields. The type has no
/// `Debug`, which would print the token's secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Label {
    pub(super) source: Source,
    pub(super) operation: Box<str>,
    /// The secret of the token; empty for the anonymous token.
    pub(super) secret: Option<Box<str>>,
    pub(super) subject: Option<Subject>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Amount {
    pub(super) requests: f64,
    pub(super) bytes: f64,
}

#[derive(Clone)]
pub(super) struct Entry {
    pub(super) label: Label,
    pub(super) amount: Amount,
}

#[derive(Default)]
pub(super) struct Sketch([Period; PERIODS]);

#[derive(Default)]
struct Period {
    number: u64,
    entries: Vec<Entry>,
}

impl Amount {
    pub(super) fn of(entries: &[Entry]) -> Self {
        entries.iter().fold(Self::default(), |sum, entry| sum.plus(entry.amount))
    }

    pub(super) fn weight(self) -> f64 {
        self.requests * REQUEST_WEIGHT + self.bytes
    }

    fn plus(self, other: Self) -> Self {
        Self { requests: self.requests + other.requests, bytes: self.bytes + other.bytes }
    }

    fn with_weight(self, weight: f64) -> Self {
        let factor = weight / self.weight();
        Self { requests: self.requests * factor, bytes: self.bytes * factor }
    }
}

impl Sketch {
    /// Adds an entry, and returns whether a label was evicted for it.
    pub(super) fn add(&mut self, entry: Entry, now: Moment, rng: &mut SmallRng) -> bool {
        let number = now.micros() / PERIOD_MICROS;
        let period = &mut self.0[number as usize % PERIODS];
        if period.number != number {
            *period = Period { number, entries: Vec::new() };
        }
        if let Some(known) = period.entries.iter_mut().find(|known| known.label == entry.label) {
            known.amount = known.amount.plus(entry.amount);
            return false;
        }
        let is_full = period.entries.len() == ENTRIES_MAX;
        if is_full {
            period.merge_lightest(rng);
        }
        period.entries.push(entry);
        is_full
    }

    /// Returns the entries of the last [`Self::window`]. A label may have one for each period.
    pub(super) fn entries(&self, now: Moment) -> Vec<Entry> {
        let is_recent = |period: &&Period| period.number + PERIODS as u64 > now.micros() / PERIOD_MICROS;
        self.0.iter().filter(is_recent).flat_map(|period| &period.entries).cloned().collect()
    }

    pub(super) fn window(now: Moment) -> Duration {
        Duration::from_micros((PERIODS as u64 - 1) * PERIOD_MICROS + now.micros() % PERIOD_MICROS)
    }
}

impl Period {
    fn merge_lightest(&mut self, rng: &mut SmallRng) {
        let first = self.take_lightest();
        let second = self.take_lightest();
        let weight = first.amount.weight() + second.amount.weight();
        let Entry { label, amount } = if rng.random::<f64>() * weight < first.amount.weight() { first } else { second };
        self.entries.push(Entry { label, amount: amount.with_weight(weight) });
    }

    fn take_lightest(&mut self) -> Entry {
        let weights = self.entries.iter().map(|entry| entry.amount.weight()).enumerate();
        let (at, _) = weights.min_by(|a, b| a.1.total_cmp(&b.1)).expect("a full list has two entries");
        self.entries.swap_remove(at)
    }
}
