//! Applies a list's filter to its rows. A list has the fields of its columns, and those of its shared definition.

use shared_lists::field::{Field, Kind};
use shared_lists::filter;
use shared_lists::value::Value;

use super::column::Column;
use super::lists::Rows;
use crate::model::Model;
use crate::table::filter::{Fields, Filter};
use crate::table::search_texts::SearchTexts;

/// The definition of a list in [`shared_lists::rows`]. A filter has all its fields, also those without a column.
pub struct Definition<R> {
    pub fields: fn() -> Vec<Field>,
    /// The value of the field with an index.
    pub value: for<'a> fn(&'a Model, &'a R, usize) -> Value<'a>,
    /// The fields whose values this list does not know.
    pub lacks: &'static [Field],
}

/// Where the values of a field come from.
#[derive(Clone, Copy)]
enum Source {
    Column(usize),
    MoreOfColumn(usize),
    Definition(usize),
}

/// The sources of a list's fields. The columns come first, so that a column and its field have the same index.
pub(super) struct RowFilter<'a, R: Rows> {
    model: &'a Model,
    filter: &'a Filter,
    sources: Vec<Source>,
    columns: &'static [Column<R::Row>],
}

impl<'a, R: Rows> RowFilter<'a, R> {
    pub(super) fn new(model: &'a Model, filter: &'a Filter) -> Self {
        let sources = sources::<R>().into_iter().map(|(source, _)| source).collect();
        Self { model, filter, sources, columns: R::COLUMNS }
    }

    /// Whether the row with this index in the data matches.
    pub(super) fn matches(&self, at: usize) -> bool {
        let Some(row) = R::row(self.model, at) else { return false };
        R::is_selected(self.model, row).unwrap_or_else(|| {
            let cached = R::search_text(self.model, at);
            self.filter.matches_cached(self.model.reader_now(), &|field| self.value(row, field), cached)
        })
    }

    pub(super) fn value(&self, row: &'a R::Row, field: usize) -> Value<'a> {
        match self.sources[field] {
            Source::Column(at) => (self.columns[at].value)(self.model, row),
            Source::MoreOfColumn(at) => self.columns[at].more.map_or(Value::Empty, |more| more(row)),
            Source::Definition(at) => R::DEFINITION.map_or(Value::Empty, |it| (it.value)(self.model, row, at)),
        }
    }
}

/// The fields of a list as it is shown now: a word without a field searches the columns that the user has chosen.
pub(super) fn fields<R: Rows>(model: &Model) -> Fields {
    let toggled = &R::table(model).settings.toggled;
    let as_shown = |(source, field): (Source, Field)| match source {
        Source::Column(at) | Source::MoreOfColumn(at) if R::COLUMNS[at].heading.optional => {
            let heading = &R::COLUMNS[at].heading;
            let is_chosen = toggled.contains(&at) || heading.is_searched_while_hidden;
            let is_searched =
                if heading.is_shared { field.is_searched || is_chosen } else { field.is_searched && is_chosen };
            Field { is_searched, ..field }
        }
        _ => field,
    };
    let title = |(at, column): (usize, &Column<R::Row>)| {
        let title = column.title.map_or(Some(column.heading.title.into()), |title| title(model))?;
        (!column.heading.field.names.is_empty()).then(|| (title.to_lowercase().replace(' ', "_"), at))
    };
    let titles = R::COLUMNS.iter().enumerate().filter_map(title).collect();
    Fields { all: sources::<R>().into_iter().map(as_shown).collect(), titles }
}

/// Whether the rows that a filter admits change as time passes, as with `since<5m`.
pub(super) fn depends_on_time(filter: &Filter) -> bool {
    filter.fields().iter().enumerate().any(|(at, field)| field.kind == Kind::Duration && filter.names(at))
}

/// Collects what [`Rows::search_text`] returns.
pub(crate) fn search_texts<R: Rows>(model: &Model) -> SearchTexts {
    let fields = fields::<R>(model).all;
    let rows = RowFilter::<R>::new(model, &R::table(model).settings.filter);
    let mut texts = SearchTexts::default();
    for row in (0..R::count(model)).filter_map(|at| R::row(model, at)) {
        texts.add_row(|text| filter::search_text(&fields, &|field| rows.value(row, field), text));
    }
    texts
}

fn sources<R: Rows>() -> Vec<(Source, Field)> {
    let columns = || R::COLUMNS.iter().enumerate();
    let mut sources: Vec<_> = columns().map(|(at, column)| (Source::Column(at), column.heading.field)).collect();
    let with_more = columns().filter(|(_, column)| column.more.is_some());
    sources.extend(with_more.map(|(at, column)| (Source::MoreOfColumn(at), column.heading.field)));
    let Some(definition) = R::DEFINITION else { return sources };
    let mut defined: Vec<_> = (definition.fields)().into_iter().enumerate().collect();
    let shared = R::COLUMNS.iter().filter(|column| column.heading.is_shared).map(|column| &column.heading.field);
    // Only the first of equal fields has a column; the others are synonyms of its values.
    for taken in shared.chain(definition.lacks) {
        if let Some(at) = defined.iter().position(|(_, field)| field == taken) {
            defined.remove(at);
        }
    }
    sources.extend(defined.into_iter().map(|(at, field)| (Source::Definition(at), field)));
    sources
}
