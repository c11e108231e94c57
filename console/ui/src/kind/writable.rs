//! Declares the kinds whose objects the API can write. They get the keys `E` (create), `e` (edit) and `X` (delete).

use console_plan::document::ObjectType;

use super::ObjectKind;
use super::resource::Resource;
use crate::actions::marks;
use crate::connection::AgentKind;
use crate::keymap::KeySet;
use crate::model::Model;

#[derive(Clone, Copy)]
pub struct Writable {
    /// The type of the objects, which determines the paths, the template and the syntax of their documents.
    pub object: ObjectType,
    /// The objects of the marked rows or else of the selected one, if their pane has the focus.
    pub(crate) chosen: fn(&Model) -> Vec<Named>,
}

impl Writable {
    /// The declaration for a [`Resource`] whose rows have the IDs of objects of the type `object`.
    pub(crate) const fn of<R: Resource>(object: ObjectType) -> Self {
        Self { object, chosen: |model| marks::resources::<R>(model).into_iter().map(R::named).collect() }
    }
}

/// The target of a write or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    pub id: String,
    pub label: String,
    /// The word that the operator types to confirm a severe change of this object.
    pub(crate) word: String,
}

impl Named {
    /// Creates a target. If the name is empty, the beginning of the ID stands in for it.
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
    /// Whether the objects of this kind belong to the service mesh, and the agent in use has none.
    pub fn lacks_mesh(&self, model: &Model) -> bool {
        let is_of_mesh =
            self.writable.is_some_and(|it| matches!(it.object, ObjectType::ConfigEntry | ObjectType::Intention));
        is_of_mesh && model.cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::Quorate))
    }

    /// Whether this group of keys acts on the rows of this kind.
    pub(crate) fn has_keys(&self, keys: KeySet) -> bool {
        if keys == KeySet::Objects { self.writable.is_some() } else { self.actions.contains(&keys) }
    }
}
