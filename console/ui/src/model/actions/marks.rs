//! The marked rows, as the targets of an action.

use serde::de::DeserializeOwned;

use super::Refusal;
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::resource::{self, Resource};

/// The meaning of marks for an action.
#[derive(Clone, Copy)]
pub(crate) enum Marks {
    /// The action refers to no row, so marks do not matter to it.
    Ignored,
    /// The action takes the marked rows of these kinds, and is refused in another list with marks.
    Of(fn(&'static ObjectKind) -> bool),
}

impl Marks {
    pub(crate) const REFUSED: Self = Self::Of(|_| false);
    pub(crate) const OF_NODES: Self = Self::Of(|kind| kind.lists_nodes);

    pub(crate) fn check(self, model: &Model) -> Result<(), Refusal> {
        let Self::Of(takes) = self else { return Ok(()) };
        let kind = list_in_focus(model);
        let has_marks = kind.list.is_some_and(|list| !list.marked_ids(model).is_empty());
        if has_marks && !takes(kind) { Err(Refusal::Marked) } else { Ok(()) }
    }

    /// Removes the marks that a confirmed action has taken.
    pub(crate) fn clear(self, model: &mut Model) {
        let Self::Of(takes) = self else { return };
        for list in ObjectKind::on(model.place.screen).filter(|kind| takes(kind)).filter_map(|kind| kind.list) {
            list.clear_marks(model);
        }
    }
}

/// The kind whose marks apply. A pane without a list, such as that of a value, belongs to the first list of its screen.
fn list_in_focus(model: &Model) -> &'static ObjectKind {
    let focused = model.focused();
    if focused.list.is_some() {
        return focused;
    }
    ObjectKind::on(model.place.screen).next().unwrap_or(focused)
}

/// The keys of the marked rows of a kind.
pub(crate) fn keys<K: DeserializeOwned>(model: &Model, kind: &ObjectKind) -> Vec<K> {
    kind.list.iter().flat_map(|list| list.marked_ids(model)).filter_map(|id| id.key()).collect()
}

/// The marked rows or else the selected one, if their pane has the focus.
pub(crate) fn resources<R: Resource>(model: &Model) -> Vec<&R> {
    let ids: Vec<String> = keys(model, R::kind());
    if ids.is_empty() || model.focused() != R::kind() {
        return resource::selected(model).into_iter().collect();
    }
    model.cluster.resources.rows::<R>().iter().filter(|row| ids.iter().any(|id| id == row.id())).collect()
}
