//! The lists of all panes behind one interface: rows, columns, filter, sort order and selection.
//!
//! A list implements [`Rows`]; [`List`] follows from it. `panes::list` draws any of them.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::HashSet;
use std::hash::Hash;
use std::ops::Range;

use serde::Serialize;
use serde::de::DeserializeOwned;
use shared_cluster::mark::Mark;
use shared_lists::field::Field;
use shared_lists::order::SortKey;
use shared_lists::value::Value;
use shared_time::WallTime;

use super::ObjectKind;
use super::column::{Column, Heading};
use super::row_filter::{self, Definition, RowFilter};
use crate::messages::Motion;
use crate::messages::object::RowId;
use crate::model::Model;
use crate::table::filter::Fields;
use crate::table::list::{ListState, SelectionMode};
use crate::table::table_state::{TableSettings, TableState};

/// Shows exactly these columns of a list. Fails with the first name that belongs to no column.
pub fn choose_columns<'n>(model: &mut Model, kind: &'static ObjectKind, names: &'n [String]) -> Result<(), &'n str> {
    let Some(list) = kind.list else { return Ok(()) };
    let headings = list.headings();
    if let Some(name) = names.iter().find(|name| !headings.iter().any(|it| it.field.names.contains(&name.as_str()))) {
        return Err(name);
    }
    let is_chosen = |heading: &Heading| names.iter().any(|name| heading.field.names.contains(&name.as_str()));
    let toggled = headings.iter().enumerate().filter(|(_, heading)| is_chosen(heading) == heading.optional);
    list.change(model).toggled = toggled.map(|(at, _)| at).collect();
    Ok(())
}

/// Shows a column that is hidden by default. A list without such a column stays as it is.
pub fn reveal_column(model: &mut Model, kind: &'static ObjectKind, name: &str) {
    let Some(list) = kind.list else { return };
    let is_hidden = |heading: &&Heading| heading.optional && heading.field.names.contains(&name);
    if let Some(at) = list.headings().iter().position(is_hidden) {
        list.change(model).toggled.insert(at);
    }
}

/// Reads the row at a position, and of it the field with an index among [`List::fields`].
pub type FieldValues<'a> = Box<dyn Fn(usize, usize) -> Value<'a> + 'a>;

