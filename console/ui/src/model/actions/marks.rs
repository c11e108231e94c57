//! The marked rows, or else those of the selected group, as the targets of an action.

use std::collections::HashSet;

use serde::de::DeserializeOwned;

use super::Refusal;
use crate::messages::object::RowId;
use crate::model::Model;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::{ObjectKind, groups};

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
        if has_marks {
            return if takes(kind) { Ok(()) } else { Err(Refusal::Marked) };
        }
        // The selected row is not visible among groups, so no action may fall back to it.
        let is_grouped = kind.list.is_some_and(|list| list.settings(model).grouped_by().is_some());
        let has_targets = || takes(kind) && !ids(model, kind).is_empty();
        if is_grouped && !has_targets() { Err(Refusal::Grouped) } else { Ok(()) }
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

/// The keys of the marked rows of a kind, or else of the rows of the selected group if its pane has the focus.
pub(crate) fn keys<K: DeserializeOwned>(model: &Model, kind: &ObjectKind) -> Vec<K> {
    ids(model, kind).iter().filter_map(RowId::key).collect()
}

fn ids(model: &Model, kind: &ObjectKind) -> Vec<RowId> {
    let Some(list) = kind.list else { return Vec::new() };
    let marked = list.marked_ids(model);
    match groups::selected(model, kind) {
        Some(group) if marked.is_empty() && kind == list_in_focus(model) => {
            group.rows.iter().filter_map(|at| list.id_at(model, *at)).collect()
        }
        _ => marked,
    }
}

/// The marked rows or else the selected one, if their pane has the focus.
pub(crate) fn resources<R: Resource>(model: &Model) -> Vec<&R> {
    let ids: HashSet<String> = keys(model, R::kind()).into_iter().collect();
    if ids.is_empty() || model.focused() != R::kind() {
        return resource::selected(model).into_iter().collect();
    }
    model.cluster.resources.rows::<R>().iter().filter(|row| ids.contains(row.id())).collect()
}
