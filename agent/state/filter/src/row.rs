//! The rows that a filter tests. It asks only for the fields that its selectors name, so a record need not be converted.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

pub trait Row {
    /// The value of a field of the row's schema, by its name in Consul's JSON.
    fn field(&self, name: &str) -> Field<'_>;
}

pub enum Field<'a> {
    /// Counts as an empty value of any type, since Go omits those from its JSON.
    Missing,
    Text(&'a str),
    Texts(&'a [String]),
    Map(&'a BTreeMap<String, String>),
    Row(&'a dyn Row),
    Rows(Vec<&'a dyn Row>),
    Json(Cow<'a, Value>),
}

impl Row for Value {
    fn field(&self, name: &str) -> Field<'_> {
        self.get(name).map_or(Field::Missing, Field::from)
    }
}

impl<T: Row> Row for Arc<T> {
    fn field(&self, name: &str) -> Field<'_> {
        T::field(self, name)
    }
}

impl<'a> From<&'a Value> for Field<'a> {
    fn from(value: &'a Value) -> Self {
        Self::Json(Cow::Borrowed(value))
    }
}

impl From<Value> for Field<'_> {
    fn from(value: Value) -> Self {
        Self::Json(Cow::Owned(value))
    }
}

impl<'a> Field<'a> {
    pub fn rows<T: Row>(rows: &'a [T]) -> Self {
        Self::Rows(rows.iter().map(|row| row as &dyn Row).collect())
    }

    /// A field of an object, or the value of a map's key.
    pub(super) fn get(&self, name: &str) -> Option<Field<'_>> {
        match self {
            Self::Map(map) => map.get(name).map(|text| Field::Text(text)),
            Self::Row(row) => Some(row.field(name)),
            Self::Json(value) => value.get(name).map(Field::from),
            Self::Missing | Self::Text(_) | Self::Texts(_) | Self::Rows(_) => None,
        }
    }

    /// Whether this is a list with an element that passes `test`.
    pub(super) fn has_element(&self, test: &dyn Fn(&Field<'_>) -> bool) -> bool {
        match self {
            Self::Texts(texts) => texts.iter().any(|text| test(&Field::Text(text))),
            Self::Rows(rows) => rows.iter().any(|row| test(&Field::Row(*row))),
            Self::Json(value) => value.as_array().into_iter().flatten().any(|element| test(&element.into())),
            Self::Missing | Self::Text(_) | Self::Map(_) | Self::Row(_) => false,
        }
    }

    /// Whether this is no list or map with an element.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Map(map) => map.is_empty(),
            Self::Json(value) if let Some(map) = value.as_object() => map.is_empty(),
            _ => !self.has_element(&|_| true),
        }
    }

    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => self.json()?.as_str(),
        }
    }

    pub(super) fn json(&self) -> Option<&Value> {
        if let Self::Json(value) = self { Some(value) } else { None }
    }
}
