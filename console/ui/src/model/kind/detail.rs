//! The details of an object as data: sections of fields.

use shared_i18n::t;
use shared_lists::value::Value;
use shared_text::format;
use shared_time::WallTime;

use super::column::cell_text;
use crate::messages::field::Field;
use crate::messages::object::ObjectRef;
use crate::model::Model;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Detail {
    pub title: String,
    pub sections: Vec<Vec<Field>>,
    /// The index at which the section with the result of a lookup is inserted. `None` appends it.
    pub(crate) lookup_at: Option<usize>,
}

impl Detail {
    pub(crate) fn new(title: impl Into<String>, fields: Vec<Field>) -> Self {
        Self { title: title.into(), sections: vec![fields], lookup_at: None }
    }

    pub(crate) fn begin_section(&mut self) {
        self.sections.push(Vec::new());
    }

    pub(crate) fn push(&mut self, field: Field) {
        self.extend([field]);
    }

    /// Appends fields to the last section of the details.
    pub(crate) fn extend(&mut self, fields: impl IntoIterator<Item = Field>) {
        if let Some(section) = self.sections.last_mut() {
            section.extend(fields);
        }
    }

    pub fn fields(&self) -> impl Iterator<Item = &Field> {
        self.sections.iter().flatten()
    }

    pub fn links(&self) -> impl Iterator<Item = &ObjectRef> {
        self.fields().filter_map(|field| field.link.as_deref())
    }
}

/// The request for fields that the row of an object lacks. Each function gets the ID of the object.
#[derive(Clone, Copy)]
pub struct DetailRequest {
    pub path: fn(&str) -> String,
    pub query: fn(&str) -> Option<(&'static str, &str)>,
    /// Whether a response with status 404 is treated as an empty list, instead of as an error.
    pub may_be_missing: bool,
    pub decode: fn(&str, &[u8]) -> serde_json::Result<Vec<Field>>,
}

/// How long a state has lasted: `3m`, or `at least 3m` if [`Value::since`] gives only a lower bound.
pub(crate) fn duration_text(model: &Model, since: Option<WallTime>, known_since: Option<WallTime>) -> Option<String> {
    Some(match Value::since(model.cluster.now, since, known_since)? {
        Value::AgeOver(at) => t!("at least {age}", age = age_text(model, Some(at))),
        age => cell_text(model, &age).into_owned(),
    })
}

/// The time since `since`, or `?` if that is unknown.
pub(crate) fn age_text(model: &Model, since: Option<WallTime>) -> String {
    since.map_or("?".to_owned(), |at| format::age_whole(model.cluster.now.micros_since(at)))
}
