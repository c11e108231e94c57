//! The diff of two values of a key, as a part of a page. Pure.

use maud::{Html, html};
use shared_i18n::t;
use shared_values::diff::hunks;
use shared_values::key_value::{self, ValueFormat};

use super::elements::{bytes, text};

/// The most bytes shown of the removed lines, and again of the added ones. The limit is low because a page of versions
/// has many diffs.
const SHOWN_BYTES_MAX: usize = 16 << 10;

pub(super) fn draw(before: &[u8], after: &[u8]) -> Html {
    if before == after {
        return note(if after.is_empty() { t!("the value is empty") } else { t!("the value is unchanged") });
    }
    let size = |value: &[u8]| bytes(value.len() as u64);
    match (str::from_utf8(before), str::from_utf8(after)) {
        _ if is_compact_json(before) && is_compact_json(after) => of_texts(&indented(before), &indented(after)),
        (Ok(before), Ok(after)) => of_texts(before, after),
        _ => note(&t!("binary value: {before} before, {after} after", before = size(before), after = size(after))),
    }
}

/// Draws a note that is shown in place of a diff.
pub(super) fn note(words: &str) -> Html {
    html! { p .faint { (words) } }
}

/// Whether a value is JSON on one line. Such a value is indented before the comparison, so that the diff shows the
/// field that changed.
fn is_compact_json(value: &[u8]) -> bool {
    let is_one_line = value.len() <= SHOWN_BYTES_MAX && !value.trim_ascii().contains(&b'\n');
    is_one_line && ValueFormat::Auto.resolve(value) == ValueFormat::Json
}

fn indented(json: &[u8]) -> String {
    key_value::lines(json, ValueFormat::Json).join("\n")
}

fn of_texts(before: &str, after: &str) -> Html {
    let hunks = hunks(before, after);
    if hunks.is_empty() {
        return note(t!("only white space or line ends differ"));
    }
    let mut removed = Side { sign: '-', class: "failed", shown_bytes: 0, is_cut: false };
    let mut added = Side { sign: '+', class: "good", ..removed };
    html! {
        div .diff {
            @for hunk in &hunks {
                @let lines = html! { (removed.draw(&hunk.removed)) (added.draw(&hunk.added)) }.into_string();
                @if !lines.is_empty() {
                    @if let Some(separator) = hunk.separator() { (note(&separator)) }
                }
                (Html::from_already_escaped(lines))
            }
        }
    }
}

/// The removed or the added lines of all hunks.
struct Side {
    sign: char,
    class: &'static str,
    shown_bytes: usize,
    is_cut: bool,
}

impl Side {
    fn draw(&mut self, lines: &[&str]) -> Html {
        if self.is_cut {
            return html! {};
        }
        let all: String = lines.iter().map(|line| format!("{} {}\n", self.sign, text(line))).collect();
        let end = all.floor_char_boundary(SHOWN_BYTES_MAX - self.shown_bytes);
        self.shown_bytes += end;
        self.is_cut = end < all.len();
        html! {
            @if end > 0 { pre class=(self.class) { (all[..end]) } }
            @if self.is_cut { (note(&t!("only the first {count} are shown", count = bytes(self.shown_bytes as u64)))) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(before: &[u8], after: &[u8], expected: &str) {
        let page = draw(before, after).into_string();
        let outside_tags: String = page.split(['<', '>']).step_by(2).collect();
        assert_eq!(outside_tags, expected);
    }

    #[test]
    fn every_difference_is_shown_or_named() {
        check(b"a\nb\nc", b"a\n<x>\x1b\nc", "- b\n+ &lt;x&gt;\\u{1b}\n");
        check(b"[1,2,3]", b"[1,5,3]", "-   2,\n+   5,\n");
        check(b"a\nb\nc", b"x\nb", "- a\n+ x\nunchanged lines: 1- c\n");
        check(b"[1,2]", b"[1,2", "- [1,2]\n+ [1,2\n");
        check(b"a\r\n", b"a", "only white space or line ends differ");
        check(b"\xff", b"ab", "binary value: 1 B before, 2 B after");
        check(b"a", b"a", "the value is unchanged");
    }

    #[test]
    fn a_long_diff_is_cut_between_characters() {
        let expected = format!("+ {}only the first 16,382 B are shown", "京".repeat(5_460));
        check(b"", "京".repeat(100_000).as_bytes(), &expected);
    }
}
