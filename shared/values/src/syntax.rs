//! Notices when an edit turns valid JSON, HCL or YAML into text that is no longer valid.

use yaml_rust2::parser::{Event, Parser};

/// Checks a text against one language. Returns whether the text is a document of that language, or its syntax error. A
/// plain word or number is not a document in any language.
type Check = fn(&str) -> Result<bool, String>;

/// The languages in the order in which they are tried. JSON comes first, since it is also valid HCL and YAML.
const LANGUAGES: [(&str, Check); 3] = [("JSON", json), ("HCL", hcl), ("YAML", yaml)];

/// The language and the error, if `before` is valid in a language and `after` is not.
pub(crate) fn regression(before: &str, after: &str) -> Option<(&'static str, String)> {
    let (language, check) = LANGUAGES.into_iter().find(|(_, check)| check(before) == Ok(true))?;
    check(after).err().map(|error| (language, error))
}

/// The error in a value that is meant to be JSON, by its key or its beginning.
pub(crate) fn broken_json(key: &str, text: &str) -> Option<String> {
    let start: String = text.split_whitespace().flat_map(str::chars).take(2).collect();
    let is_meant = key.ends_with(".json") || ["{\"", "[{", "[\""].contains(&start.as_str());
    if is_meant { json(text).err() } else { None }
}

fn json(text: &str) -> Result<bool, String> {
    serde_json::from_str::<serde::de::IgnoredAny>(text).map_err(|error| error.to_string())?;
    Ok(text.trim_start().starts_with(['{', '[']))
}

fn hcl(text: &str) -> Result<bool, String> {
    shared_hcl::parse(text).map(|keys| !keys.is_empty()).map_err(|error| error.to_string())
}

/// Checks YAML by its parser's events only, so that aliases are not expanded.
fn yaml(text: &str) -> Result<bool, String> {
    let mut parser = Parser::new_from_str(text);
    let mut has_structure = false;
    loop {
        match parser.next_token().map_err(|error| error.to_string())?.0 {
            Event::StreamEnd => return Ok(has_structure),
            Event::MappingStart(..) | Event::SequenceStart(..) => has_structure = true,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::regression;

    #[track_caller]
    fn check(before: &str, after: &str, expected: Option<&str>) {
        let warning = regression(before, after);
        assert_eq!(warning.as_ref().map(|(language, _)| *language), expected, "{warning:?}");
    }

    #[test]
    fn only_a_lost_syntax_is_a_warning() {
        check(r#"{"a": 1}"#, r#"{"a": 1,}"#, Some("JSON"));
        check(r#"{"a": 1}"#, r#"{"a": 2}"#, None);
        check("a = 1\nb { c = \"d\" }", "a = 1\nb { c = \"d }", Some("HCL"));
        check("a: 1\nb:\n  - c", "a: 1\n b: [c", Some("YAML"));
        check("a: 1", "a: 2", None);
        check("42", "forty {", None);
        check("{broken", "{still broken", None);
    }
}
