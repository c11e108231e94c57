//! The review of a change of a value: its changed lines, and remarks on what they do not show. The console's dialogs,
//! `console plan` and the web UI share it.

use shared_i18n::t;
use shared_text::format;

use crate::diff::hunks;
use crate::secret::Hidden;
use crate::syntax;

/// Larger values are neither parsed nor compared by lines. The limit is twice the default one of agents.
const BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    pub key: &'a str,
    /// `None` for a new key.
    pub before: Option<&'a [u8]>,
    pub after: &'a [u8],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remark {
    /// The change is probably a mistake.
    pub is_warning: bool,
    pub text: String,
    /// The error of a parser, which may quote the value.
    pub detail: Option<String>,
}

#[derive(Clone, Copy, Debug)]
pub struct Layout<'a> {
    pub hidden: Hidden,
    /// The text in place of a hidden line.
    pub cover: &'a str,
    /// The room for a line, in bytes. A longer one is cut around its change.
    pub width: usize,
    /// The most removed lines, and again the most added ones.
    pub lines_max: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    Note(String),
    /// The unchanged line before a change.
    Context(String),
    /// The number of unchanged lines between two changes, in words.
    Gap(String),
    Removed(String),
    Added(String),
}

impl<'a> Change<'a> {
    /// Both values as texts, unless one is binary or too large for a diff.
    fn texts(self) -> Option<(&'a str, &'a str)> {
        let text = |value: &'a [u8]| str::from_utf8(value).ok().filter(|_| value.len() <= BYTES_MAX);
        text(self.before.unwrap_or_default()).zip(text(self.after))
    }

    /// The part of the values that may be a secret. Only the key decides for a value that is too large to be shown.
    pub fn hidden(self) -> Hidden {
        let values = [self.before.unwrap_or_default(), self.after];
        let of_value = |value: &[u8]| Hidden::of(self.key, if value.len() <= BYTES_MAX { value } else { b"" });
        match values.into_iter().map(of_value).max().unwrap_or_default() {
            Hidden::Lines if self.texts().is_none() => Hidden::Whole,
            hidden => hidden,
        }
    }

    pub fn lines(self, layout: Layout<'_>) -> Vec<Line> {
        let before = self.before.unwrap_or_default();
        match self.texts() {
            _ if before == self.after => Vec::new(),
            _ if layout.hidden == Hidden::Whole => vec![Line::Note(layout.cover.to_owned())],
            Some((before, after)) => changed_lines(before, after, layout),
            None => {
                let [before, after] = [before, self.after].map(|value| format::count(value.len() as u64));
                vec![Line::Note(t!("bytes: {before}, then {after}", before, after))]
            }
        }
    }

    pub fn remarks(self) -> Vec<Remark> {
        let before = self.before.unwrap_or_default();
        if before == self.after {
            return Vec::new();
        }
        if let Some(damage) = damage(self.after).filter(|it| damage(before) != Some(it)) {
            return vec![Remark { is_warning: true, text: damage.to_owned(), detail: None }];
        }
        let Some((before, after)) = self.texts() else { return Vec::new() };
        let was_broken = !before.is_empty() && syntax::broken_json(self.key, before).is_some();
        let broken = match syntax::regression(before, after) {
            Some((language, error)) => Some((t!("it was valid {language}, and is no longer", language), error)),
            None if was_broken => None,
            None => syntax::broken_json(self.key, after).map(|error| (t!("it is no valid JSON").to_owned(), error)),
        };
        let broken = broken.map(|(text, error)| Remark { is_warning: true, text, detail: Some(error) });
        broken.into_iter().chain(self.invisible_changes(before, after)).collect()
    }

    /// Names the changes that editors and shells make unasked, and that no line shows. A final newline is a surprise
    /// only in a value of one line.
    fn invisible_changes(self, before: &str, after: &str) -> impl Iterator<Item = Remark> {
        let is_new = self.before.is_none();
        let has_lines = after.lines().nth(1).is_some();
        let remark = |what: &str, has: fn(&str) -> bool, is_mistake: bool| {
            let (text, is_warning) = match (has(before), has(after)) {
                (false, true) => (t!("the value gains {what}", what), is_mistake),
                (true, false) => (t!("the value loses {what}", what), false),
                _ => return None,
            };
            Some(Remark { is_warning, text, detail: None })
        };
        let newline = remark(t!("a final newline"), |text| text.ends_with('\n'), !is_new && !has_lines);
        let remarks = [
            remark(t!("a byte-order mark"), |text| text.starts_with('\u{feff}'), true),
            remark(t!("CRLF line ends"), |text| text.contains("\r\n"), !is_new),
            newline.filter(|_| !(is_new && has_lines)),
        ];
        remarks.into_iter().flatten()
    }
}

impl Remark {
    /// The text, with the parser's error unless a part of the value is hidden.
    pub fn shown(&self, hidden: Hidden) -> String {
        match &self.detail {
            Some(detail) if hidden == Hidden::Nothing => format!("{}: {detail}", self.text),
            _ => self.text.clone(),
        }
    }
}

