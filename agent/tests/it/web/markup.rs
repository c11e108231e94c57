//! Reads parts of a page without a browser.

/// Each text between `start` and the next `end`.
pub(super) fn all_between<'a>(html: &'a str, start: &str, end: &str) -> Vec<&'a str> {
    html.split(start).skip(1).filter_map(|rest| Some(rest.split_once(end)?.0)).collect()
}

/// The first text between `start` and `end`; empty if there is none.
pub(super) fn between<'a>(html: &'a str, start: &str, end: &str) -> &'a str {
    all_between(html, start, end).first().copied().unwrap_or_default()
}

/// The keys of the rows of all tables.
pub(super) fn row_keys(html: &str) -> Vec<String> {
    all_between(html, "<tr data-key=\"", "\"").into_iter().map(str::to_owned).collect()
}
