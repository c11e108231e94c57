//! A field is what filters and sort orders know of a column: its names, its type, and how it is read from a row.

use crate::value::Value;

/// The type of a field's values, which decides what `<` and `>` compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Cannot be compared.
    Text,
    Number,
    /// A duration or an age.
    Duration,
    Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// The field's names, in lower case; the first is the usual one. Several fields may have one name: a filter then
    /// tests all of them, and a sort order takes the first. A name such as `meta.` is followed by a key of
    /// [`Value::Pairs`].
    pub names: &'static [&'static str],
    pub kind: Kind,
    /// Whether a word without a field name searches this field. It does not if the field is hidden by default, or
    /// is a plain number that only one front end knows: the word would then give different rows.
    pub is_searched: bool,
}

impl Field {
    pub const fn new(kind: Kind, names: &'static [&'static str]) -> Self {
        Self { names, kind, is_searched: true }
    }

    pub const fn text(names: &'static [&'static str]) -> Self {
        Self::new(Kind::Text, names)
    }

    pub const fn number(names: &'static [&'static str]) -> Self {
        Self::new(Kind::Number, names)
    }

    pub const fn unsearched(mut self) -> Self {
        self.is_searched = false;
        self
    }

    /// The key that a name such as `meta.rack` selects from this field.
    pub(crate) fn key_in<'n>(&self, name: &'n str) -> Option<&'n str> {
        let mut prefixes = self.names.iter().filter(|prefix| prefix.ends_with('.'));
        prefixes.find_map(|prefix| name.strip_prefix(prefix)).filter(|key| !key.is_empty())
    }
}

/// The usual name of each field, once, for a hint: `node address meta meta.KEY`.
pub fn usual_names(fields: &[Field]) -> Vec<String> {
    let mut usual: Vec<String> = Vec::new();
    for field in fields {
        let first = field.names.first().filter(|name| !name.ends_with('.')).map(|name| (*name).to_owned());
        let with_key = field.names.iter().find(|name| name.ends_with('.')).map(|prefix| format!("{prefix}KEY"));
        for name in first.into_iter().chain(with_key) {
            if !usual.contains(&name) {
                usual.push(name);
            }
        }
    }
    usual
}

/// A field with the function that reads it from a row of type `R`.
pub struct RowField<'a, R> {
    pub field: Field,
    read: fn(&R) -> Value<'a>,
}

impl<'a, R> RowField<'a, R> {
    pub const fn new(field: Field, read: fn(&R) -> Value<'a>) -> Self {
        Self { field, read }
    }

    pub fn of(&self, row: &R) -> Value<'a> {
        (self.read)(row)
    }
}

/// The row of a list. It borrows its texts for `'a`.
pub trait Row<'a>: Sized + 'a {
    const FIELDS: &'a [RowField<'a, Self>];
    /// The name of the field that sorts the list until the user chooses another.
    const ORDER: &'static str;

    fn fields() -> Vec<Field> {
        Self::FIELDS.iter().map(|it| it.field).collect()
    }

    /// The value of the field with this index in [`Self::FIELDS`].
    fn value(&self, at: usize) -> Value<'a> {
        Self::FIELDS[at].of(self)
    }
}
