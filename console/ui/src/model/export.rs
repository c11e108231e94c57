//! The focused list as text, JSON or CSV: the chosen columns of the rows that the filter admits, in their order.
//! A grouped list is exported as its groups.

use std::borrow::Cow;

use serde_json::{Map, Number, Value as Json, json};
use shared_go::addr::host_optional_port;
use shared_lists::value::{Value, pairs};
use shared_text::format;

use super::Model;
use super::kind::ObjectKind;
use super::kind::column::cell_text;
use super::kind::groups::{self, Group};
use super::kind::lists::List;
use crate::text::text_width;

/// Column names, and rows of texts. An empty text is unknown.
pub(crate) type Sheet = (&'static [&'static str], Vec<Vec<String>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Text,
    Json,
    Csv,
}

impl Format {
    /// All formats, in the order of the menu.
    pub const ALL: [Self; 3] = [Self::Text, Self::Json, Self::Csv];

    pub fn word(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "JSON",
            Self::Csv => "CSV",
        }
    }

    fn extension(self) -> &'static str {
        match self {
            Self::Text => "txt",
            Self::Json => "json",
            Self::Csv => "csv",
        }
    }
}

/// The name of an exported file, such as `members-2026-12-24T01-26-00Z.csv`. It changes each second, because no file is
/// overwritten.
pub fn file_name(model: &Model, format: Format) -> String {
    let name = model.focused().original().name().replace('-', "");
    let time = model.cluster.now.to_string();
    let time = time.split('.').next().unwrap_or_default().replace(':', "-");
    format!("{name}-{time}Z.{}", format.extension())
}

/// The focused list in this format; `None` if there is nothing to export.
pub fn text(model: &Model, format: Format) -> Option<String> {
    of_kind(model, model.focused().original(), format)
}

/// The list of a kind in this format, whether or not its pane has the focus.
pub fn of_kind(model: &Model, kind: &'static ObjectKind, format: Format) -> Option<String> {
    let text = of_groups(model, kind, format).or_else(|| of_list(model, kind, format));
    let text = text.or_else(|| Some(sheet((kind.sheet)(model)?, format)))?;
    Some(format::clean_document(&text))
}

fn of_groups(model: &Model, kind: &'static ObjectKind, format: Format) -> Option<String> {
    let settings = kind.list?.settings(model);
    let field = settings.grouped_by()?;
    let groups = groups::of(model, kind)?;
    let statuses = |group: &Group| {
        let counts: Vec<String> = group.statuses.iter().map(|it| format!("{} {}", it.count, it.word)).collect();
        counts.join(", ")
    };
    Some(match format {
        Format::Text => {
            let has_statuses = groups.iter().any(|group| !group.statuses.is_empty());
            let head =
                [field.to_uppercase().as_str(), "COUNT", if has_statuses { "STATUS" } else { "" }].map(clean).to_vec();
            let row =
                |group: &Group| vec![group.text(), format!("{} of {}", group.count, group.total), statuses(group)];
            text_width::table(&std::iter::once(head).chain(groups.iter().map(row)).collect::<Vec<_>>())
        }
        Format::Csv => {
            let row = |group: &Group| vec![group.value.clone(), group.count.to_string(), statuses(group)];
            sheet((&["value", "count", "status"], groups.iter().map(row).collect()), format)
        }
        Format::Json => {
            let object = |group: &Group| {
                let value = Some(group.value.as_str()).filter(|value| !matches!(*value, "" | "?"));
                let status: Map<_, _> = group.statuses.iter().map(|it| (it.word.clone(), it.count.into())).collect();
                let filter = group.filter(field, &settings.filter.text);
                json!({"value": value, "count": group.count, "status": status, "filter": filter})
            };
            format!("{:#}\n", groups.iter().map(object).collect::<Json>())
        }
    })
}

