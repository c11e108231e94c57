//! The width of texts on a terminal, in columns, and texts cut or wrapped to it.

use std::borrow::Cow;

use shared_cluster::wording::short_name::{self, Room};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// Width in columns.
pub fn of(text: &str) -> usize {
    text.width()
}

/// Formats rows as lines with aligned columns, and without spaces at their ends.
pub fn table<Row: AsRef<[String]>>(rows: &[Row]) -> String {
    shared_text::table::lines(rows, of).map(|line| line.trim_end().to_owned() + "\n").collect()
}

/// The longest prefix of `text` that fits into `columns`, and its width.
pub fn head(text: &str, columns: usize) -> (&str, usize) {
    let mut taken = 0;
    for (at, c) in text.char_indices() {
        let w = c.width().unwrap_or(0);
        if taken + w > columns {
            return (&text[..at], taken);
        }
        taken += w;
    }
    (text, taken)
}

/// Shortens `text` to `columns`. Shortened text ends with `mark`.
pub fn fit<'a>(text: &'a str, columns: usize, mark: &str) -> Cow<'a, str> {
    if of(text) <= columns {
        return Cow::Borrowed(text);
    }
    let (kept, _) = head(text, columns.saturating_sub(of(mark)));
    Cow::Owned(format!("{kept}{}", head(mark, columns).0))
}

/// Shortens `text` to `columns`, so that it still differs from the texts beside it.
pub fn fit_among<'a, 'o>(
    text: impl Into<Cow<'a, str>>,
    others: impl Iterator<Item = &'o str>,
    columns: usize,
    ellipsis: &str,
) -> Cow<'a, str> {
    let text = text.into();
    if of(&text) <= columns {
        return text;
    }
    short_name::fit(&text, others, Room { columns, ellipsis, char_width: |c| c.width().unwrap_or(0) }).into()
}

/// Shortens `text` to its end, for input lines. Shortened text begins with `mark`.
pub fn tail<'a>(text: &'a str, columns: usize, mark: &str) -> Cow<'a, str> {
    if of(text) <= columns {
        return Cow::Borrowed(text);
    }
    let room = columns.saturating_sub(of(mark));
    let cut = text.char_indices().map(|(at, _)| at).find(|at| of(&text[*at..]) <= room).unwrap_or(text.len());
    Cow::Owned(format!("{}{}", head(mark, columns).0, &text[cut..]))
}

/// Wraps `text` to lines of at most `columns`, at spaces where possible.
pub fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = text;
    while of(rest) > columns && columns > 0 {
        let (kept, _) = head(rest, columns);
        if kept.is_empty() {
            break;
        }
        // An early space is passed over only for a word that needs more than a line anyway, such as Chinese text.
        let word_fits = |at: usize| rest[at + 1..].split(' ').next().is_some_and(|word| of(word) <= columns);
        let cut = kept.rfind(' ').filter(|at| *at * 2 >= kept.len() || word_fits(*at)).map_or(kept.len(), |at| at + 1);
        lines.push(rest[..cut].trim_end().to_owned());
        rest = &rest[cut..];
    }
    lines.push(rest.to_owned());
    lines
}

/// Wraps a shell command with line continuations, so that a shell reads the same words from the lines. A word is split
/// only if it is longer than a line, and a quotation is closed for that.
pub fn wrap_command(command: &str, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = command.to_owned();
    while of(&rest) > columns {
        // Leave room for a closing quote and the backslash.
        let (kept, _) = head(&rest, columns.saturating_sub(2));
        let mut is_quoted = false;
        let mut is_escaped = false;
        let mut next_word = None;
        for (at, c) in kept.char_indices() {
            match c {
                _ if is_escaped => is_escaped = false,
                '\'' => is_quoted = !is_quoted,
                '\\' if !is_quoted => is_escaped = true,
                ' ' if !is_quoted && at > 0 => next_word = Some(at + 1),
                _ => {}
            }
        }
        let cut = next_word.unwrap_or(kept.len() - usize::from(is_escaped));
        let quote = if is_quoted && next_word.is_none() { "'" } else { "" };
        if cut <= quote.len() {
            break;
        }
        lines.push(format!("{}{quote}\\", &rest[..cut]));
        rest = format!("{quote}{}", &rest[cut..]);
    }
    lines.push(rest);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_with_wide_characters_is_aligned() {
        let rows = [["NODE", "DC"], ["服务器", "dc1"], ["b", ""]].map(|row| row.map(String::from));
        assert_eq!(table(&rows), "NODE    DC\n服务器  dc1\nb\n");
    }

    #[test]
    fn wide_characters_count_two_columns() {
        assert_eq!(fit("北京上海", 5, "…"), "北京…");
        assert_eq!(fit("北京", 4, "…"), "北京");
        assert_eq!(tail("北京上海", 5, "…"), "…上海");
        assert_eq!(tail("abc", 3, "…"), "abc");
        assert_eq!(tail("abc", 0, "…"), "");
        assert_eq!(head("北京", 3), ("北", 2));
    }

    #[test]
    fn wrapped_text_keeps_every_word() {
        assert_eq!(wrap("one two three", 8), ["one two", "three"]);
        assert_eq!(wrap("unbreakable", 4), ["unbr", "eaka", "ble"]);
        assert_eq!(wrap("北", 1), ["北"]);
        assert_eq!(wrap("a 1234567", 8), ["a", "1234567"]);
    }

    #[test]
    fn wrapped_command_has_the_same_words() {
        for (command, expected) in [
            ("kv get a", &["kv get a"][..]),
            ("kv 1234567", &[r"kv \", "1234567"]),
            ("kv 1234567890", &[r"kv \", r"123456\", "7890"]),
            ("kv 'a b c'", &[r"kv \", "'a b c'"]),
            ("'one two three'", &[r"'one t'\", r"'wo th'\", "'ree'"]),
            (r"'abc'\''defg'", &[r"'abc'\", r"\''defg'"]),
        ] {
            assert_eq!(wrap_command(command, 8), expected);
        }
    }
}