/// A list with rows of any type. Rows are addressed by their position on screen, columns by their index.
pub trait List: Sync {
    fn settings<'a>(&self, model: &'a Model) -> &'a TableSettings;
    /// Gives mutable access to the list's settings. The rows are arranged again at the next refresh.
    fn change<'a>(&self, model: &'a mut Model) -> &'a mut TableSettings;
    /// Number of rows that the filter admits.
    fn len(&self, model: &Model) -> usize;
    /// Number of rows without the filter.
    fn total(&self, model: &Model) -> usize;
    /// Position of the first visible row, and of the selected one.
    fn position(&self, model: &Model) -> (usize, Option<usize>);
    fn headings(&self) -> Vec<&'static Heading>;
    /// Title of a column, or `None` if it has no data now.
    fn title<'a>(&self, model: &'a Model, column: usize) -> Option<Cow<'a, str>>;
    fn value<'a>(&self, model: &'a Model, at: usize, column: usize) -> Value<'a>;
    fn cell_mark(&self, model: &Model, at: usize, column: usize) -> Option<Mark>;
    fn row_mark(&self, model: &Model, at: usize) -> Option<Mark>;
    /// Columns with a high rank are dropped first in narrow terminals.
    fn rank(&self, model: &Model, column: usize) -> u8;
    /// The column that sorts the list until the user chooses one. `None` keeps the order of the data.
    fn own_sort(&self) -> Option<usize>;
    /// Arranges the rows if they are outdated, and adapts the selection. `page` rows are visible.
    fn refresh(&self, model: &mut Model, page: usize, mode: SelectionMode);
    /// Keeps the row that was drawn under the cursor selected, although new data may have moved it since the last
    /// frame. If that row is gone, no row is selected until the next frame.
    fn keep_selection(&self, _: &mut Model) {}
    fn go(&self, model: &mut Model, motion: Motion);
    /// Whether the row at a position matches the filter. Rows that do not are visible during a search.
    fn matches(&self, model: &Model, at: usize) -> bool;
    fn select(&self, model: &mut Model, at: usize);
    /// Marks the rows at these positions, or removes their marks if all have one. False if there are none, or the list
    /// takes no marks.
    fn toggle_marks(&self, _: &mut Model, _positions: &[usize]) -> bool {
        false
    }
    /// The marked rows. A row that the filter hides loses its mark.
    fn marked_ids(&self, _: &Model) -> Vec<RowId> {
        Vec::new()
    }
    /// The positions of the marked rows, in ascending order.
    fn marked_positions(&self, _: &Model) -> Vec<usize> {
        Vec::new()
    }
    /// The identity of the row at a position, in a list that takes marks.
    fn id_at(&self, _: &Model, _at: usize) -> Option<RowId> {
        None
    }
    fn clear_marks(&self, _: &mut Model) {}
    fn selected_id(&self, model: &Model) -> Option<RowId>;
    /// Selects a row at the next refresh, or when the rows arrive.
    fn select_id(&self, model: &mut Model, id: &RowId);
    /// Copies the list's settings and selection from one model to another, such as from the present to the past.
    fn copy_view(&self, to: &mut Model, from: &Model);

    /// Whether the filter line also takes a time to go to.
    fn is_chronological(&self) -> bool {
        false
    }

    /// The time that the filter line names.
    fn sought_time(&self, _: &Model) -> Option<WallTime> {
        None
    }

    /// Sorts by the next column: first the list's own order, then each column with a name.
    fn sort_next(&self, model: &mut Model) {
        let own = self.own_sort();
        let headings = self.headings();
        let is_sortable = |at: &usize| {
            let heading = headings[*at];
            Some(*at) != own && !heading.field.names.is_empty() && self.is_visible(model, *at)
        };
        let next = match self.settings(model).sort {
            None => (0..headings.len()).find(is_sortable),
            Some(at) => (at + 1..headings.len()).find(is_sortable),
        };
        self.change(model).sort = next;
    }

    /// Column that determines the order, if it is not the order of the data.
    fn sort(&self, model: &Model) -> Option<usize> {
        self.settings(model).sort.or(self.own_sort())
    }

    /// Whether a column is chosen and has data. It may still not fit.
    fn is_visible(&self, model: &Model, column: usize) -> bool {
        let is_chosen = self.headings()[column].optional == self.settings(model).toggled.contains(&column);
        is_chosen && self.title(model, column).is_some()
    }

    /// Columns that the user can show or hide.
    fn choices(&self, model: &Model) -> Vec<usize> {
        let headings = self.headings();
        (0..headings.len())
            .filter(|at| !headings[*at].field.names.is_empty() && self.title(model, *at).is_some())
            .collect()
    }

    /// Shows or hides a column. The last visible column cannot be hidden.
    fn toggle(&self, model: &mut Model, column: usize) {
        let is_last = self.choices(model).into_iter().filter(|at| self.is_visible(model, *at)).eq([column]);
        let toggled = &mut self.change(model).toggled;
        if !is_last && !toggled.remove(&column) {
            toggled.insert(column);
        }
    }

    /// Name of a column in sort order, column choice and export.
    fn name(&self, model: &Model, column: usize) -> String {
        let names = self.headings()[column].field.names;
        // Columns whose titles come from the data, such as one for each voter, all have the same first name. Use the
        // title to tell them apart.
        let is_shared = self.headings().iter().filter(|other| other.field.names.first() == names.first()).count() > 1;
        match self.title(model, column) {
            Some(title) if is_shared => title.into_owned(),
            _ => names.first().copied().unwrap_or_default().to_owned(),
        }
    }

    /// Parts of a cell that match the filter.
    fn highlights(&self, model: &Model, column: usize, text: &str) -> Vec<Range<usize>> {
        let filter = &self.settings(model).filter;
        if !filter.is_active() {
            return Vec::new();
        }
        filter.highlights(self.field_of(column), self.headings()[column].field.kind, text)
    }

    /// The index of a column's field among those of the filter.
    fn field_of(&self, column: usize) -> usize {
        column
    }

    /// The fields that a filter of this list knows.
    fn fields(&self, model: &Model) -> Fields;
    fn field_values<'a>(&self, model: &'a Model) -> FieldValues<'a>;

    /// Whether the filter or the grouping names one of these fields.
    fn asks_for(&self, model: &Model, wanted: &[Field]) -> bool {
        let settings = self.settings(model);
        if !settings.is_queried() {
            return false;
        }
        let fields = self.fields(model);
        let by = settings.grouping.as_ref().and_then(|it| fields.selector(&it.field));
        let is_named = |at: usize| settings.filter.names(at) || by.as_ref().is_some_and(|by| by.names(at));
        let is_wanted = |field: &Field| wanted.iter().any(|it| it.names == field.names);
        fields.all.iter().enumerate().any(|(at, field)| is_wanted(field) && is_named(at))
    }
}

