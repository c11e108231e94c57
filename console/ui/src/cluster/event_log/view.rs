//! The rows that a screen makes of a store of events: filtered, with equal log lines folded, and following the newest
//! entry or frozen.

use std::collections::VecDeque;
use std::sync::Arc;

use shared_events::Level;
use shared_lists::field::Row;
use shared_lists::value::Now;
use shared_time::WallTime;

use super::entry::{Entry, Position};
use super::fields::EntryRow;
use super::kind::Kinds;
use super::store::{EventStore, Update};
use crate::messages::Motion;
use crate::table::list::ListState;
use crate::table::table_state::TableSettings;

/// A log line is folded with an equal one among this many rows before it.
const FOLDED_WITHIN: usize = 12;
/// With more changes than this at once, building all rows anew is quicker than moving them for each.
const UPDATES_MAX: usize = 256;

/// The rows of a view. They are derived from the store, so a copy of the model can do without them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Rows {
    by_time: VecDeque<Arc<Entry>>,
    /// The rows while they are sorted by a column. The view is frozen then.
    sorted: Option<Vec<Arc<Entry>>>,
    is_current: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct EventView {
    pub(crate) rows: Rows,
    /// Whether the filter or the order has changed since the rows were last arranged.
    is_outdated: bool,
    pub level: Level,
    pub kinds: Kinds,
    /// Whether routine entries are always shown, as a verb prints them.
    pub has_routine: bool,
    pub settings: TableSettings,
    /// Offset of the displayed times from UTC.
    pub utc_offset_s: i32,
    pub list: ListState<Position>,
    /// The number of the store's next entry.
    next_seq: u64,
    /// The entries with lower numbers are dismissed, and have no rows.
    first_seq: u64,
    /// The value of `next_seq` when the view was frozen. The rows of earlier entries stay in place.
    frozen_at: Option<u64>,
    /// The number of rows that were added since then.
    newer: usize,
}

impl Default for EventView {
    fn default() -> Self {
        Self {
            rows: Rows::default(),
            is_outdated: false,
            level: Level::Info,
            kinds: Kinds::All,
            has_routine: false,
            settings: TableSettings::default(),
            utc_offset_s: 0,
            list: ListState::default(),
            next_seq: 0,
            first_seq: 0,
            frozen_at: None,
            newer: 0,
        }
    }
}

/// Makes the rows of entries that are in order of time.
pub fn folded<'a>(entries: impl Iterator<Item = &'a Arc<Entry>>) -> VecDeque<Arc<Entry>> {
    let mut rows = VecDeque::new();
    for entry in entries {
        let end = rows.len();
        put(&mut rows, end, Arc::clone(entry), 0);
    }
    rows
}

/// Inserts a row, and folds an equal log line before it into it, unless the number of that is below `first_movable`.
/// Nothing else is ever folded. Returns whether the rows have become more.
fn put(rows: &mut VecDeque<Arc<Entry>>, at: usize, entry: Arc<Entry>, first_movable: u64) -> bool {
    let is_equal = |row: &Entry| row.subject == entry.subject && row.level == entry.level && row.text == entry.text;
    let mut before = (at.saturating_sub(FOLDED_WITHIN)..at).rev();
    let equal = before.find(|at| entry.is_line() && rows[*at].seq >= first_movable && is_equal(&rows[*at]));
    match equal.and_then(|at| rows.remove(at)) {
        Some(earlier) => rows.insert(at - 1, Arc::new(Entry { times: earlier.times + 1, ..Entry::clone(&entry) })),
        None => rows.insert(at, entry),
    }
    equal.is_none()
}

impl EventView {
    /// The number of rows.
    pub fn shown(&self) -> usize {
        self.rows.sorted.as_ref().map_or(self.rows.by_time.len(), Vec::len)
    }

    pub fn shown_at(&self, at: usize) -> Option<&Entry> {
        let Rows { by_time, sorted, .. } = &self.rows;
        sorted.as_ref().map_or(by_time.get(at), |sorted| sorted.get(at)).map(Arc::as_ref)
    }

    pub fn selected(&self) -> Option<&Entry> {
        self.shown_at(self.list.selected_index()?)
    }

    pub fn by_time(&self) -> impl DoubleEndedIterator<Item = &Arc<Entry>> {
        self.rows.by_time.iter()
    }

    pub fn is_following(&self) -> bool {
        self.frozen_at.is_none()
    }

    /// The number of rows that were added since the view was frozen.
    pub fn newer(&self) -> usize {
        self.newer
    }

