//! Declares the kinds whose objects the API can write. They get the keys `E` (create), `e` (edit) and `X` (delete).

use console_plan::document::ObjectType;

use super::ObjectKind;
use super::key_set::KeySet;
use super::resource::Resource;
use crate::messages::connection::AgentKind;
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::actions::marks;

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

impl ObjectKind {
    /// Whether the objects of this kind belong to the service mesh, and the agent in use has none.
    pub fn lacks_mesh(&self, model: &Model) -> bool {
        let is_of_mesh =
            self.writable.is_some_and(|it| matches!(it.object, ObjectType::ConfigEntry | ObjectType::Intention));
        is_of_mesh && model.cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::Quorate))
    }

    /// Whether this group of keys acts on the rows of this kind.
    pub(crate) fn has_keys(&self, keys: KeySet) -> bool {
        match keys {
            KeySet::Objects => self.writable.is_some(),
            KeySet::Impact => self.lists_nodes || self.actions.contains(&KeySet::Nodes),
            _ => self.actions.contains(&keys),
        }
    }
}
