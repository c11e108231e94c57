//! The filter of a list, as the user types it.

use std::ops::Deref;

use shared_text::row_filter::{RowFilter, TEXT_MAX};

use crate::text::text_field::{Cursor, Edit};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// The parsed form of the filter's text. `Filter` dereferences to it.
    rows: RowFilter,
    pub cursor: Cursor,
    /// Whether the filter's input line is open.
    pub open: bool,
    /// Whether rows that do not match stay visible, so that the text is searched for instead of filtered by.
    pub keeps_rows: bool,
}

impl Deref for Filter {
    type Target = RowFilter;

    fn deref(&self) -> &RowFilter {
        &self.rows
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
        let mut text = self.text.clone();
        let fits = self.cursor.insert(&mut text, more, TEXT_MAX);
        if fits {
            self.set(text);
        }
        fits
    }

    pub fn edit(&mut self, edit: Edit) {
        let mut text = self.text.clone();
        if self.cursor.edit(&mut text, edit) {
            self.set(text);
        }
    }

    pub fn wipe(&mut self) {
        self.cursor = Cursor::default();
        self.set(String::new());
    }

    fn set(&mut self, text: String) {
        self.rows = RowFilter::parse(text);
        self.keeps_rows = false;
    }

    /// Whether `other` lists every row that this filter lists.
    pub fn narrows(&self, other: &Self) -> bool {
        !self.keeps_rows && (other.keeps_rows || self.rows.narrows(&other.rows))
    }

    /// Whether a row is listed. `any` returns whether one of the texts of a field passes a test.
    pub fn admits(&self, any: impl Fn(Option<&str>, &dyn Fn(&str) -> bool) -> bool) -> bool {
        self.keeps_rows || self.matches(any)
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
        assert!(it.admits(|_, test| test("srv-1")) && !it.matches(|_, test| test("srv-1")));
        it.put('x');
        assert!(!it.admits(|_, test| test("srv-1")));
    }
}
