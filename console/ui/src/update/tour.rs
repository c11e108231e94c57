//! Selects the node that the guided demo names.

use super::derived;
use crate::model::Model;
use crate::model::place::Overlay;
use crate::panes::selection;
use crate::table::list::SelectionMode;

/// Selects the node once for each step, so that the operator can still move to another one. Waits while the operator
/// reads an overlay, filters the list or looks at something else than nodes.
pub(super) fn select_target(model: &mut Model) {
    let target = if model.setup.demo { model.demo.tour.target(model) } else { None };
    let Some(node) = target else {
        model.demo.tour_selection = None;
        return;
    };
    let is_filtering = model.filter().is_some_and(|filter| filter.open || filter.is_active());
    let is_busy = model.place.overlay != Overlay::None || is_filtering || !model.focused().lists_nodes;
    if is_busy || model.demo.tour_selection.as_ref() == Some(&node) {
        return;
    }
    selection::pin(model, &node);
    // Refresh the list now, so that this frame already shows the selection.
    let kind = model.focused();
    let page = derived::page(model, kind);
    selection::refresh(model, kind, page, SelectionMode::Held);
    model.demo.tour_selection = Some(node);
}
