//! The fields of a policy that are edited in the dialog, since the editor has only its rules.

use console_plan::document::{Fields, ObjectType, text_of};
use serde_json::Value;
use shared_api::acl::PolicyStub;
use shared_i18n::t;

use crate::model::Model;
use crate::subjects::access::actions::split_words;

/// A field of a document, as one line of text.
pub(super) struct Input {
    pub(super) field: &'static str,
    pub(super) label: fn() -> &'static str,
    /// Whether the field is a list, whose items are entered as separate words.
    is_list: bool,
}

const INPUTS: [Input; 3] = [
    Input { field: "Name", label: || t!("Name"), is_list: false },
    Input { field: "Description", label: || t!("Description"), is_list: false },
    Input { field: "Datacenters", label: || t!("Only in the datacenters"), is_list: true },
];

impl Input {
    pub(super) fn all(object: ObjectType) -> &'static [Self] {
        if object == ObjectType::Policy { &INPUTS } else { &[] }
    }

    pub(super) fn text(&self, document: &Fields) -> String {
        match document.get(self.field) {
            Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "),
            _ => text_of(document, self.field).to_owned(),
        }
    }

    pub(super) fn value(&self, text: &str) -> Value {
        if self.is_list { split_words(text).collect() } else { text.trim().into() }
    }
}

/// Why the policy with this ID cannot have this name.
pub(super) fn name_objection(model: &Model, id: &str, name: &str) -> Option<String> {
    if !shared_acl::is_policy_name(name) {
        return Some(t!("give a name of letters, digits, - and _").to_owned());
    }
    let mut others = model.cluster.resources.rows::<PolicyStub>().iter().filter(|other| other.id != id);
    others.any(|other| other.name.eq_ignore_ascii_case(name)).then(|| t!("a policy named {name} exists already", name))
}
