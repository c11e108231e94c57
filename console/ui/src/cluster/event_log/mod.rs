//! The event log: a store of events, and the view that a screen has of it.

pub(crate) mod change_entry;
pub mod difference;
mod entry;
mod fields;
mod kind;
mod store;
#[cfg(test)]
mod tests;
mod view;

use std::ops::RangeInclusive;

use shared_api::changes::Change;
use shared_events::Level;
use shared_time::WallTime;

pub use self::entry::{Clock, Entry, NewEntry, Position, Subject, Topic};
pub(crate) use self::fields::{EntryRow, kind_word};
pub(crate) use self::kind::object_word;
pub use self::kind::{Kind, Kinds, level_word};
use self::store::Update;
pub use self::store::{ENTRIES_MAX, EventStore};
pub use self::view::{EventView, folded};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct EventLog {
    store: EventStore,
    pub view: EventView,
    /// Events that an agent dropped because this console read too slowly.
    pub missed: u64,
}

impl EventLog {
    pub fn store(&self) -> &EventStore {
        &self.store
    }

    /// All entries, newest first, without filters.
    pub fn newest(&self) -> impl Iterator<Item = &Entry> {
        self.store.iter().rev().map(AsRef::as_ref)
    }

    /// Adds an event as it happens.
    pub fn push(&mut self, report: impl Into<Entry>) {
        let updates = self.store.push(report.into());
        self.notify(updates);
    }

    /// Adds the past as one source knows it. Events that the log has already stay one entry each.
    pub fn add_past(&mut self, reports: impl IntoIterator<Item = Entry>) {
        let updates = self.store.merge(reports);
        self.notify(updates);
    }

    /// Adds the entries of another log, except those below the level `info`.
    pub fn merge(&mut self, other: &Self) {
        self.add_past(other.store.iter().filter(|entry| entry.level >= Level::Info).map(|entry| Entry::clone(entry)));
    }

    pub fn add_changes<'a>(&mut self, changes: impl IntoIterator<Item = &'a Change>) {
        let mut changes: Vec<&Change> = changes.into_iter().collect();
        changes.sort_by_key(|change| change_entry::order(change));
        self.add_past(changes.into_iter().map(change_entry::of));
    }

    /// Replaces the text of the newest entry of a subject.
    pub(crate) fn rewrite(&mut self, subject: &Subject, text: &str) {
        let Some(entry) = self.store.about(subject, WallTime::default()).last() else { return };
        let update = self.store.replace(entry.position(), Entry { text: text.into(), ..Entry::clone(entry) });
        self.notify(Vec::from_iter(update));
    }

    /// Marks the entries of a range of time as routine that another entry turns out to explain.
    pub(crate) fn explain(&mut self, times: RangeInclusive<WallTime>, is_explained: impl Fn(&Entry) -> bool) {
        let explained = self.store.during(times).filter(|entry| !entry.is_routine && is_explained(entry));
        let routine: Vec<Entry> = explained.map(|entry| Entry::clone(entry).routine(true)).collect();
        let updates = routine.into_iter().filter_map(|entry| self.store.replace(entry.position(), entry)).collect();
        self.notify(updates);
    }

    /// Builds the rows after a change of the view's settings.
    pub fn apply_filters(&mut self) {
        self.view.apply_filters(&self.store);
    }

    /// Brings the view up to date for a pane of `page` rows.
    pub fn refresh(&mut self, page: usize) {
        self.view.refresh(&self.store, page);
    }

    fn notify(&mut self, updates: Vec<Update>) {
        self.view.update(updates, self.store.next_seq());
    }
}
