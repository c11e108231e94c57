//! Texts as people see them. Two different names never look alike because of blanks or invisible characters: such a
//! name is shown in quotes, with escapes. A filter reads the same quotes.

use std::borrow::Cow;

use shared_text::format;

/// A name as it is, or in quotes if it has a blank at an end, two blanks in a row, any other white space, or an
/// invisible character: `"name "`, `"a\u{200b}"`.
pub fn name(text: &str) -> Cow<'_, str> {
    let has_odd_blanks = text.starts_with(' ') || text.ends_with(' ') || text.contains("  ");
    // A name that begins with a quote could be taken for another name in quotes.
    let is_plain = !has_odd_blanks && !text.starts_with('"') && !text.chars().any(is_invisible);
    if is_plain { text.into() } else { quoted(text).into() }
}

/// Like [`name`], for one of several names with blanks between them: any blank needs quotes.
pub fn item(text: &str) -> Cow<'_, str> {
    if text.is_empty() || text.contains(' ') { quoted(text).into() } else { name(text) }
}

/// A sentence as a page shows it: in one line, with single blanks.
pub fn prose(text: &str) -> String {
    format::clean(&text.split_whitespace().collect::<Vec<_>>().join(" ")).into_owned()
}

/// The text in quotes. Of several blanks in a row all but the first are escaped, because pages collapse them.
pub fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    let mut follows_blank = false;
    out.push('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => out.extend(c.escape_default()),
            ' ' if follows_blank => out.extend(c.escape_unicode()),
            c if is_invisible(c) => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
        follows_blank = c == ' ';
    }
    out.push('"');
    out
}

/// Reads what follows an opening quote. Returns the text, and the rest after the closing quote if there is one. A
/// backslash that begins no escape stays, as a regular expression needs it.
pub(crate) fn unquote(mut rest: &str) -> (String, Option<&str>) {
    let mut text = String::new();
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        match c {
            '"' => return (text, Some(rest)),
            '\\' if let Some((escaped, after)) = escape(rest) => {
                text.push(escaped);
                rest = after;
            }
            c => text.push(c),
        }
    }
    (text, None)
}

/// The character that the text after a backslash stands for, and the rest.
fn escape(text: &str) -> Option<(char, &str)> {
    if let Some(code) = text.strip_prefix("u{") {
        let (digits, rest) = code.split_once('}')?;
        return Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, rest));
    }
    let escapes = [('"', '"'), ('\\', '\\'), ('n', '\n'), ('r', '\r'), ('t', '\t')];
    escapes.into_iter().find_map(|(letter, c)| Some((c, text.strip_prefix(letter)?)))
}

/// Whether a character looks like nothing, or like a blank that it is not.
fn is_invisible(c: char) -> bool {
    if c.is_ascii() {
        return c.is_ascii_control();
    }
    // Unicode's default ignorable code points, and the blank of Braille.
    c.is_whitespace()
        || format::is_unsafe(c)
        || matches!(c, '\u{ad}' | '\u{34f}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{2800}')
        || matches!(c, '\u{180b}'..='\u{180f}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}')
        || matches!(c, '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}