    /// Marks filter and order as outdated, after the settings changed.
    pub fn invalidate(&mut self) {
        self.is_outdated = true;
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Removes all rows for good, so that only later arrivals have rows.
    pub fn dismiss(&mut self) {
        self.first_seq = self.next_seq;
        self.rows.by_time.clear();
    }

    /// Follows the changes of the store.
    pub(super) fn update(&mut self, updates: Vec<Update>, next_seq: u64) {
        self.next_seq = next_seq;
        self.rows.is_current &= updates.len() <= UPDATES_MAX;
        for update in updates {
            match update {
                Update::Replaced(old, entry) => self.replace(old, entry),
                _ if !self.rows.is_current => {}
                Update::Added(entry) => self.insert(entry),
                Update::Removed(position) if self.frozen_at.is_some_and(|frozen| position.seq < frozen) => {}
                Update::Removed(position) => self.remove(position),
            }
        }
    }

    fn replace(&mut self, old: Position, entry: Arc<Entry>) {
        if self.list.selected == Some(old) {
            self.list.selected = Some(entry.position());
        }
        // A line may be part of a folded row.
        self.rows.is_current &= !entry.is_line();
        if self.rows.is_current {
            self.remove(old);
            self.insert(entry);
        }
    }

    fn insert(&mut self, entry: Arc<Entry>) {
        if !self.admits(&entry) {
            return;
        }
        let position = entry.position();
        let rows = &mut self.rows.by_time;
        let is_last = rows.back().is_none_or(|last| last.position() < position);
        let at = if is_last { rows.len() } else { rows.partition_point(|row| row.position() < position) };
        if put(rows, at, entry, self.frozen_at.unwrap_or(0)) {
            self.newer += usize::from(self.is_newer(position));
            self.list.top += usize::from(self.rows.is_current && self.rows.sorted.is_none() && at < self.list.top);
        }
    }

    fn remove(&mut self, position: Position) {
        let Ok(at) = self.rows.by_time.binary_search_by_key(&position, |row| row.position()) else { return };
        self.rows.by_time.remove(at);
        self.newer -= usize::from(self.is_newer(position));
        self.list.top -= usize::from(self.rows.sorted.is_none() && at < self.list.top);
    }

    fn is_newer(&self, position: Position) -> bool {
        self.frozen_at.is_some_and(|frozen| position.seq >= frozen)
    }

    /// Builds all rows with the present level, kinds and filter.
    pub(super) fn build(&mut self, store: &EventStore) {
        self.rows.by_time.clear();
        self.rows.is_current = false;
        self.newer = 0;
        store.iter().for_each(|entry| self.insert(Arc::clone(entry)));
        self.rows.is_current = true;
    }

    pub(super) fn apply_filters(&mut self, store: &EventStore) {
        self.build(store);
        self.is_outdated = false;
    }

    fn admits(&self, entry: &Entry) -> bool {
        let has_kind = match self.kinds {
            Kinds::All => true,
            Kinds::Only(kind) => kind == entry.kind,
            Kinds::Changes => entry.change.is_some(),
        };
        let is_hidden = entry.seq < self.first_seq || (entry.is_routine && !self.shows_routine());
        has_kind && !is_hidden && entry.level >= self.level && (self.settings.filter.keeps_rows || self.is_match(entry))
    }

    fn shows_routine(&self) -> bool {
        self.has_routine || self.level < Level::Info || self.settings.is_queried()
    }

    /// Whether the text filter admits an entry.
    pub fn is_match(&self, entry: &Entry) -> bool {
        // An entry has no age, so only the time zone counts.
        let now = Now { utc_offset_s: self.utc_offset_s, ..Now::default() };
        self.settings.filter.matches(now, &|at| EntryRow(entry).value(at))
    }

    pub(crate) fn show_next_kind(&mut self) {
        self.kinds = self.kinds.next();
        self.rows.is_current = false;
    }

    pub(crate) fn set_level(&mut self, level: Level) {
        self.level = level;
        self.rows.is_current = false;
    }

    /// Shows all kinds again if only changes are shown. Returns whether they were.
    pub(crate) fn leave_changes(&mut self) -> bool {
        let shows_changes = self.kinds == Kinds::Changes;
        if shows_changes {
            self.kinds = Kinds::All;
            self.invalidate();
        }
        shows_changes
    }

    /// Shows the rows in another order. They stand still until the view follows again.
    pub fn show_sorted(&mut self, order: Option<Vec<Arc<Entry>>>) {
        if order.is_some() {
            self.freeze();
        }
        self.rows.sorted = order;
    }

    /// Follows the newest entry, in order of time.
    pub fn follow(&mut self) {
        self.rows.sorted = None;
        self.rows.is_current = false;
        self.settings.sort = None;
        self.settings.reversed = false;
        self.frozen_at = None;
        self.newer = 0;
        self.list.selected = None;
    }

    /// Stops following. A frozen view stays as it is.
    pub fn freeze(&mut self) {
        if self.is_following() {
            self.frozen_at = Some(self.next_seq);
            self.list.selected = self.shown_at(self.list.at).map(Entry::position);
        }
    }

    /// Selects the row with this index.
    pub fn select(&mut self, at: usize) {
        self.freeze();
        self.list.at = at;
        self.list.selected = self.shown_at(at).map(Entry::position);
    }

    /// Selects the first row at or after a time, or the last one.
    pub fn go_to(&mut self, time: WallTime) {
        let rows = &self.rows.by_time;
        self.select(rows.partition_point(|row| row.at < time).min(rows.len().saturating_sub(1)));
    }

    pub fn go(&mut self, motion: Motion) {
        if let Some(sorted) = &self.rows.sorted {
            return self.list.go(motion, sorted.len(), |at| sorted.get(at).map(|row| row.position()));
        }
        self.freeze();
        self.list.go(motion, self.shown(), |_| None);
        self.select(self.list.at);
        let is_downwards = matches!(motion, Motion::Down | Motion::PageDown | Motion::HalfDown);
        if motion == Motion::End || (is_downwards && self.list.at + 1 == self.shown()) {
            self.follow();
        }
    }

    /// Brings rows, selection and scroll position up to date for a pane of `page` rows.
    pub(super) fn refresh(&mut self, store: &EventStore, page: usize) {
        if !self.rows.is_current {
            self.build(store);
        }
        let Self { rows: Rows { by_time, sorted, .. }, list, frozen_at, .. } = self;
        if let Some(sorted) = sorted {
            let find = |position: &Position| sorted.iter().position(|row| row.position() == *position);
            return list.reconcile(sorted.len(), page, find, |at| sorted.get(at).map(|row| row.position()));
        }
        if frozen_at.is_none() {
            list.at = by_time.len().saturating_sub(1);
        }
        let find = |position: &Position| by_time.binary_search_by_key(position, |row| row.position()).ok();
        list.reconcile(by_time.len(), page, find, |at| by_time.get(at).map(|row| row.position()));
    }
}
