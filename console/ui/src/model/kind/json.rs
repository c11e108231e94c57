//! The selected object as JSON.

use crate::messages::json_request::JsonRequest;
use crate::model::{Model, export};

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
    use crate::messages::json_request::LINES_MAX;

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