fn sheet((names, rows): Sheet, format: Format) -> String {
    let head = || names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    match format {
        Format::Text => {
            let head: Vec<String> = names.iter().map(|name| name.to_uppercase()).collect();
            let cells = |row: Vec<String>| row.iter().map(|cell| clean(cell)).collect();
            text_width::table(&std::iter::once(head).chain(rows.into_iter().map(cells)).collect::<Vec<_>>())
        }
        Format::Csv => {
            std::iter::once(head()).chain(rows).map(|row| csv_line(row.iter().map(String::as_str))).collect()
        }
        Format::Json => {
            let to_json = |cell: String| if cell.is_empty() { Json::Null } else { cell.into() };
            let object =
                |row: Vec<String>| Json::Object(head().into_iter().zip(row.into_iter().map(to_json)).collect());
            format!("{:#}\n", Json::Array(rows.into_iter().map(object).collect()))
        }
    }
}

fn columns(model: &Model, list: &dyn List) -> Vec<usize> {
    list.choices(model).into_iter().filter(|at| list.is_visible(model, *at)).collect()
}

/// The marked rows, or all if none is marked.
fn positions(model: &Model, list: &dyn List) -> impl Iterator<Item = usize> {
    let marked = list.marked_positions(model);
    let all = if marked.is_empty() { 0..list.len(model) } else { 0..0 };
    marked.into_iter().chain(all)
}

/// The selected row with all its columns.
pub(crate) fn selected_object(model: &Model, list: &dyn List) -> Option<Json> {
    let at = list.position(model).1.filter(|at| *at < list.len(model))?;
    Some(object(model, list, &list.choices(model), at))
}

/// One row on one line: as JSON, or its cells with blanks between them.
pub fn line(model: &Model, list: &dyn List, at: usize, format: Format) -> String {
    let columns = columns(model, list);
    match format {
        Format::Json => object(model, list, &columns, at).to_string(),
        _ => {
            let cells = columns.iter().map(|column| cell_text(model, &list.value(model, at, *column)));
            let cells: Vec<String> = cells.filter(|text| !text.is_empty()).map(|text| clean(&text)).collect();
            cells.join("  ")
        }
    }
}

fn clean(text: &str) -> String {
    format::clean(text).into_owned()
}

fn of_list(model: &Model, kind: &'static ObjectKind, format: Format) -> Option<String> {
    of_rows(model, kind, &positions(model, kind.list?).collect::<Vec<_>>(), format)
}

/// The rows of a list at these positions.
pub fn of_rows(model: &Model, kind: &'static ObjectKind, positions: &[usize], format: Format) -> Option<String> {
    let list = kind.list?;
    let columns = columns(model, list);
    Some(match format {
        Format::Text => plain(model, list, positions, &columns),
        Format::Json => json(model, list, positions, &columns),
        Format::Csv => csv(model, list, positions, &columns),
    })
}