/// The rows of one list, with a key that finds each of them again in new data.
pub trait Rows: Sync + 'static {
    type Row: 'static;
    type Key: Clone + Eq + Hash + Serialize + DeserializeOwned + 'static;

    const COLUMNS: &'static [Column<Self::Row>];
    /// The shared definition of the list, if the web UI has it too.
    const DEFINITION: Option<Definition<Self::Row>> = None;
    /// Column that sorts the rows until the user chooses another one. `None` keeps the order of the data.
    const SORT: Option<usize>;
    /// Whether the rows are arranged anew before each frame. This is only for lists that are short.
    const CHANGES_OFTEN: bool = false;

    fn table(model: &Model) -> &TableState<Self::Key>;
    fn table_mut(model: &mut Model) -> &mut TableState<Self::Key>;
    fn count(model: &Model) -> usize;
    fn row(model: &Model, at: usize) -> Option<&Self::Row>;
    fn key(row: &Self::Row) -> Self::Key;

    fn mark(_: &Model, _: &Self::Row) -> Option<Mark> {
        None
    }

    fn is(row: &Self::Row, key: &Self::Key) -> bool {
        Self::key(row) == *key
    }

    /// Order of rows with equal values, in both sort directions.
    fn tie(_: &Self::Row, _: &Self::Row) -> Ordering {
        Ordering::Equal
    }

    /// Whether the row belongs to the displayed part of the data.
    fn is_included(_: &Model, _: &Self::Row) -> bool {
        true
    }

    /// Updates the derived data that the columns read. It is called before outdated rows are filtered and sorted.
    fn prepare(_: &mut Model) {}

    /// Whether the filter admits the row, if [`Self::prepare`] has decided that.
    fn is_selected(_: &Model, _: &Self::Row) -> Option<bool> {
        None
    }

    /// The cached text of a row in which the filter searches for words that name no field. `None` if the list has no
    /// such cache.
    fn search_text(_: &Model, _at: usize) -> Option<&str> {
        None
    }
}

/// The row at a position on screen.
pub fn row_at<R: Rows>(model: &Model, at: usize) -> Option<&R::Row> {
    R::row(model, R::table(model).row(at)?)
}

pub fn selected<R: Rows>(model: &Model) -> Option<&R::Row> {
    R::row(model, R::table(model).selected()?)
}

