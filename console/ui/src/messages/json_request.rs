//! The request for an object as the agent returns it, without its secrets.

use console_plan::document::secrets;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shared_i18n::t;
use shared_lists::check_output;

pub(crate) const LINES_MAX: usize = 2_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JsonRequest {
    pub path: String,
    /// If the response is a list: the fields by which the object is found in it, with their values.
    identity: Vec<(String, String)>,
    /// The name of a field that is hidden in addition to the usual secrets.
    hidden: Option<String>,
}

impl JsonRequest {
    pub(crate) fn new(path: impl Into<String>) -> Self {
        Self { path: path.into(), ..Self::default() }
    }

    pub(crate) fn with(mut self, field: &str, value: &str) -> Self {
        self.identity.push((field.to_owned(), value.to_owned()));
        self
    }

    pub(crate) fn hiding(self, field: &str) -> Self {
        Self { hidden: Some(field.to_owned()), ..self }
    }

    /// The object of this response, indented.
    pub fn text(&self, response: Value) -> String {
        let is_it =
            |row: &Value| self.identity.iter().all(|(field, value)| row[field].as_str().unwrap_or_default() == value);
        let mut object = match response {
            Value::Array(rows) if !self.identity.is_empty() => rows.into_iter().find(is_it).unwrap_or_default(),
            whole => whole,
        };
        self.redact(&mut object);
        let text = format!("{object:#}");
        match text.match_indices('\n').nth(LINES_MAX - 1) {
            Some((end, _)) => format!("{}\n{}", &text[..end], t!("cut after {count} lines", count = LINES_MAX)),
            None => text,
        }
    }

    fn redact(&self, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.redact(item)),
            Value::Object(fields) => {
                for (name, value) in fields {
                    let is_secret = secrets::is_secret(name) || self.hidden.as_ref() == Some(name);
                    let is_empty = value.is_null() || *value == "";
                    match (name.as_str(), value) {
                        (_, value) if is_secret && !is_empty => *value = secrets::HIDDEN.into(),
                        ("HTTP", Value::String(url)) => *url = shared_go::url::masked(url),
                        ("Output", Value::String(output)) => *output = check_output::masked(output),
                        (_, value) => self.redact(value),
                    }
                }
            }
            _ => {}
        }
    }
}
