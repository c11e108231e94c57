//! Finds a text in a value, or in the fields of a document, and quotes the places without secrets.

use console_plan::document::Fields;
use console_plan::document::secrets::HIDDEN;
use serde_json::Value;
use shared_cluster::deletion::short_id;
use shared_cluster::wording::short_name::is_uuid;
use shared_i18n::t;

use crate::inquiry::folder;

/// The fields that the servers derive. A text would be in them only by chance.
const DERIVED: [&str; 4] = ["Hash", "CreateTime", "CreatedAt", "UpdatedAt"];

/// The text to find. The case of ASCII letters counts only if it has a capital.
#[derive(Clone, Copy)]
pub(super) struct Needle<'a> {
    text: &'a str,
    has_capital: bool,
}

/// The first line of a value that has the text.
pub(super) struct Match {
    pub(super) line: usize,
    pub(super) excerpt: String,
    /// The first few of all such lines.
    pub(super) details: Vec<(String, String)>,
}

impl<'a> Needle<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { text, has_capital: text.bytes().any(|byte| byte.is_ascii_uppercase()) }
    }

    pub(super) fn find(self, line: &str) -> Option<usize> {
        // Skip a line that is shorter than the text, because `find` would read the whole text for it.
        if line.len() < self.text.len() {
            return None;
        }
        if self.has_capital { line.find(self.text) } else { line.to_ascii_lowercase().find(self.text) }
    }

    /// `key` is the name of the key or field, which can tell that the value is a secret.
    pub(super) fn in_value(self, key: &str, value: &[u8]) -> Option<Match> {
        let content = String::from_utf8_lossy(value);
        let lines = (1..).zip(content.lines());
        let matches: Vec<(usize, &str, usize)> =
            lines.filter_map(|(number, line)| Some((number, line, self.find(line)?))).collect();
        let &(number, line, at) = matches.first()?;
        let detail =
            |&(number, line, at): &(usize, &str, usize)| (t!("line {number}", number), folder::excerpt(line, at));
        let (excerpt, details) = match folder::placeholder(key, value) {
            Some(placeholder) => (placeholder, Vec::new()),
            None => (folder::excerpt(line, at), folder::first_lines(&matches, detail)),
        };
        Some(Match { line: number, excerpt, details })
    }

    /// The path and an excerpt of each field that has the text, such as `Meta.team`.
    pub(super) fn in_fields(self, fields: &Fields) -> Vec<(String, String)> {
        let mut found = Vec::new();
        for (name, value) in fields.iter().filter(|(name, _)| !DERIVED.contains(&name.as_str())) {
            self.collect(name, value, &mut found);
        }
        found
    }

    fn collect(self, path: &str, value: &Value, found: &mut Vec<(String, String)>) {
        match value {
            Value::String(text) if self.can_be_in(text) => {
                found.extend(self.in_value(path, text.as_bytes()).map(|it| (path.to_owned(), it.excerpt)));
            }
            Value::Array(items) => items.iter().for_each(|item| self.collect(path, item, found)),
            Value::Object(fields) => {
                fields.iter().for_each(|(name, value)| self.collect(&format!("{path}.{name}"), value, found));
            }
            _ => {}
        }
    }

    /// A UUID is found only by at least its first group, since many contain a short word such as `db`.
    fn can_be_in(self, text: &str) -> bool {
        if is_uuid(text) { self.text.starts_with(short_id(text)) } else { text != HIDDEN }
    }
}
