//! Moves and refreshes the selection of a pane.

use shared_i18n::t;

use super::status;
use crate::messages::Motion;
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::place::Overlay;
use crate::table::list::SelectionMode;

/// Marks the selected row, or removes its mark, and goes to the next one.
pub(crate) fn toggle_mark(model: &mut Model) {
    if model.focused().list.is_some_and(|list| list.toggle_mark(model)) {
        select(model, Motion::Down);
    } else {
        status::reject(model, t!("there is no row to mark here").to_owned());
    }
}

/// Keeps this node selected on all screens, because an operation was started on it.
pub(crate) fn pin(model: &mut Model, node: &str) {
    if model.place.overlay == Overlay::None {
        select(model, Motion::Stay);
    }
    model.cluster.members.table.list.selected = Some(node.to_owned());
    if let Some(row) = model.cluster.servers.iter().find(|row| row.node == node) {
        model.cluster.raft.table.list.selected = Some(row.id.clone());
    }
    model.place.pinned_node = Some(node.to_owned());
}

/// Moves the selection of the focused pane.
pub(crate) fn select(model: &mut Model, motion: Motion) {
    if motion != Motion::Stay {
        model.place.pinned_node = None;
    }
    match model.focused().list {
        Some(list) => list.go(model, motion),
        None => (model.focused().pane.select)(model, motion),
    }
}

/// Finds the selected rows again before each key. Rows are stored by position, and new data may have moved them since
/// the last frame.
pub(crate) fn keep(model: &mut Model) {
    for list in ObjectKind::on(model.place.screen).filter_map(|kind| kind.list) {
        list.keep_selection(model);
    }
}

/// Rebuilds the visible rows of a pane, of which this many fit, and adapts the selection.
pub(crate) fn refresh(model: &mut Model, kind: &'static ObjectKind, page: usize, mode: SelectionMode) {
    if let Some(list) = kind.list {
        list.refresh(model, page, mode);
    }
    (kind.pane.refreshed)(model, page, mode);
}
