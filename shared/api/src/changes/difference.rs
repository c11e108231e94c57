//! The fields in which two versions of a service, policy or role differ.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Fields that change with every update.
const BOOKKEEPING: [&str; 3] = ["CreateIndex", "ModifyIndex", "Hash"];
/// The most bytes of names and texts in one difference.
const BYTES_MAX: usize = 16 << 10;
/// The equal lines that are kept before the first changed one. They show the block that a rule belongs to.
const CONTEXT_LINES: usize = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Difference {
    pub fields: Vec<FieldChange>,
    /// The number of changed fields that are left out for their size.
    pub omitted: usize,
}

/// A field with its texts, of which a list has one line for each item. The text of a missing field is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FieldChange {
    /// The path of the field, such as `Meta.version`.
    pub name: String,
    pub before: String,
    pub after: String,
}

impl Difference {
    /// Compares two objects in the JSON of Consul's API. `None` if one is no JSON.
    pub fn between(before: &[u8], after: &[u8]) -> Option<Self> {
        let before = fields(before)?;
        let after = fields(after)?;
        let mut difference = Self::default();
        let mut room = BYTES_MAX;
        for name in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [old, new] = [&before, &after].map(|fields| fields.get(name).map_or("", String::as_str));
            if old == new {
                continue;
            }
            let field = FieldChange::new(name, old, new);
            match room.checked_sub(field.bytes()) {
                Some(rest) => {
                    room = rest;
                    difference.fields.push(field);
                }
                None => difference.omitted += 1,
            }
        }
        Some(difference)
    }

    pub(super) fn bytes(&self) -> usize {
        self.fields.iter().map(FieldChange::bytes).sum()
    }
}

impl FieldChange {
    /// Leaves out the equal lines at both ends of the texts.
    fn new(name: &str, before: &str, after: &str) -> Self {
        let [old, new] = [before, after].map(|text| text.split('\n').collect::<Vec<_>>());
        let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
        let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
        let kept = |lines: &[&str]| lines[head.saturating_sub(CONTEXT_LINES)..lines.len() - tail].join("\n");
        Self { name: name.to_owned(), before: kept(&old), after: kept(&new) }
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.name.len() + self.before.len() + self.after.len()
    }
}

fn fields(json: &[u8]) -> Option<BTreeMap<String, String>> {
    let Ok(Value::Object(object)) = serde_json::from_slice(json) else { return None };
    let mut fields = BTreeMap::new();
    let mut waiting: Vec<_> = object.into_iter().filter(|(name, _)| !BOOKKEEPING.contains(&name.as_str())).collect();
    while let Some((path, value)) = waiting.pop() {
        match value {
            Value::Object(inner) => waiting.extend(inner.into_iter().map(|(name, it)| (format!("{path}.{name}"), it))),
            value => drop(fields.insert(path, text(&value))),
        }
    }
    Some(fields)
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join("\n"),
        // A link to a policy is known by its name.
        Value::Object(link) if link.contains_key("ID") && link.contains_key("Name") => text(&link["Name"]),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn between(before: &Value, after: &Value) -> Difference {
        Difference::between(before.to_string().as_bytes(), after.to_string().as_bytes()).expect("objects")
    }

    #[track_caller]
    fn check(before: &Value, after: &Value, expected: &[[&str; 3]]) {
        let fields = between(before, after).fields;
        assert_eq!(fields.iter().map(|it| [&*it.name, &*it.before, &*it.after]).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_changed_fields_and_lines_are_kept() {
        check(&json!({"Tags": null, "ModifyIndex": 1}), &json!({"Tags": [], "Meta": {}, "ModifyIndex": 2}), &[]);
        check(&json!({"Meta": {"a": "1", "b": "1"}}), &json!({"Meta": {"a": "1", "b": "2"}}), &[["Meta.b", "1", "2"]]);
        check(&json!({"Port": 80}), &json!({}), &[["Port", "80", ""]]);
        check(&json!({"Rules": "a\nb\nc\nd"}), &json!({"Rules": "a\nb\nx\nd"}), &[["Rules", "b\nc", "b\nx"]]);
        check(&json!({"Tags": ["a"]}), &json!({"Tags": ["a", "a"]}), &[["Tags", "a", "a\na"]]);
        check(&json!({}), &json!({"Policies": [{"ID": "1", "Name": "ops"}]}), &[["Policies", "", "ops"]]);
    }

    #[test]
    fn a_large_field_is_counted_and_leaves_room_for_the_others() {
        let difference = between(&json!({}), &json!({"A": "x".repeat(BYTES_MAX), "B": 1}));
        assert_eq!((difference.fields.len(), difference.omitted), (1, 1));
    }
}