impl<R: Rows> List for R {
    fn settings<'a>(&self, model: &'a Model) -> &'a TableSettings {
        &R::table(model).settings
    }

    fn change<'a>(&self, model: &'a mut Model) -> &'a mut TableSettings {
        &mut R::table_mut(model).settings
    }

    fn len(&self, model: &Model) -> usize {
        R::table(model).len()
    }

    fn total(&self, model: &Model) -> usize {
        R::count(model)
    }

    fn position(&self, model: &Model) -> (usize, Option<usize>) {
        let list = &R::table(model).list;
        (list.top, list.selected_index())
    }

    fn headings(&self) -> Vec<&'static Heading> {
        R::COLUMNS.iter().map(|column| &column.heading).collect()
    }

    fn title<'a>(&self, model: &'a Model, column: usize) -> Option<Cow<'a, str>> {
        let column = &R::COLUMNS[column];
        column.title.map_or(Some(column.heading.title.into()), |title| title(model))
    }

    fn value<'a>(&self, model: &'a Model, at: usize, column: usize) -> Value<'a> {
        row_at::<R>(model, at).map_or(Value::Empty, |row| (R::COLUMNS[column].value)(model, row))
    }

    fn cell_mark(&self, model: &Model, at: usize, column: usize) -> Option<Mark> {
        R::COLUMNS[column].mark?(model, row_at::<R>(model, at)?)
    }

    fn row_mark(&self, model: &Model, at: usize) -> Option<Mark> {
        R::mark(model, row_at::<R>(model, at)?)
    }

    fn rank(&self, model: &Model, column: usize) -> u8 {
        let column = &R::COLUMNS[column];
        column.ranked.map_or(column.heading.rank, |rank| rank(model))
    }

    fn own_sort(&self) -> Option<usize> {
        R::SORT
    }

    fn refresh(&self, model: &mut Model, page: usize, mode: SelectionMode) {
        if R::CHANGES_OFTEN {
            R::table_mut(model).invalidate();
        }
        if !R::table(model).settings.filter.text.is_empty() {
            let fields = self.fields(model);
            let now = model.cluster.now;
            let table = R::table_mut(model);
            table.settings.filter.set_fields(fields);
            if row_filter::depends_on_time(&table.settings.filter) {
                table.expire(now);
            }
        }
        if R::table(model).is_outdated() {
            R::prepare(model);
        }
        // The table is taken out of the model, since the columns read the model while the table changes.
        let mut table = std::mem::take(R::table_mut(model));
        table.list.mode = mode;
        if table.is_outdated() {
            let order = match table.take_narrowed() {
                Some(rows) => filter::<R>(model, &table.settings, rows),
                None => order::<R>(model, &table.settings),
            };
            if !table.marked.is_empty() {
                let listed: HashSet<R::Key> = order.iter().filter_map(|at| R::row(model, *at)).map(R::key).collect();
                table.marked.retain(|key| listed.contains(key));
            }
            table.set_order(order);
        }
        let row = |at: usize| R::row(model, at);
        table.reconcile(page, |at, key| row(at).is_some_and(|row| R::is(row, key)), |at| row(at).map(R::key));
        *R::table_mut(model) = table;
    }

    fn keep_selection(&self, model: &mut Model) {
        let table = R::table_mut(model);
        // Clear the record of the drawn row, so that only the first key after a frame uses it. By the time of a second
        // key, the first may have opened another folder.
        let drawn = table.list.drawn.take();
        if !table.has_new_rows() && !R::CHANGES_OFTEN {
            return;
        }
        let ListState { page, mode, .. } = table.list;
        let follows_top = table.list.selected.is_none();
        if follows_top {
            table.list.selected = drawn;
        }
        self.refresh(model, page, SelectionMode::Held);
        let list = &mut R::table_mut(model).list;
        list.mode = mode;
        list.drawn = None;
        if follows_top && list.selected_index() == Some(0) {
            list.selected = None;
        }
    }

    fn go(&self, model: &mut Model, motion: Motion) {
        let mut table = std::mem::take(R::table_mut(model));
        table.go(motion, |at| R::row(model, at).map(R::key));
        *R::table_mut(model) = table;
    }

    fn matches(&self, model: &Model, at: usize) -> bool {
        let table = R::table(model);
        table.row(at).is_some_and(|at| RowFilter::<R>::new(model, &table.settings.filter).matches(at))
    }

    fn fields(&self, model: &Model) -> Fields {
        row_filter::fields::<R>(model)
    }

    fn field_values<'a>(&self, model: &'a Model) -> FieldValues<'a> {
        let fields = RowFilter::<R>::new(model, &R::table(model).settings.filter);
        Box::new(move |at, field| row_at::<R>(model, at).map_or(Value::Empty, |row| fields.value(row, field)))
    }

    fn select(&self, model: &mut Model, at: usize) {
        let key = row_at::<R>(model, at).map(R::key);
        R::table_mut(model).select(at, key);
    }

    fn toggle_marks(&self, model: &mut Model, positions: &[usize]) -> bool {
        let keys: Vec<R::Key> = positions.iter().filter_map(|at| row_at::<R>(model, *at)).map(R::key).collect();
        let marked = &mut R::table_mut(model).marked;
        let known: HashSet<&R::Key> = marked.iter().collect();
        let new: Vec<R::Key> = keys.iter().filter(|key| !known.contains(key)).cloned().collect();
        if new.is_empty() {
            let unmarked: HashSet<&R::Key> = keys.iter().collect();
            marked.retain(|key| !unmarked.contains(key));
        }
        marked.extend(new);
        !keys.is_empty()
    }

    fn marked_ids(&self, model: &Model) -> Vec<RowId> {
        R::table(model).marked.iter().map(RowId::new).collect()
    }

    fn marked_positions(&self, model: &Model) -> Vec<usize> {
        let marked: HashSet<&R::Key> = R::table(model).marked.iter().collect();
        if marked.is_empty() {
            return Vec::new();
        }
        let is_marked = |at: &usize| row_at::<R>(model, *at).is_some_and(|row| marked.contains(&R::key(row)));
        (0..self.len(model)).filter(is_marked).collect()
    }

    fn id_at(&self, model: &Model, at: usize) -> Option<RowId> {
        row_at::<R>(model, at).map(R::key).map(RowId::new)
    }

    fn clear_marks(&self, model: &mut Model) {
        R::table_mut(model).marked.clear();
    }

    fn selected_id(&self, model: &Model) -> Option<RowId> {
        selected::<R>(model).map(R::key).map(RowId::new)
    }

    fn select_id(&self, model: &mut Model, id: &RowId) {
        let key = id.key();
        let mut rows = (0..self.len(model)).filter_map(|at| row_at::<R>(model, at));
        let has_row = key.as_ref().is_some_and(|key| rows.any(|row| R::is(row, key)));
        if !has_row {
            // The row is not listed, but it may be folded into another one. Arrange the rows again, because a folded
            // row is listed while it is selected.
            R::table_mut(model).invalidate();
        }
        R::table_mut(model).list.selected = key;
    }

    fn copy_view(&self, to: &mut Model, from: &Model) {
        R::table_mut(to).copy_view(R::table(from));
    }
}

