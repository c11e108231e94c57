//! Replaces the secrets of a document by a placeholder, and puts them back before a write.

use serde_json::Value;
use shared_i18n::t;

use super::Fields;

/// The placeholder for a secret. Consul's servers redact with the same text.
pub const HIDDEN: &str = "<hidden>";
const NEW: &str = "<new secret>";
/// The fields of Consul's records that hold credentials. Agents ignore the case of a name.
const FIELDS: [&str; 6] = ["SecretID", "Token", "ServiceAccountJWT", "OIDCClientSecret", "PrivateKey", "Header"];

/// The error if a document has a placeholder where the stored object has no secret that the token in use may read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", t!("{field} is hidden, and your token cannot read a stored value for it: type the secret", field = .0))]
pub struct UnknownSecret(String);

pub fn is_secret(field: &str) -> bool {
    FIELDS.iter().any(|secret| secret.eq_ignore_ascii_case(field))
}

pub fn hide(fields: &mut Fields) {
    replace(fields, HIDDEN);
}

/// Hides the secrets that were typed into a hidden document, so that a diff shows only that they change.
pub fn hide_new(fields: &mut Fields) {
    replace(fields, NEW);
}

/// Replaces each placeholder by the stored value at the same place.
pub fn restore(fields: &mut Fields, stored: Option<&Fields>) -> Result<(), UnknownSecret> {
    for (name, value) in fields {
        let stored = stored.and_then(|stored| stored.get(name));
        if is_secret(name) && *value == HIDDEN {
            *value = stored.filter(|it| **it != HIDDEN).ok_or_else(|| UnknownSecret(name.clone()))?.clone();
        } else {
            restore_within(value, stored)?;
        }
    }
    Ok(())
}

fn restore_within(value: &mut Value, stored: Option<&Value>) -> Result<(), UnknownSecret> {
    match value {
        Value::Object(fields) => restore(fields, stored.and_then(Value::as_object)),
        Value::Array(items) => {
            // The items of a list may have moved, so the position of an item does not tell which stored secret belongs
            // to it.
            let stored_items = stored.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
            for item in items {
                let mut same = stored_items.iter().filter(|stored| hidden(stored) == *item);
                let only = same.next().filter(|first| same.all(|other| other == *first));
                restore_within(item, only)?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn hidden(value: &Value) -> Value {
    let mut value = value.clone();
    replace_within(&mut value, HIDDEN);
    value
}

fn replace(fields: &mut Fields, placeholder: &str) {
    for (name, value) in fields {
        let has_content = !value.is_null() && *value != "" && *value != HIDDEN;
        // The secret headers of a check are a JSON object. A list called `Header` has the conditions of a route or an
        // intention, and is no secret.
        let is_condition = name == "Header" && value.is_array();
        if is_secret(name) && has_content && !is_condition {
            *value = placeholder.into()
        } else {
            replace_within(value, placeholder)
        }
    }
}

fn replace_within(value: &mut Value, placeholder: &str) {
    match value {
        Value::Object(fields) => replace(fields, placeholder),
        Value::Array(items) => items.iter_mut().for_each(|item| replace_within(item, placeholder)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::document::fields;

    #[test]
    fn headers_are_hidden_unless_they_are_conditions() {
        let conditions = json!({"Header": [{"Name": "x-debug", "Exact": "1"}]});
        let mut document = fields(json!({"Match": conditions, "Checks": [{"header": {"Authorization": ["x"]}}]}));
        hide(&mut document);
        assert_eq!(document, fields(json!({"Match": conditions, "Checks": [{"header": HIDDEN}]})));
    }

    #[test]
    fn placeholder_gets_the_stored_secret_of_its_own_place_or_fails() {
        let item = |name: &str, token: &str| json!({"Name": name, "Token": token});
        let cases = [
            (item("b", HIDDEN), item("a", "s"), Some(item("b", "s"))),
            (item("a", "new"), item("a", "s"), Some(item("a", "new"))),
            (item("a", HIDDEN), item("a", HIDDEN), None),
            (item("a", HIDDEN), json!({}), None),
            (
                json!({"L": [item("b", HIDDEN)]}),
                json!({"L": [item("a", "1"), item("b", "2")]}),
                Some(json!({"L": [item("b", "2")]})),
            ),
            (json!({"L": [item("c", HIDDEN)]}), json!({"L": [item("a", "1")]}), None),
        ];
        for (edited, stored, expected) in cases {
            let mut edited = fields(edited);
            let result = restore(&mut edited, stored.as_object());
            assert_eq!(result.ok().map(|()| edited), expected.map(fields), "{stored}");
        }
    }
}
