//! Moves and refreshes the selection of a pane.

use shared_i18n::t;

use super::{groups, status};
use crate::messages::Motion;
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::groups::{selected as selected_group, shown as shown_groups};
use crate::model::kind::lists::List;
use crate::model::place::Overlay;
use crate::table::list::SelectionMode;

/// Marks the selected row or the rows of the selected group, or removes their marks, and goes to the next one.
pub(crate) fn toggle_mark(model: &mut Model) {
    let kind = model.focused();
    let positions = match shown_groups(model, kind) {
        Some(_) => selected_group(model, kind).map(|group| group.rows.clone()).unwrap_or_default(),
        None => Vec::from_iter(kind.list.and_then(|list| list.position(model).1)),
    };
    if toggle_marks(model, &positions) {
        select(model, Motion::Down);
    }
}

/// Marks all rows that the filter admits, or removes their marks. A search also lists other rows, which stay unmarked.
pub(crate) fn toggle_all_marks(model: &mut Model) {
    let admitted = |list: &dyn List| (0..list.len(model)).filter(|at| list.matches(model, *at)).collect();
    let positions: Vec<usize> = model.focused().list.map(admitted).unwrap_or_default();
    toggle_marks(model, &positions);
}

fn toggle_marks(model: &mut Model, positions: &[usize]) -> bool {
    let is_done = model.focused().list.is_some_and(|list| list.toggle_marks(model, positions));
    if !is_done {
        status::reject(model, t!("there is no row to mark here").to_owned());
    }
    is_done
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
    if groups::go(model, None, motion) {
        return;
    }
    match model.focused().list {
        Some(list) => list.go(model, motion),
        None => (model.focused().pane.select)(model, motion),
    }
}

/// Finds the selected rows again before each key. Rows are stored by position, and new data may have moved them since
/// the last frame.
pub(crate) fn keep(model: &mut Model) {
    for kind in ObjectKind::on(model.place.screen) {
        kind.list.inspect(|list| list.keep_selection(model));
        groups::refresh(model, kind, None, SelectionMode::Held);
    }
}

/// Rebuilds the visible rows of a pane, of which this many fit, and adapts the selection.
pub(crate) fn refresh(model: &mut Model, kind: &'static ObjectKind, page: usize, mode: SelectionMode) {
    groups::close_if_unfiltered(model, kind);
    if let Some(list) = kind.list {
        list.refresh(model, page, mode);
    }
    groups::refresh(model, kind, Some(page), SelectionMode::Pinned);
    (kind.pane.refreshed)(model, page, mode);
}