/// Recognises what git or a shell leaves in a file in place of its content.
fn damage(value: &[u8]) -> Option<&'static str> {
    let has_line = |start: &[u8]| value.split(|byte| *byte == b'\n').any(|line| line.starts_with(start));
    match value {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Some(t!("it is UTF-16 text, as PowerShell writes it: save it as UTF-8")),
        _ if value.starts_with(b"\0GITCRYPT\0") => Some(t!("it is ciphertext of git-crypt: unlock the repository")),
        _ if value.starts_with(b"version https://git-lfs.") => Some(t!("it is a pointer of Git LFS: run git lfs pull")),
        _ if has_line(b"<<<<<<< ") && has_line(b">>>>>>> ") => Some(t!("it has the markers of a merge conflict")),
        _ => None,
    }
}

/// The changed lines of two texts.
pub fn changed_lines(before: &str, after: &str, layout: Layout<'_>) -> Vec<Line> {
    let shown = |line: &str, others: &[&str]| {
        if layout.hidden.includes(line) {
            return layout.cover.to_owned();
        }
        let others = others.iter().take(layout.lines_max).filter(|other| !layout.hidden.includes(other));
        format::clean(&around_change(line, others, layout.width)).into_owned()
    };
    let mut lines = Vec::new();
    let mut removed = 0;
    let mut added = 0;
    for hunk in hunks(before, after) {
        let room = |used: usize| layout.lines_max.saturating_sub(used);
        let old = hunk.removed.iter().take(room(removed)).map(|line| Line::Removed(shown(line, &hunk.added)));
        let new = hunk.added.iter().take(room(added)).map(|line| Line::Added(shown(line, &hunk.removed)));
        let changed: Vec<Line> = old.chain(new).collect();
        if !changed.is_empty() {
            lines.extend(hunk.separator().map(Line::Gap));
            lines.extend(hunk.context.map(|line| Line::Context(shown(line, &[]))));
            lines.extend(changed);
        }
        removed += hunk.removed.len();
        added += hunk.added.len();
    }
    for (sign, count) in [("-", removed), ("+", added)].into_iter().filter(|(_, count)| *count > layout.lines_max) {
        let count = format::count((count - layout.lines_max) as u64);
        lines.push(Line::Note(t!("{sign} and {count} more", sign, count)));
    }
    if lines.is_empty() && before != after {
        lines.push(Line::Note(t!("only line ends differ").to_owned()));
    }
    lines
}

/// Cuts a line to `width` bytes, around the place at which it leaves the most similar of the `others`.
fn around_change<'a>(line: &str, others: impl Iterator<Item = &'a &'a str>, width: usize) -> String {
    let common = |other: &&str| line.bytes().zip(other.bytes()).take_while(|(one, other)| one == other).count();
    // A short line is cut alike if its counterpart is long, so that both begin at the same place.
    let closest = others.map(|other| (common(other), other.len())).max();
    let (change, other_length) = closest.unwrap_or_default();
    let is_long = line.len().max(other_length) > width;
    let start = if is_long { line.floor_char_boundary(change.saturating_sub(width / 2)) } else { 0 };
    let end = line.floor_char_boundary(start.saturating_add(width));
    let ellipsis = |is_cut| if is_cut { "…" } else { "" };
    format!("{}{}{}", ellipsis(start > 0), &line[start..end], ellipsis(end < line.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(before: Option<&str>, after: impl AsRef<[u8]>, expected: &[&str]) {
        let change = Change { key: "app/pool", before: before.map(str::as_bytes), after: after.as_ref() };
        let warnings: Vec<Remark> = change.remarks().into_iter().filter(|remark| remark.is_warning).collect();
        let fits = warnings.iter().zip(expected).all(|(warning, part)| warning.text.contains(part));
        assert!(fits && warnings.len() == expected.len(), "{warnings:?}");
    }

    #[test]
    fn likely_mistakes_are_warnings_and_ordinary_edits_are_not() {
        check(Some("40"), "50\n", &["final newline"]);
        check(Some("40"), b"\xff\xfe5\x000\x00", &["UTF-16"]);
        check(Some("a\nb"), "a\r\nc", &["CRLF"]);
        check(Some(r#"{"a": 1}"#), r#"{"a": 1,}"#, &["was valid JSON"]);
        check(None, r#"{"a": 1,}"#, &["no valid JSON"]);
        check(None, "\0GITCRYPT\0x", &["git-crypt"]);
        check(None, "<<<<<<< HEAD\n1\n=======\n2\n>>>>>>> main\n", &["conflict"]);
        for (before, after) in [(Some("40\n"), "50\n"), (Some("a\nb"), "a\nc\n"), (None, "50\n"), (None, "{{ x }}")] {
            check(before, after, &[]);
        }
    }

    #[test]
    fn a_change_anywhere_in_a_long_line_is_in_sight() {
        let layout = Layout { hidden: Hidden::Nothing, cover: "", width: 20, lines_max: 9 };
        for at in 0..60 {
            let line = |letter| format!("{}{letter}{}", "é".repeat(at), "x".repeat(60 - at));
            let lines = changed_lines(&line('1'), &format!("new\n{}", line('2')), layout);
            let [Line::Removed(old), Line::Added(_), Line::Added(new)] = &lines[..] else { panic!("{lines:?}") };
            assert!(old.contains('1') && new.contains('2') && old.chars().count() <= 22, "{lines:?}");
        }
    }
}
