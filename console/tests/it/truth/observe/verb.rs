//! Runs verbs, and reads what they print.

use serde_json::Value;

use super::{Table, table};
use crate::pty::run_without_terminal;
use crate::truth::console::now;
use crate::truth::lists::Row;
use crate::truth::site::Site;

pub(super) struct Output {
    pub(super) code: i32,
    pub(super) text: String,
    /// Standard error, and the line that names a missing permission.
    pub(super) remarks: String,
}

pub(super) fn run(site: &Site, token: &str, arguments: &[&str]) -> Output {
    let home = site.directory.path().to_str().expect("UTF-8");
    let environment = [("CONSUL_HTTP_TOKEN", token), ("TZ", "UTC"), ("HOME", home)];
    let (code, all) = run_without_terminal(&environment, &[arguments, &["--addr", &site.http(&site.asked)]].concat());
    let is_remark = |line: &&str| line.starts_with("console: ") || line.starts_with("?: ");
    let (remarks, text): (Vec<&str>, Vec<&str>) = all.lines().partition(is_remark);
    Output { code: code.expect("an exit code"), text: text.join("\n"), remarks: remarks.join("\n") }
}

impl Output {
    /// Returns `null` if the verb has printed nothing.
    pub(super) fn json(&self) -> Value {
        if self.text.is_empty() {
            return Value::Null;
        }
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error} in:\n{}", self.text))
    }

    pub(super) fn json_table(self) -> Table {
        let json = self.json();
        let mut table = self.with_rows(rows(&json));
        if json.is_null() {
            table.remarks += " ?";
        }
        table
    }

    pub(super) fn text_table(self) -> Table {
        let lines: Vec<_> = self.text.lines().map(table::line).collect();
        let rows = table::rows(&lines.iter().map(Vec::as_slice).collect::<Vec<_>>(), &[]);
        self.with_rows(rows)
    }

    pub(super) fn with_rows(&self, rows: Vec<Row>) -> Table {
        Table { rows, remarks: self.remarks.clone(), code: Some(self.code), at: now() }
    }
}

/// The objects of a JSON list, with their fields' names in lower case.
pub(super) fn rows(list: &Value) -> Vec<Row> {
    let objects = list.as_array().into_iter().flatten().filter_map(Value::as_object);
    objects.map(|fields| fields.iter().map(|(name, value)| (name.to_lowercase(), text(value))).collect()).collect()
}

/// The text of `null`, which stands for both an unknown and an empty value.
pub(in crate::truth) const NULL: &str = "null";

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}
