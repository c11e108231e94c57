//! The pane below a history or a backup: the diff and the value of the selected row.

use bytes::Bytes;
use shared_i18n::t;
use shared_text::format;
use shared_values::diff::hunks;
use shared_values::key_value::{self, ValueFormat};
use shared_values::secret::Hidden;

use super::value_text;

/// Width of `+ ` before a line.
const SIGN_COLUMNS: usize = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    pub value: Bytes,
    pub flags: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    pub name: String,
    pub notes: Vec<String>,
    /// The earlier content to compare with. Without it, no diff is shown.
    pub before: Option<Content>,
    pub after: Option<Content>,
}

impl Comparison {
    fn hidden(&self) -> Hidden {
        let values = self.before.iter().chain(&self.after).map(|content| &content.value);
        let hidden = values.map(|value| Hidden::of(&self.name, value).in_format(ValueFormat::Auto.resolve(value)));
        hidden.max().unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineKind {
    Note,
    Removed,
    Added,
    Value,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Diff {
    pub comparison: Comparison,
    pub lines: Vec<(LineKind, String)>,
    /// First visible line.
    pub top: usize,
    /// The part of the values that is hidden unless they are revealed.
    pub hidden: Hidden,
    is_revealed: bool,
    columns: usize,
}

impl Diff {
    /// Shows a comparison. Its lines are rebuilt only if they would differ from the present ones.
    pub fn show(&mut self, comparison: Comparison, is_revealed: bool, columns: usize, page: usize) {
        if self.comparison != comparison || self.is_revealed != is_revealed || self.columns != columns {
            *self = Self { hidden: comparison.hidden(), is_revealed, columns, ..Self::default() };
            self.fill(&comparison);
            self.comparison = comparison;
        }
        self.top = self.top.min(self.lines.len().saturating_sub(page.max(1)));
    }

    fn fill(&mut self, Comparison { notes, before, after, .. }: &Comparison) {
        notes.iter().for_each(|note| self.push(LineKind::Note, &format::clean(note)));
        let hidden = if self.is_revealed { Hidden::Nothing } else { self.hidden };
        if hidden == Hidden::Whole {
            return self.push(LineKind::Note, value_text::cover());
        }
        let text_after = after.as_ref().map(text).unwrap_or_default();
        if let Some(before) = before {
            let text_before = text(before);
            let hunks = hunks(&text_before, &text_after);
            for hunk in &hunks {
                hunk.separator().iter().for_each(|line| self.push(LineKind::Note, line));
                hunk.removed.iter().for_each(|line| self.push(LineKind::Removed, value_text::shown(line, hidden)));
                hunk.added.iter().for_each(|line| self.push(LineKind::Added, value_text::shown(line, hidden)));
            }
            let has_other_value = after.as_ref().is_some_and(|after| after.value != before.value);
            if has_other_value && hunks.is_empty() {
                self.push(LineKind::Note, t!("only invisible characters differ"));
            }
            if let Some(after) = after.as_ref().filter(|after| after.flags != before.flags) {
                self.push(LineKind::Removed, &format!("(flags {})", before.flags));
                self.push(LineKind::Added, &format!("(flags {})", after.flags));
            }
        }
        let Some(after) = after else { return };
        let head =
            if after.flags == 0 { t!("value").to_owned() } else { format!("{}, flags {}", t!("value"), after.flags) };
        self.push(LineKind::Note, &head);
        text_after.lines().for_each(|line| self.push(LineKind::Value, value_text::shown(line, hidden)));
    }

    fn push(&mut self, kind: LineKind, line: &str) {
        let parts = value_text::wrap(line, self.columns.saturating_sub(SIGN_COLUMNS));
        self.lines.extend(parts.into_iter().map(|part| (kind, part)));
    }
}

fn text(content: &Content) -> String {
    key_value::lines(&content.value, ValueFormat::Auto).join("\n")
}
