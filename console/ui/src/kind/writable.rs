//! Kinds whose objects the API can write. `E`, `e` and `X` follow from this declaration.

use console_objects::ObjectType;

use super::ObjectKind;
use super::resource::Resource;
use crate::actions::marks;
use crate::connection::AgentKind;
use crate::keymap::KeySet;
use crate::model::Model;

#[derive(Clone, Copy)]
pub struct Writable {
    /// Has the paths, the template and the syntax of its documents.
    pub object: ObjectType,
    /// The objects of the marked rows or else of the selected one, if their pane has the focus.
    pub(crate) chosen: fn(&Model) -> Vec<Named>,
}

impl Writable {
    /// For a list whose rows have the IDs of `object`.
    pub(crate) const fn of<R: Resource>(object: ObjectType) -> Self {
        Self { object, chosen: |model| marks::resources::<R>(model).into_iter().map(R::named).collect() }
    }
}

/// The target of a write or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    pub id: String,
    pub label: String,
    /// The operator types this to confirm a severe change.
    pub(crate) word: String,
}

impl Named {
    /// The beginning of the ID stands in for an empty name.
    pub(crate) fn new(id: &str, name: &str) -> Self {
        let name = if name.is_empty() { short_id(id) } else { name };
        Self { id: id.to_owned(), label: name.to_owned(), word: name.to_owned() }
    }
}

/// The first group of a UUID, which is short enough to type.
pub(crate) fn short_id(id: &str) -> &str {
    id.split('-').next().unwrap_or(id)
}

impl ObjectKind {
    /// Whether its objects belong to the service mesh, which the agent in use lacks.
    pub fn lacks_mesh(&self, model: &Model) -> bool {
        let is_of_mesh =
            self.writable.is_some_and(|it| matches!(it.object, ObjectType::ConfigEntry | ObjectType::Intention));
        is_of_mesh && model.cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::Quorate))
    }

    /// Whether these keys act on its rows.
    pub(crate) fn has_keys(&self, keys: KeySet) -> bool {
        if keys == KeySet::Objects { self.writable.is_some() } else { self.actions.contains(&keys) }
    }
}
