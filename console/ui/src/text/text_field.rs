//! A line of text that the user edits. `tui-input` moves and deletes by graphemes and words.

use serde::{Deserialize, Serialize};
use tui_input::{Input, InputRequest};

/// A key of a text field, other than a character.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    Left,
    Right,
    WordLeft,
    WordRight,
    Start,
    End,
    Backspace,
    Delete,
    DeleteWordLeft,
    DeleteWordRight,
    DeleteToEnd,
    Clear,
}

impl Edit {
    fn request(self) -> InputRequest {
        match self {
            Self::Left => InputRequest::GoToPrevChar,
            Self::Right => InputRequest::GoToNextChar,
            Self::WordLeft => InputRequest::GoToPrevWord,
            Self::WordRight => InputRequest::GoToNextWord,
            Self::Start => InputRequest::GoToStart,
            Self::End => InputRequest::GoToEnd,
            Self::Backspace => InputRequest::DeletePrevChar,
            Self::Delete => InputRequest::DeleteNextChar,
            Self::DeleteWordLeft => InputRequest::DeletePrevWord,
            Self::DeleteWordRight => InputRequest::DeleteNextWord,
            Self::DeleteToEnd => InputRequest::DeleteTillEnd,
            Self::Clear => InputRequest::DeleteLine,
        }
    }
}

/// A position in a text. The default is its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    chars_after: usize,
}

impl Cursor {
    pub fn is_at_end(self) -> bool {
        self.chars_after == 0
    }

    /// Inserts `more`, or returns false and inserts nothing if the text would be too long.
    pub fn insert(self, text: &mut String, more: &str, bytes_max: usize) -> bool {
        let fits = text.len() + more.len() <= bytes_max;
        if fits {
            text.insert_str(self.offset(text), more);
        }
        fits
    }

    /// Returns whether the text has changed.
    pub fn edit(&mut self, text: &mut String, edit: Edit) -> bool {
        let bytes_before = text.len();
        let at = text.chars().count().saturating_sub(self.chars_after);
        let mut input = Input::new(std::mem::take(text)).with_cursor(at);
        input.handle(edit.request());
        self.chars_after = input.value().chars().skip(input.cursor()).count();
        *text = input.into();
        text.len() != bytes_before
    }

    /// The text before the cursor, the grapheme under it, and the rest.
    pub fn split(mut self, text: &str) -> [&str; 3] {
        let start = self.offset(text);
        self.edit(&mut text.to_owned(), Edit::Right);
        let end = self.offset(text);
        [&text[..start], &text[start..end], &text[end..]]
    }

    fn offset(self, text: &str) -> usize {
        text.char_indices().rev().take(self.chars_after).last().map_or(text.len(), |(at, _)| at)
    }
}

/// A text field of a dialog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextField {
    text: String,
    cursor: Cursor,
    bytes_max: usize,
}

impl TextField {
    /// A field for a name or an address.
    pub fn short(text: impl Into<String>) -> Self {
        Self { text: text.into(), cursor: Cursor::default(), bytes_max: 200 }
    }

    /// A field for a list, a path or a command.
    pub fn long(text: impl Into<String>) -> Self {
        Self { bytes_max: 1_000, ..Self::short(text) }
    }

    /// The text as typed.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The text without blanks around it.
    pub fn value(&self) -> &str {
        self.text.trim()
    }

    pub fn cursor(&self) -> Cursor {
        self.cursor
    }

    /// Inserts text at the cursor. Returns false, and inserts nothing, if it does not fit.
    pub fn insert(&mut self, more: &str) -> bool {
        self.cursor.insert(&mut self.text, more, self.bytes_max)
    }

    pub fn edit(&mut self, edit: Edit) {
        self.cursor.edit(&mut self.text, edit);
    }
}
