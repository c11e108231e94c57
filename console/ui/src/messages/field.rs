//! A field in the details of an object. It has a status, and may link to another object.

use serde::{Deserialize, Serialize};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::health::Health;

use super::object::ObjectRef;

/// The most fields of a lookup that a popup shows.
pub const FIELDS_MAX: usize = 500;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub label: String,
    /// The status, drawn before the value.
    pub mark: Option<Mark>,
    pub value: String,
    /// Worst health in each part of a period, drawn after the value; `None` where it was not observed.
    pub history: Vec<Option<Health>>,
    pub link: Option<Box<ObjectRef>>,
}

impl Field {
    pub fn new(label: &str, value: impl Into<String>) -> Self {
        Self { label: label.to_owned(), value: value.into(), ..Self::default() }
    }

    pub(crate) fn marked(self, mark: Mark) -> Self {
        Self { mark: Some(mark), ..self }
    }

    pub(crate) fn linked(self, target: impl Into<Option<ObjectRef>>) -> Self {
        Self { link: target.into().map(Box::new), ..self }
    }

    /// One field for each value with its link, or one that says "none".
    pub(crate) fn list(label: &str, values: impl Iterator<Item = (String, Option<ObjectRef>)>) -> Vec<Self> {
        let fields: Vec<Self> =
            values.take(FIELDS_MAX).map(|(value, link)| Self::new(label, value).linked(link)).collect();
        if fields.is_empty() { vec![Self::new(label, t!("none"))] } else { fields }
    }
}
