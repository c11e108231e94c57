//! The name of a field, resolved for one list, and the groups into which it divides the rows.
//!
//! The term `field==value` admits exactly the rows of one group, so a group can go wherever a filter can.

use std::borrow::Cow;

use super::syntax::{is_in_field_name, quote};
use super::{Values, text_test};
use crate::field::Field;
use crate::value::{self, Now, Value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    /// The indexes of the fields with this name; at least one.
    pub(super) fields: Vec<usize>,
    /// The key in a name such as `meta.rack`.
    pub(super) key: Option<String>,
}

impl Selector {
    /// Returns `None` if the list has no such field. For `is_alias`, see [`Filter::with_aliases`].
    ///
    /// [`Filter::with_aliases`]: super::Filter::with_aliases
    pub fn parse(name: &str, fields: &[Field], is_alias: &dyn Fn(&str, usize) -> bool) -> Option<Self> {
        if name.is_empty() || !name.chars().all(is_in_field_name) {
            return None;
        }
        let name = text_test::fold(name);
        let select = |is_selected: &dyn Fn(usize) -> bool| (0..fields.len()).filter(|at| is_selected(*at)).collect();
        let named: Vec<usize> = select(&|at| fields[at].names.contains(&&*name) || is_alias(&name, at));
        if !named.is_empty() {
            return Some(Self { fields: named, key: None });
        }
        let key = fields.iter().find_map(|field| field.key_in(&name))?;
        Some(Self { fields: select(&|at| fields[at].key_in(&name) == Some(key)), key: Some(key.to_owned()) })
    }

    /// Whether the name stands for the field with this index.
    pub fn names(&self, field: usize) -> bool {
        self.fields.contains(&field)
    }

    /// The values of the groups that a row belongs to: one for each of its tags or pairs, and otherwise exactly one.
    /// The first field with this name counts, and for a key the first that has it.
    pub fn groups<'a>(&self, values: Values<'_, 'a>) -> Vec<Value<'a>> {
        if let Some(key) = &self.key {
            let found = self.fields.iter().find_map(|at| of_key(values(*at), key));
            return vec![found.unwrap_or(Value::Empty)];
        }
        let mut groups = match values(self.fields[0]) {
            Value::Names(mut names) => {
                names.sort_unstable();
                names.dedup();
                names.into_iter().map(Value::from).collect()
            }
            Value::Pairs(map) => value::pairs(map).map(Value::from).collect(),
            value => vec![value],
        };
        if groups.is_empty() {
            groups.push(Value::Empty);
        }
        groups
    }
}

/// The exact text that identifies the group of a value: empty for no value, and `?` for an unknown one.
pub fn group_label<'a>(value: &Value<'a>, now: Now) -> Cow<'a, str> {
    match value {
        Value::Name(text) | Value::Text(text) => text.clone(),
        Value::Status(text, _) | Value::Span(text) => (*text).into(),
        Value::Count(n) | Value::Bytes(n) | Value::Bar(n, _) => n.to_string().into(),
        Value::Inapplicable => "".into(),
        value => value.text(now),
    }
}

/// The term that admits the rows of the group with this label.
pub fn group_term(field: &str, label: &str) -> String {
    format!("{field}=={}", quote(label))
}

fn of_key<'a>(pairs: Value<'a>, key: &str) -> Option<Value<'a>> {
    let Value::Pairs(map) = pairs else { return (pairs == Value::Unknown).then_some(pairs) };
    let found = map.iter().find(|(name, value)| !value.is_empty() && text_test::fold(name) == key);
    found.map(|(_, value)| value.as_str().into())
}
