//! Reads the rows and the parts of pages as their user sees them, and the table of events in a report. Pure.

use agent_launcher::web::{Element, Page, unescaped};

use super::Statement;
use super::table::unquoted;
use crate::truth::details::fact;
use crate::truth::lists::{MARK, Row, row};

/// The rows of a page's table. `headers` has the titles of the columns to read, each with its name in a row.
pub(super) fn rows(page: &Page, headers: &[(&str, &str)]) -> Vec<Row> {
    let titles: Vec<String> = page.document.all("main thead th").into_iter().map(words).collect();
    let read = |line: &Element| {
        let mut row = Row::new();
        for (header, column) in headers {
            let cell = titles.iter().position(|title| title == header).and_then(|at| line.elements().nth(at));
            let cell = cell.unwrap_or_else(|| panic!("no column {header} on {page:?}"));
            row.insert((*column).to_owned(), if cell.name == "th" { name(cell, "a") } else { unquoted(words(cell)) });
            if *header == "STATUS" {
                row.insert(MARK.to_owned(), cell.text_of(".glyph"));
            }
        }
        if let Some(identity) = line.first(".identity") {
            row.insert("id".to_owned(), unquoted(identity.without(".tag").text()));
            row.insert("tags".to_owned(), texts(identity, ".tag"));
        }
        row
    };
    page.document.all("main tbody tr").into_iter().map(read).collect()
}

pub(super) fn node_parts(page: &Page) -> Vec<Row> {
    let document = &page.document;
    let status = document.first(".title .mark").map(words).unwrap_or_default();
    let mut parts = vec![fact("title", &name(document, "h1")), fact("status", &status)];
    let terms = document.all("main dt").into_iter().map(Element::text);
    // Agents choose the metadata with Consul's reserved prefix.
    let is_drawn_meta = |term: &str| term.starts_with("meta.") && !term.starts_with("meta.consul-");
    let terms = terms.filter(|term| term == "Address" || is_drawn_meta(term));
    parts.extend(terms.filter_map(|term| Some(fact(&term, &page.fact(&term)?.text()))));
    let check = |check: &Element, subject: &str| {
        let status = check.first(".mark").map(words).unwrap_or_default();
        let output = check.elements().last().map(Element::text).unwrap_or_default();
        row([("part", &"check"), ("name", &subject), ("status", &status), ("output", &output)])
    };
    let own = document.all("section[aria-labelledby=checks] .check").into_iter();
    parts.extend(own.map(|it| check(it, it.attribute("data-key").unwrap_or_default())));
    for instance in document.all("section[aria-labelledby=services] article") {
        let service = name(instance, "a");
        let address = instance.own_text();
        let tags = texts(instance, ".tag");
        parts.push(row([("part", &"instance"), ("name", &service), ("address", &address.trim()), ("tags", &tags)]));
        parts.extend(instance.all(".check").into_iter().map(|it| check(it, &service)));
    }
    let sessions = document.all("section[aria-labelledby=sessions] .check").into_iter();
    parts.extend(sessions.map(|it| row([("part", &"session"), ("name", &name(it, "a"))])));
    parts
}

pub(super) fn key_parts(page: &Page) -> Vec<Row> {
    // The first part of the title is the link to the root.
    let title = page.document.text_of("h1");
    let names: Vec<String> = title.split(" / ").skip(1).map(|name| unquoted(name.to_owned())).collect();
    let mut parts = vec![fact("title", &names.join("/"))];
    parts.extend(page.field("value").map(|value| fact("value", &value)));
    parts.extend(page.fact("Size").map(|size| fact("Size", &size.text())));
    parts.extend(page.fact("Locked by").map(|holder| fact("Locked by", &texts(holder, "a"))));
    parts
}

/// The rows of "Needs attention".
pub(super) fn statements(panel: &Element) -> Vec<Statement> {
    let statement = |line: &Element| Statement {
        place: "Needs attention on its page",
        subject: name(line, "th"),
        text: line.without("details").text_of("td.wide"),
        is_warning: false,
    };
    panel.all("tbody tr").into_iter().map(statement).collect()
}

/// The events of a report, oldest first.
pub(super) fn events(report: &str) -> Vec<Row> {
    let table = report.split_once("<h2>Events").and_then(|(_, rest)| rest.split_once("<tbody>"));
    let row = |html: &str| {
        let cells = html.split("</td>").map(text);
        let mut row: Row = ["time", "from", "kind", "text"].map(str::to_owned).into_iter().zip(cells).collect();
        let whole = row.get("text").cloned().unwrap_or_default();
        let repeated = whole.strip_suffix("x)").and_then(|rest| rest.rsplit_once(" ("));
        if let Some((text, times)) = repeated.filter(|(_, times)| times.parse::<u64>().is_ok()) {
            row.extend([("text", text), ("times", times)].map(|(name, cell)| (name.to_owned(), cell.to_owned())));
        }
        row
    };
    let mut rows: Vec<Row> = table.into_iter().flat_map(|(_, body)| body.split("<tr>").skip(1)).map(row).collect();
    rows.reverse();
    rows
}

pub(super) fn text(html: &str) -> String {
    unescaped(&html.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect::<String>())
}

/// The text without glyphs, as a screen reader has it.
fn words(element: &Element) -> String {
    element.without("[aria-hidden]").text()
}

fn name(parent: &Element, selector: &str) -> String {
    unquoted(parent.text_of(selector))
}

fn texts(parent: &Element, selector: &str) -> String {
    parent.all(selector).into_iter().map(Element::text).collect::<Vec<_>>().join(" ")
}
