//! Column descriptions. Each list has one table of them, which drives drawing, sorting, filter fields, column choice
//! and export.
//!
//! To add a column, add a row to the table of its list.

use std::borrow::Cow;

use shared_cluster::mark::Mark;
use shared_lists::field::{Field, Kind};
use shared_lists::order::SortKey;
use shared_lists::value::Value;

use crate::model::Model;
use crate::model::pane_layout::Layout;

/// A column for a field of [`shared_lists::rows`]. `$row` makes the shared row from the model and the list's own row.
macro_rules! shared_column {
    ($title:expr, $field:expr, $width:expr, $row:expr) => {
        $crate::model::kind::column::Column::shared($title, $field.field, $width, |model, row| {
            $field.of(&$row(model, row))
        })
    };
}
pub(crate) use shared_column;

/// The text of a value on screen. Narrow terminals show no milliseconds.
pub fn cell_text<'a>(model: &Model, value: &Value<'a>) -> Cow<'a, str> {
    let text = value.text(model.reader_now());
    match text.split_once('.') {
        Some((seconds, _)) if value.kind() == Some(Kind::Time) && model.layout() != Layout::Wide => {
            seconds.to_owned().into()
        }
        _ => text,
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
    /// The column in filters. Its first name is also that in the sort order, the column menu and exports. A column
    /// without names is a decoration.
    pub field: Field,
    /// Whether the field is one of [`shared_lists::rows`].
    pub is_shared: bool,
    /// Whether a word without a field name searches an optional column that the user has not chosen.
    pub is_searched_while_hidden: bool,
    /// Least and greatest width. Between them, the visible rows decide.
    pub width: (u16, u16),
    /// Whether the column takes the remaining width. At most one column of a list should.
    pub grows: bool,
    pub right: bool,
    /// Columns with a high rank are dropped first in narrow terminals, those with rank 0 never.
    pub rank: u8,
    pub emphasis: Emphasis,
    /// Whether the column drops the ports of its addresses before whole columns are dropped.
    pub sheds_ports: bool,
    /// Whether the column shrinks to its least width before whole columns are dropped.
    pub shrinks: bool,
    /// Whether long values are cut without an ellipsis, because their beginning identifies them.
    pub cut: bool,
    /// Whether the values are durations, which are exported in milliseconds.
    pub is_duration: bool,
    /// Whether several values are exported as one text, and not as a list.
    pub is_joined: bool,
    /// Whether the column is displayed only if the user has chosen it.
    pub optional: bool,
    /// A glyph as the title.
    pub glyph: Option<Mark>,
}

/// Computes a column's title from the data. `None` hides the column.
type Title = fn(&Model) -> Option<Cow<'_, str>>;
/// Further texts of a row, in which a filter finds the column.
type MoreTexts<R> = for<'a> fn(&'a R) -> Value<'a>;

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
    /// A column of texts. [`Self::number`], [`Self::age`], [`Self::duration`] and [`Self::time`] give it another type.
    pub const fn new(
        title: &'static str,
        names: &'static [&'static str],
        width: (u16, u16),
        value: for<'a> fn(&'a Model, &'a R) -> Value<'a>,
    ) -> Self {
        let heading = Heading {
            title,
            field: Field::text(names),
            is_shared: false,
            is_searched_while_hidden: false,
            width,
            grows: false,
            right: false,
            rank: 0,
            emphasis: Emphasis::Normal,
            sheds_ports: false,
            shrinks: false,
            cut: false,
            is_duration: false,
            is_joined: false,
            optional: false,
            glyph: None,
        };
        Self { heading, value, mark: None, order: None, ranked: None, title: None, more: None }
    }

    /// See [`shared_column`].
    pub(crate) const fn shared(
        title: &'static str,
        field: Field,
        width: (u16, u16),
        value: for<'a> fn(&'a Model, &'a R) -> Value<'a>,
    ) -> Self {
        let mut column = Self::new(title, field.names, width, value);
        column.heading.field = field;
        column.heading.is_shared = true;
        column
    }

    pub const fn number(mut self) -> Self {
        self.heading.field.kind = Kind::Number;
        self.right()
    }

    pub const fn age(mut self) -> Self {
        self.heading.field.kind = Kind::Duration;
        self.right()
    }

    pub const fn time(mut self) -> Self {
        self.heading.field.kind = Kind::Time;
        self
    }

    pub const fn joined(mut self) -> Self {
        self.heading.is_joined = true;
        self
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

    /// Keeps words without a field name from searching the column.
    pub const fn unsearched(mut self) -> Self {
        self.heading.field.is_searched = false;
        self
    }

    /// For an optional column that the list's verb prints, so that a word gives the same rows there and on the screen.
    pub const fn searched_while_hidden(mut self) -> Self {
        self.heading.is_searched_while_hidden = true;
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
        self.age()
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
            None => (self.value)(model, row).into(),
        }
    }
}