/// The indexes whose rows the filter admits.
fn filter<R: Rows>(model: &Model, settings: &TableSettings, mut rows: Vec<usize>) -> Vec<usize> {
    let filter = RowFilter::<R>::new(model, &settings.filter);
    let keeps_all = settings.filter.keeps_rows || !settings.filter.is_active();
    let admits = |at: usize| keeps_all || filter.matches(at);
    rows.retain(|at| admits(*at) && R::row(model, *at).is_some_and(|row| R::is_included(model, row)));
    rows
}

/// Indexes of the rows that the filter admits, sorted.
fn order<R: Rows>(model: &Model, settings: &TableSettings) -> Vec<usize> {
    let mut order = filter::<R>(model, settings, (0..R::count(model)).collect());
    let Some(column) = settings.sort.or(R::SORT).and_then(|column| R::COLUMNS.get(column)) else {
        if settings.reversed {
            order.reverse();
        }
        return order;
    };
    let rows: Vec<(usize, &R::Row)> = order.iter().filter_map(|at| Some((*at, R::row(model, *at)?))).collect();
    let mut keyed: Vec<_> = rows.iter().map(|(_, row)| column.sort_key(model, row)).zip(0..).collect();
    sort(&mut keyed, settings.reversed, &|one, other| R::tie(rows[one].1, rows[other].1));
    keyed.into_iter().map(|(_, position)| rows[position].0).collect()
}

/// Sorts positions by their keys, then by `tie`. Has no type parameter, so that all lists share its code.
fn sort(keyed: &mut [(SortKey<'_>, usize)], is_reversed: bool, tie: &dyn Fn(usize, usize) -> Ordering) {
    // If the rows are already in the order of `tie`, comparing the keys is enough, because a stable sort keeps the
    // order of equal keys.
    if keyed.is_sorted_by(|(_, one), (_, other)| tie(*one, *other).is_le()) {
        keyed.sort_by(|(a, _), (b, _)| a.compare(b, is_reversed));
    } else {
        keyed.sort_by(|(a, one), (b, other)| a.compare(b, is_reversed).then_with(|| tie(*one, *other)));
    }
}
