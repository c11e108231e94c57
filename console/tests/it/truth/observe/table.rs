//! Reads a table as a person does: a column is what stands between two gutters of blanks.

use std::ops::Range;

use ratatui::text::Span;

use crate::truth::lists::{MARK, Row};

const GLYPHS: [&str; 8] = ["●", "▲", "✖", "○", "◐", "★", "◆", "?"];
/// The headers that are not the names of their columns.
const HEADERS: [(&str, &str); 6] = [
    ("inst", "instances"),
    ("●", "passing"),
    ("▲", "warning"),
    ("✖", "critical"),
    ("last 10m", "history"),
    ("what", "text"),
];

/// The symbols of a line, one for each cell of a terminal. The second cell of a wide symbol is empty.
pub(super) type Line<'a> = Vec<&'a str>;

pub(super) fn is_wide(symbol: &str) -> bool {
    !symbol.is_ascii() && Span::raw(symbol).width() > 1
}

pub(super) fn line(text: &str) -> Line<'_> {
    let symbols = text.split_inclusive(|_| true);
    symbols.flat_map(|symbol| std::iter::once(symbol).chain(is_wide(symbol).then_some(""))).collect()
}

/// Reads the lines of a pane, in which each row may begin with a glyph. The first line is the header, unless `names`
/// has the columns.
pub(super) fn marked_rows(lines: &[&[&str]], names: &[&str]) -> Vec<Row> {
    let body = lines.get(usize::from(names.is_empty())..).unwrap_or_default();
    let has_marks = body.iter().any(|line| GLYPHS.contains(&line[0]) && line[1] == " ");
    if !has_marks {
        // The panes without a header have marks, so these lines only say that there is no row.
        return if names.is_empty() { rows(lines, names) } else { Vec::new() };
    }
    let mut rows = rows(&lines.iter().map(|line| &line[2..]).collect::<Vec<_>>(), names);
    for (row, line) in rows.iter_mut().zip(body) {
        row.insert(MARK.to_owned(), line[0].to_owned());
    }
    rows
}

pub(super) fn rows(lines: &[&[&str]], names: &[&str]) -> Vec<Row> {
    let mut columns: Vec<(String, Range<usize>)> = Vec::new();
    for (at, span) in spans(lines).into_iter().enumerate() {
        let header = || text(lines[0], &span).to_lowercase();
        let name = if names.is_empty() { header() } else { names.get(at).copied().unwrap_or_default().to_owned() };
        let name = HEADERS.iter().find(|(header, _)| *header == name).map_or(name, |(_, name)| (*name).to_owned());
        match columns.last_mut() {
            Some((_, before)) if name.is_empty() => before.end = span.end,
            _ => columns.push((name, span)),
        }
    }
    let row = |line: &&[&str]| columns.iter().map(|(name, span)| (name.clone(), unquoted(text(line, span)))).collect();
    lines.iter().skip(usize::from(names.is_empty())).map(row).collect()
}

/// The ranges between the places where all lines have two blanks.
fn spans(lines: &[&[&str]]) -> Vec<Range<usize>> {
    let width = lines.iter().map(|line| line.len()).max().unwrap_or(0);
    let mut spans: Vec<Range<usize>> = Vec::new();
    for x in (0..width).filter(|x| lines.iter().any(|line| line.get(*x).is_some_and(|symbol| *symbol != " "))) {
        match spans.last_mut() {
            Some(span) if x < span.end + 2 => span.end = x + 1,
            _ => spans.push(x..x + 1),
        }
    }
    spans
}

fn text(line: &[&str], span: &Range<usize>) -> String {
    line.get(span.start..span.end.min(line.len())).unwrap_or_default().concat().trim().to_owned()
}

/// A name with odd blanks is shown in quotes, where a repeated blank is escaped.
pub(super) fn unquoted(text: String) -> String {
    text.strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'))
        .map(|name| name.replace(r"\u{20}", " "))
        .unwrap_or(text)
}