fn plain(model: &Model, list: &dyn List, positions: &[usize], columns: &[usize]) -> String {
    let cell = |at: usize, column: usize| clean(&cell_text(model, &list.value(model, at, column)));
    let head: Vec<String> = columns.iter().map(|column| list.name(model, *column).to_uppercase()).collect();
    let rows = positions.iter().map(|at| columns.iter().map(|column| cell(*at, *column)).collect());
    text_width::table(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
}

fn json(model: &Model, list: &dyn List, positions: &[usize], columns: &[usize]) -> String {
    let rows: Vec<Json> = positions.iter().map(|at| object(model, list, columns, *at)).collect();
    format!("{:#}\n", Json::Array(rows))
}

fn object(model: &Model, list: &dyn List, columns: &[usize], at: usize) -> Json {
    let headings = list.headings();
    let value = |column: &usize| {
        let value = list.value(model, at, *column);
        let value = if headings[*column].is_joined { exact_text(model, value).into() } else { value };
        (field(model, list, *column), to_json(value))
    };
    Json::Object(columns.iter().map(value).collect::<Map<_, _>>())
}

/// Name of a column with its unit.
fn field(model: &Model, list: &dyn List, column: usize) -> String {
    let unit = if list.headings()[column].is_duration { "_ms" } else { "" };
    format!("{}{unit}", list.name(model, column))
}

/// A cell as JSON. Times become absolute, durations become milliseconds, and unknown values become `null`.
fn to_json(value: Value<'_>) -> Json {
    match value {
        Value::Name(text) | Value::Text(text) => Json::String(text.into_owned()),
        Value::Status(text, _) | Value::Span(text) => text.into(),
        Value::Names(names) => names.into_iter().collect(),
        Value::Pairs(map) => pairs(map).collect(),
        Value::Count(n) | Value::Bytes(n) | Value::Millis(n) | Value::Bar(n, _) => n.into(),
        Value::Micros(us) => Number::from_f64(us as f64 / 1_000.0).map_or(Json::Null, Json::Number),
        Value::Address(host, port) => Json::String(host_optional_port(host, port)),
        Value::Age(at) | Value::Clock(at) | Value::DateTime(at) => Json::String(at.to_string()),
        Value::History(cells) => {
            cells.into_iter().map(|cell| cell.map_or(Json::Null, |health| health.word().into())).collect()
        }
        Value::Unknown | Value::AgeOver(_) | Value::Inapplicable | Value::Empty => Json::Null,
    }
}

/// The text of a value for a program: names are as they are, without quotes or escapes.
pub(crate) fn exact_text(model: &Model, value: Value<'_>) -> String {
    match value {
        Value::Name(name) => name.into_owned(),
        Value::Status(text, _) | Value::Span(text) => text.to_owned(),
        Value::Names(names) => names.join(" "),
        Value::Pairs(map) => pairs(map).collect::<Vec<_>>().join(" "),
        value => cell_text(model, &value).into_owned(),
    }
}

fn csv(model: &Model, list: &dyn List, positions: &[usize], columns: &[usize]) -> String {
    let cell = |at: usize, column: usize| match list.value(model, at, column) {
        Value::Unknown | Value::AgeOver(_) => "?".to_owned(),
        value @ (Value::Names(_) | Value::Pairs(_) | Value::History(_)) => exact_text(model, value),
        value => match to_json(value) {
            Json::Null => String::new(),
            Json::String(text) => text,
            other => other.to_string(),
        },
    };
    let mut text = String::new();
    text.push_str(&csv_line(columns.iter().map(|column| field(model, list, *column))));
    for &at in positions {
        text.push_str(&csv_line(columns.iter().map(|column| cell(at, *column))));
    }
    text
}

fn csv_line(cells: impl Iterator<Item = impl AsRef<str>>) -> String {
    let cells: Vec<String> = cells.map(|cell| quoted(cell.as_ref()).into_owned()).collect();
    cells.join(",") + "\n"
}

/// A cell as RFC 4180 has it. Spreadsheets execute text that begins like a formula, and logs contain what strangers
/// send, so such text gets an apostrophe.
fn quoted(cell: &str) -> Cow<'_, str> {
    let is_formula = cell.trim_start().starts_with(['=', '+', '-', '@']) || cell.starts_with(['\t', '\r']);
    let cell = if is_formula { Cow::Owned(format!("'{cell}")) } else { Cow::Borrowed(cell) };
    if cell.contains([',', '"', '\n', '\r']) { format!("\"{}\"", cell.replace('"', "\"\"")).into() } else { cell }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_cells_are_quoted_and_never_formulas() {
        for (cell, expected) in [
            ("plain", "plain"),
            ("a, \"b\"", "\"a, \"\"b\"\"\""),
            ("two\nlines", "\"two\nlines\""),
            ("=HYPERLINK(\"x\")", "\"'=HYPERLINK(\"\"x\"\")\""),
            ("+1", "'+1"),
            ("-1", "'-1"),
            (" @SUM", "' @SUM"),
            ("\tx", "'\tx"),
            ("", ""),
        ] {
            assert_eq!(quoted(cell), expected, "{cell}");
        }
    }
}
