//! Reads the lists of the web UI, and the table of events in a report.

use super::Table;
use crate::truth::console::now;
use crate::truth::lists::Row;
use crate::truth::site::{Site, escaped};

/// Reads the keys of a list's rows, on all of its pages.
pub(super) fn list(site: &Site, token: &str, path: &str, key: &[&str], filter: &str) -> Table {
    let mut rows: Vec<Row> = Vec::new();
    for page in 1.. {
        let line = format!("GET /ui/dc1/{path}?filter={}&page={page}", escaped(filter));
        let html = site.send(&site.asked, token, &line, "");
        for rest in html.split(r#"<tr data-key=""#).skip(1) {
            let whole = unescaped(rest.split('"').next().unwrap_or_default());
            // The filter of a folder also searches its subfolders, which no other view of it does.
            if path != "kv/" || !whole.trim_end_matches('/').contains('/') {
                let parts = key.iter().zip(whole.splitn(key.len(), '/'));
                rows.push(parts.map(|(column, text)| ((*column).to_owned(), text.to_owned())).collect());
            }
        }
        if !html.contains(r#"rel="next""#) {
            break;
        }
    }
    Table { rows, remarks: String::new(), code: None, at: now() }
}

/// The events of a report, oldest first.
pub(super) fn events(report: &str) -> Vec<Row> {
    let table = report.split_once("<h2>Events").and_then(|(_, rest)| rest.split_once("<tbody>"));
    let row = |html: &str| {
        let cells = html.split("</td>").map(text);
        ["time", "from", "kind", "text"].map(str::to_owned).into_iter().zip(cells).collect()
    };
    let mut rows: Vec<Row> = table.into_iter().flat_map(|(_, body)| body.split("<tr>").skip(1)).map(row).collect();
    rows.reverse();
    rows
}

pub(super) fn text(html: &str) -> String {
    unescaped(&html.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect::<String>())
}

fn unescaped(html: &str) -> String {
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&#39;", "'"), ("&amp;", "&")];
    entities.into_iter().fold(html.to_owned(), |text, (entity, symbol)| text.replace(entity, symbol))
}
