//! An object as the agent returns it, without its secrets.

use console_plan::document::secrets;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shared_cluster::wording::check_output;
use shared_i18n::t;

use crate::model::{Model, export};

const LINES_MAX: usize = 2_000;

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

/// The request for the selected object, if an agent can answer it.
pub(crate) fn request(model: &Model) -> Option<JsonRequest> {
    if model.playhead.is_none() && model.cluster.is_live() { (model.focused().json)(model) } else { None }
}

/// The JSON of the selected object, once the response has arrived. For an object without a request, it has the columns
/// of its row.
pub(crate) fn text(model: &Model) -> Option<String> {
    if request(model).is_none() {
        return Some(format!("{:#}", export::selected_object(model, model.focused().list?)?));
    }
    let (_, response) = model.cluster.private.lookup.as_ref()?;
    Some(response.as_ref()?.first()?.value.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_object_is_found_in_a_list_and_loses_its_secrets_at_any_depth() {
        let rows =
            json!([{"ID": "a"}, {"ID": "b", "SecretID": "x", "Token": "", "Checks": [{"Header": {"A": ["x"]}}]}]);
        let text = JsonRequest::new("/").with("ID", "b").text(rows);
        let expected = json!({"ID": "b", "SecretID": "<hidden>", "Token": "", "Checks": [{"Header": "<hidden>"}]});
        assert_eq!(text, format!("{expected:#}"));
    }

    #[test]
    fn the_url_of_an_external_check_is_masked() {
        let check = |url: &str| json!({"Output": format!("HTTP GET {url}: 200 OK"), "Definition": {"HTTP": url}});
        let text = JsonRequest::new("/").text(check("http://me:hush@db/?token=hush"));
        assert_eq!(text, format!("{:#}", check("http://***@db/?token=***")));
    }

    #[test]
    fn a_long_response_says_that_it_is_cut() {
        let text = JsonRequest::new("/").text(json!(vec![0; LINES_MAX]));
        assert_eq!(text.lines().skip(LINES_MAX).collect::<Vec<_>>(), ["cut after 2000 lines"]);
    }
}
