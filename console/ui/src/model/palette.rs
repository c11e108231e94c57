//! State of the command palette: its text, the selected match and the texts that were run before.

use crate::text::text_field::{Cursor, Edit};

/// Maximum length of the text in bytes; further input is ignored.
const TEXT_MAX: usize = 200;
/// The most earlier commands that are kept for the key `↑`.
const HISTORY_MAX: usize = 50;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Palette {
    pub text: String,
    pub cursor: Cursor,
    /// Index of the selected match.
    pub at: usize,
    /// Texts that were run, oldest first, without repetitions.
    history: Vec<String>,
    /// How many entries back in the history the text is; 0 for new text.
    recalled: usize,
}

impl Palette {
    /// Prepares an empty input line.
    pub fn open(&mut self) {
        self.set(String::new());
        self.recalled = 0;
    }

    pub fn set(&mut self, text: String) {
        self.text = text;
        self.cursor = Cursor::default();
        self.at = 0;
    }

    /// Inserts the text, or returns false and inserts nothing if it is too long.
    pub fn insert(&mut self, text: &str) -> bool {
        let fits = self.cursor.insert(&mut self.text, text, TEXT_MAX);
        if fits {
            self.at = 0;
        }
        fits
    }

    pub fn edit(&mut self, edit: Edit) {
        if self.cursor.edit(&mut self.text, edit) {
            self.at = 0;
        }
    }

    /// Selects the next of the `matches` matching commands. While an earlier command is recalled, it recalls the next
    /// newer one instead.
    pub fn next(&mut self, matches: usize) {
        match self.recalled {
            0 => self.at = (self.at + 1).min(matches.saturating_sub(1)),
            _ => self.recall(self.recalled - 1),
        }
    }

    /// Selects the previous matching command. At the first match, it recalls an older command from the history instead.
    pub fn previous(&mut self) {
        match self.at {
            0 => self.recall(self.recalled + 1),
            at => self.at = at - 1,
        }
    }

    fn recall(&mut self, back: usize) {
        if back > self.history.len() {
            return;
        }
        self.recalled = back;
        let text = self.history.len().checked_sub(back).and_then(|at| self.history.get(at));
        self.set(text.cloned().unwrap_or_default());
    }

    /// Adds the text to the history.
    pub fn remember(&mut self, text: &str) {
        self.history.retain(|known| known != text);
        self.history.push(text.to_owned());
        let excess = self.history.len().saturating_sub(HISTORY_MAX);
        self.history.drain(..excess);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_above_the_first_match() {
        let mut palette = Palette::default();
        for text in ["raft", "goto srv-1", "raft"] {
            palette.remember(text);
        }
        palette.open();
        palette.next(3);
        palette.previous();
        assert_eq!((palette.text.as_str(), palette.at), ("", 0));
        palette.previous();
        assert_eq!(palette.text, "raft");
        palette.previous();
        palette.previous();
        assert_eq!(palette.text, "goto srv-1", "the oldest text stays");
        palette.next(3);
        palette.next(3);
        assert_eq!(palette.text, "");
        palette.next(3);
        assert_eq!(palette.at, 1);
    }

    #[test]
    fn text_and_history_are_limited() {
        let mut palette = Palette::default();
        (0..200).for_each(|number| palette.remember(&number.to_string()));
        assert_eq!(palette.history.len(), HISTORY_MAX);
        assert!(palette.insert(&"x".repeat(TEXT_MAX)));
        assert!(!palette.insert("y"));
    }
}
