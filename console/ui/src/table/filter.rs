//! The filter of a list, as the user types it.

use std::ops::Deref;

use shared_lists::field::Field;
use shared_lists::filter::{self, Selector, TEXT_MAX};

use crate::text::text_field::{Cursor, Edit};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// The text as typed.
    pub text: String,
    /// The text, parsed for `fields`. `Filter` dereferences to it.
    parsed: filter::Filter,
    fields: Fields,
    pub cursor: Cursor,
    /// Whether the filter's input line is open.
    pub open: bool,
    /// Whether rows that do not match stay visible, so that the text is searched for instead of filtered by.
    pub keeps_rows: bool,
}

/// The fields of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    pub all: Vec<Field>,
    /// The titles of the columns in lower case, with the index of their field. Some come from the data, such as the
    /// name of a voter.
    pub titles: Vec<(String, usize)>,
}

impl Fields {
    /// Resolves the name of a field as a filter does.
    pub fn selector(&self, name: &str) -> Option<Selector> {
        Selector::parse(name, &self.all, &|name, at| self.is_title(name, at))
    }

    fn is_title(&self, name: &str, at: usize) -> bool {
        self.titles.iter().any(|(title, field)| title == name && *field == at)
    }
}

impl Deref for Filter {
    type Target = filter::Filter;

    fn deref(&self) -> &filter::Filter {
        &self.parsed
    }
}

impl Filter {
    pub fn put(&mut self, c: char) {
        if !c.is_control() {
            self.paste(c.encode_utf8(&mut [0; 4]));
        }
    }

    /// Inserts the text, or returns false and inserts nothing if it is too long.
    pub fn paste(&mut self, more: &str) -> bool {
        let fits = self.cursor.insert(&mut self.text, more, TEXT_MAX);
        if fits {
            self.text_changed();
        }
        fits
    }

    pub fn edit(&mut self, edit: Edit) {
        if self.cursor.edit(&mut self.text, edit) {
            self.text_changed();
        }
    }

    pub fn wipe(&mut self) {
        self.cursor = Cursor::default();
        self.text.clear();
        self.text_changed();
    }

    /// Tells the filter the fields of its list, which each list does before it arranges its rows.
    pub fn set_fields(&mut self, fields: Fields) {
        if self.fields != fields {
            self.fields = fields;
            self.parse();
        }
    }

    pub fn fields(&self) -> &[Field] {
        &self.fields.all
    }

    /// Whether `other` lists every row that this filter lists.
    pub fn narrows(&self, other: &Self) -> bool {
        let has_same_fields = self.fields == other.fields || !other.is_active();
        !self.keeps_rows && (other.keeps_rows || has_same_fields && self.parsed.narrows(&other.parsed))
    }

    fn text_changed(&mut self) {
        self.keeps_rows = false;
        self.parse();
    }

    fn parse(&mut self) {
        let fields = &self.fields;
        self.parsed = filter::Filter::with_aliases(&self.text, &fields.all, &|name, at| fields.is_title(name, at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn erasing_the_text_deactivates_the_filter() {
        let mut it = Filter::default();
        it.put('x');
        assert!(it.is_active());
        it.edit(Edit::Backspace);
        assert!(!it.is_active());
    }

    #[test]
    fn a_search_keeps_all_rows_until_its_text_changes() {
        let mut it = Filter::default();
        it.paste("edge");
        it.keeps_rows = true;
        it.set_fields(Fields { all: vec![Field::text(&["name"])], titles: Vec::new() });
        assert!(it.keeps_rows);
        it.put('x');
        assert!(!it.keeps_rows);
    }
}
