//! Filter, sort order, chosen columns and selection of a table. Stores row indexes, not rows, so it survives new data.

use std::collections::BTreeSet;

use shared_time::WallTime;

use super::filter::Filter;
use super::list::ListState;
use crate::messages::Motion;

/// Settings that the user chose for a table. Columns are named by their index.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableSettings {
    pub filter: Filter,
    /// The column to sort by, or `None` for the list's own order.
    pub sort: Option<usize>,
    pub reversed: bool,
    /// Columns that the user hid, and optional ones that the user chose.
    pub toggled: BTreeSet<usize>,
    /// Whether long texts are wrapped over several lines.
    pub wraps: bool,
    pub grouping: Option<Grouping>,
}

/// The division of a list into groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouping {
    /// The name of a field, as a filter takes it.
    pub field: String,
    /// Set while one group is open: the text of the filter before it got the term of that group.
    pub outer_filter: Option<String>,
}

impl Grouping {
    pub fn by(field: &str) -> Self {
        Self { field: field.to_owned(), outer_filter: None }
    }
}

impl TableSettings {
    /// The field whose groups stand in place of the rows. `None` also while one group is open.
    pub fn grouped_by(&self) -> Option<&str> {
        self.grouping.as_ref().filter(|it| it.outer_filter.is_none()).map(|it| it.field.as_str())
    }

    /// Whether the user asks about the rows, so that those which are folded or hidden by default count too.
    pub fn is_queried(&self) -> bool {
        self.filter.is_active() || self.grouping.is_some()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct TableState<K> {
    pub settings: TableSettings,
    pub list: ListState<K>,
    /// The rows that the user has chosen for the next action.
    pub marked: Vec<K>,
    /// Indexes of the visible rows, in sort order.
    order: Vec<usize>,
    is_outdated: bool,
    /// The settings with which `order` was computed.
    arranged_by: Option<TableSettings>,
    /// The second in which a filter that depends on the time was last applied.
    filtered_in_s: i64,
}

impl<K> Default for TableState<K> {
    fn default() -> Self {
        Self {
            settings: TableSettings::default(),
            list: ListState::default(),
            marked: Vec::new(),
            order: Vec::new(),
            is_outdated: true,
            arranged_by: None,
            filtered_in_s: 0,
        }
    }
}

impl<K: Clone> TableState<K> {
    pub fn len(&self) -> usize {
        self.order.len()
    }

    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    /// Row index at a position on screen.
    pub fn row(&self, at: usize) -> Option<usize> {
        self.order.get(at).copied()
    }

    pub fn selected(&self) -> Option<usize> {
        self.row(self.list.selected_index()?)
    }

    /// Marks filter and sort order as outdated, after the rows changed.
    pub fn invalidate(&mut self) {
        self.is_outdated = true;
    }

    /// Marks the rows as outdated once a second, for a filter that depends on the time.
    pub fn expire(&mut self, now: WallTime) {
        let second = now.micros() / 1_000_000;
        self.is_outdated |= self.filtered_in_s != second;
        self.filtered_in_s = second;
    }

    /// Whether positions may point at other rows than at the last refresh.
    pub fn has_new_rows(&self) -> bool {
        self.is_outdated
    }

    pub fn is_outdated(&self) -> bool {
        self.is_outdated || self.arranged_by.as_ref() != Some(&self.settings)
    }

    /// Takes out the indexes of the visible rows if the filter has only become narrower and the sort order is the same.
    /// Only these rows need to be tested again, so a filter gets cheaper as the user types.
    pub fn take_narrowed(&mut self) -> Option<Vec<usize>> {
        if self.is_outdated {
            return None;
        }
        let before = self.arranged_by.as_ref()?;
        let is_narrower = self.settings.filter.narrows(&before.filter)
            && self.settings.grouping == before.grouping
            && (self.settings.sort, self.settings.reversed) == (before.sort, before.reversed);
        is_narrower.then(|| std::mem::take(&mut self.order))
    }

    /// Takes over settings and selection from the table of another moment.
    pub fn copy_view(&mut self, other: &Self) {
        self.settings = other.settings.clone();
        self.list = other.list.clone();
        self.invalidate();
    }

    /// Sets the indexes of the visible rows.
    pub fn set_order(&mut self, order: Vec<usize>) {
        (self.order, self.is_outdated) = (order, false);
        self.arranged_by = Some(self.settings.clone());
    }

    /// Adapts the selection to the current rows. `is` compares a row with a key, `key` returns the key of a row.
    pub fn reconcile(&mut self, page: usize, is: impl Fn(usize, &K) -> bool, key: impl Fn(usize) -> Option<K>) {
        let Self { order, list, .. } = self;
        list.reconcile(
            order.len(),
            page,
            |wanted| order.iter().position(|row| is(*row, wanted)),
            |at| order.get(at).and_then(|row| key(*row)),
        );
    }

    /// Selects the row at a position on screen.
    pub fn select(&mut self, at: usize, key: Option<K>) {
        (self.list.at, self.list.selected, self.list.is_lost) = (at, key, false);
    }

    pub fn go(&mut self, motion: Motion, key: impl Fn(usize) -> Option<K>) {
        let Self { order, list, .. } = self;
        list.go(motion, order.len(), |at| order.get(at).and_then(|row| key(*row)));
    }
}
