//! A document as the text in an editor: the rules of a policy, and JSON for all other types.

use serde_json::{Value, json};
use shared_i18n::t;
use shared_text::encoding;

use super::{Fields, ObjectType, fields, text_of};

/// The example that the editor shows for a policy without rules. It is never stored.
const EXAMPLE: &str = r#"# key_prefix "app/" { policy = "read" }
# service "web" { policy = "write" }
# node_prefix "" { policy = "read" }
"#;

/// Why an edited text is no valid document. No variant quotes the text, which may contain a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    #[error("{}", t!("invalid JSON: {error}", error = .0))]
    Syntax(String),
    #[error("{}", t!("the text must be one JSON object"))]
    NoObject,
    #[error("{}", t!("give the field {field} a text", field = .0))]
    Missing(&'static str),
    #[error("{}", t!("invalid rules: {error}", error = .0))]
    Rules(String),
}

/// The name of the file, by which editors recognise the syntax.
pub fn file_name(object: ObjectType) -> String {
    let extension = if object == ObjectType::Policy { "hcl" } else { "json" };
    format!("{object:?}.{extension}").to_lowercase()
}

pub fn render(object: ObjectType, document: &Fields) -> String {
    match (object, text_of(document, "Rules")) {
        (ObjectType::Policy, "") => EXAMPLE.to_owned(),
        (ObjectType::Policy, rules) => rules.to_owned(),
        _ => format!("{:#}\n", Value::Object(document.clone())),
    }
}

/// Parses an edited text into the fields of a document.
pub fn parse(object: ObjectType, text: &str) -> Result<Fields, TextError> {
    if object == ObjectType::Policy {
        // Blank lines stand for the example, so that an error names the line of the editor.
        let numbered = text.replace(EXAMPLE, &"\n".repeat(EXAMPLE.lines().count()));
        shared_acl::validate(&numbered).map_err(|error| TextError::Rules(error.to_string()))?;
        return Ok(fields(json!({ "Rules": text.replace(EXAMPLE, "") })));
    }
    // The editor returns its file unchanged, since that may be the value of a key.
    let value = serde_json::from_str(&encoding::decode_lossy(text.as_bytes()).text);
    let Value::Object(document) = value.map_err(|error| TextError::Syntax(error.to_string()))? else {
        return Err(TextError::NoObject);
    };
    match object.required().iter().find(|field| text_of(&document, field).is_empty()) {
        Some(field) => Err(TextError::Missing(field)),
        None => Ok(document),
    }
}

/// The text with the changes of both sides. `None` if they have changed the same field, or a text is invalid.
pub fn merge(object: ObjectType, base: &str, mine: &str, theirs: &str) -> Option<String> {
    if theirs == base || theirs == mine {
        return Some(mine.to_owned());
    }
    if mine == base {
        return Some(theirs.to_owned());
    }
    let base = parse(object, base).ok()?;
    let mine = parse(object, mine).ok()?;
    let theirs = parse(object, theirs).ok()?;
    let mut merged = Fields::new();
    for name in theirs.keys().chain(mine.keys()) {
        let value = match [&base, &mine, &theirs].map(|side| side.get(name)) {
            [base, mine, theirs] if mine == base => theirs,
            [base, mine, theirs] if theirs == base || theirs == mine => mine,
            _ => return None,
        };
        merged.extend(value.map(|value| (name.clone(), value.clone())));
    }
    Some(render(object, &merged))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_in_rules_counts_the_lines_of_the_example() {
        let error = |text: &str| parse(ObjectType::Policy, text).expect_err("invalid rules");
        assert_eq!(error(&format!("{EXAMPLE}key = = 1")), error("#\n#\n#\nkey = = 1"));
        assert_ne!(error(&format!("{EXAMPLE}key = = 1")), error("key = = 1"));
    }

    #[test]
    fn changes_of_different_fields_merge_and_those_of_one_field_conflict() {
        let base = r#"{"A": 1, "B": 1}"#;
        for (mine, theirs, expected) in [
            (r#"{"A": 2, "B": 1}"#, r#"{"A": 1, "B": 3}"#, Some(json!({"A": 2, "B": 3}))),
            (r#"{"B": 1, "C": 2}"#, r#"{"A": 1}"#, Some(json!({"C": 2}))),
            (r#"{"A": 2, "B": 1}"#, r#"{"A": 3, "B": 1}"#, None),
            (r#"{"B": 1}"#, r#"{"A": 3, "B": 1}"#, None),
            ("{", r#"{"A": 3, "B": 1}"#, None),
        ] {
            let expected = expected.map(|it| render(ObjectType::Role, &fields(it)));
            assert_eq!(merge(ObjectType::Role, base, mine, theirs), expected, "{mine} {theirs}");
        }
    }
}
