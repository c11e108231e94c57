//! The record of events, by time and by subject. Each event is one entry, however often it is reported.
//!
//! A copy shares its contents, so the history's copies of the model cost nothing here.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use shared_api::changes::{self, Action, Change};
use shared_time::WallTime;

use super::entry::{Entry, Position, Subject};
use super::kind::Kind;

/// The most entries that are kept. Beyond that, the largest group loses its oldest entry, so that a flood of log lines,
/// keys or locks pushes out nothing else.
pub const ENTRIES_MAX: usize = 50_000;

/// A change of the store, by which a view keeps its rows current.
#[derive(Debug)]
pub(super) enum Update {
    Added(Arc<Entry>),
    Removed(Position),
    /// The entry at this position has got another time, text or flag.
    Replaced(Position, Arc<Entry>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct EventStore {
    entries: OrdMap<Position, Arc<Entry>>,
    by_subject: OrdSet<(Subject, Position)>,
    by_group: [OrdSet<Position>; 4],
    last_added: Option<Arc<Entry>>,
}

impl EventStore {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The number that the next entry gets.
    pub fn next_seq(&self) -> u64 {
        self.last_added.as_ref().map_or(0, |last| last.seq + 1)
    }

    /// The entry that has arrived last, whatever its time.
    pub fn last_added(&self) -> Option<&Entry> {
        self.last_added.as_deref()
    }

    /// All entries, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<Entry>> {
        self.entries.values()
    }

    /// The entries of a range of time, oldest first.
    pub fn during(&self, times: RangeInclusive<WallTime>) -> impl DoubleEndedIterator<Item = &Arc<Entry>> {
        self.entries.range(first_at(*times.start())..=last_at(*times.end())).map(|(_, entry)| entry)
    }

    /// The entries of a subject from a time on, oldest first.
    pub fn about(&self, subject: &Subject, from: WallTime) -> impl Iterator<Item = &Arc<Entry>> + use<'_> {
        let range = (subject.clone(), first_at(from))..=(subject.clone(), last_at(WallTime::from_micros(i64::MAX)));
        self.by_subject.range(range).filter_map(|(_, position)| self.entries.get(position))
    }

    /// Adds an event as it happens. Its source does not report it twice, but another one may have been quicker.
    pub(super) fn push(&mut self, report: Entry) -> Vec<Update> {
        self.add(vec![Entry { is_live: true, ..report }])
    }

    /// Adds the past as one source knows it. No two of these reports are of one event.
    pub(super) fn merge(&mut self, reports: impl IntoIterator<Item = Entry>) -> Vec<Update> {
        self.add(reports.into_iter().map(|report| Entry { is_live: false, ..report }).collect())
    }

    fn add(&mut self, reports: Vec<Entry>) -> Vec<Update> {
        let mut updates = Vec::new();
        for (known, report) in self.pair(&reports).into_iter().zip(reports) {
            match known.and_then(|position| self.entries.get(&position)) {
                Some(known) => updates.extend(self.replace(known.position(), known.joined(report))),
                None => self.add_new(report, &mut updates),
            }
        }
        while self.len() > ENTRIES_MAX
            && let Some(oldest) = self.by_group.iter().max_by_key(|group| group.len()).and_then(OrdSet::get_min)
        {
            updates.extend(self.remove(*oldest));
        }
        updates
    }

    /// Finds for each report the entry of its event. The closest pairs are made first, and no entry is in two pairs.
    fn pair(&self, reports: &[Entry]) -> Vec<Option<Position>> {
        let mut pairs = Vec::new();
        for (number, report) in reports.iter().enumerate() {
            let is_same_feed = |known: &Entry| report.is_live && known.is_live && report.clock == known.clock;
            let candidates = self.near(report).filter(|known| !is_same_feed(known));
            pairs.extend(candidates.filter_map(|known| Some((report.distance(known)?, number, known.position()))));
        }
        pairs.sort_unstable();
        let mut paired = vec![None; reports.len()];
        let mut taken = HashSet::new();
        for (_, number, position) in pairs {
            if paired[number].is_none() && taken.insert(position) {
                paired[number] = Some(position);
            }
        }
        paired
    }

    /// The entries of a report's subject whose times are within the tolerance of its own.
    fn near<'a>(&'a self, report: &'a Entry) -> impl Iterator<Item = &'a Arc<Entry>> {
        let tolerance_us = report.subject.topic.tolerance_us();
        let from = WallTime::from_micros(report.earliest().micros().saturating_sub_unsigned(tolerance_us));
        self.about(&report.subject, from)
            .take_while(move |known| known.earliest().micros_since(report.at) <= tolerance_us)
    }

    fn add_new(&mut self, report: Entry, updates: &mut Vec<Update>) {
        if let Some(change) = report.change.as_deref().filter(|it| it.action == Action::Written && it.lock.is_none()) {
            let is_outdated = |later: &Arc<Entry>| later.change.as_ref().is_some_and(|later| later.covers(change));
            if self.about(&report.subject, report.at).take(1).any(is_outdated) {
                return;
            }
            for position in self.folded_by(&report.subject, change) {
                updates.extend(self.remove(position));
            }
        }
        let entry = self.insert(Entry { seq: self.next_seq(), ..report });
        self.last_added = Some(Arc::clone(&entry));
        updates.push(Update::Added(entry));
    }

    /// The entries that the entry of a busy key stands for. One of them may begin earlier, if it is from a server that
    /// has run for longer.
    fn folded_by(&self, subject: &Subject, change: &Change) -> Vec<Position> {
        let is_folded = |earlier: &Change| earlier.author == change.author && earlier.index < change.index;
        let during = self.about(subject, change.first_time).take_while(|it| change.count > 1 && it.at <= change.time);
        during.filter(|entry| entry.change.as_deref().is_some_and(is_folded)).map(|entry| entry.position()).collect()
    }

    /// Puts an entry in place of the one at a position.
    pub(super) fn replace(&mut self, position: Position, entry: Entry) -> Option<Update> {
        self.entries.get(&position).filter(|known| ***known != entry)?;
        self.remove(position);
        Some(Update::Replaced(position, self.insert(entry)))
    }

    fn insert(&mut self, entry: Entry) -> Arc<Entry> {
        let entry = Arc::new(entry);
        self.by_subject.insert((entry.subject.clone(), entry.position()));
        self.by_group[group(&entry)].insert(entry.position());
        self.entries.insert(entry.position(), Arc::clone(&entry));
        entry
    }

    pub(super) fn remove(&mut self, position: Position) -> Option<Update> {
        let entry = self.entries.remove(&position)?;
        self.by_subject.remove(&(entry.subject.clone(), position));
        self.by_group[group(&entry)].remove(&position);
        Some(Update::Removed(position))
    }
}

fn group(entry: &Entry) -> usize {
    match entry.kind {
        _ if entry.is_line() => 0,
        Kind::Change(changes::Kind::Key) => 1,
        Kind::Session | Kind::Lock => 2,
        _ => 3,
    }
}

fn first_at(at: WallTime) -> Position {
    Position { at, seq: 0 }
}

fn last_at(at: WallTime) -> Position {
    Position { at, seq: u64::MAX }
}
