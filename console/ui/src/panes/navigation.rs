//! Moves between objects. Following a link pushes the selected object on the trail, and `esc` pops it.

use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::{groups, links};
use crate::messages::object::ObjectRef;
use crate::messages::{Effect, Screen};
use crate::model::Model;
use crate::model::kind::object::{Arrival, Hop};
use crate::model::kind::{ObjectKind, Open};
use crate::model::place::{Overlay, StatusMessage};
use crate::update::refresh_derived;

/// The most hops on the trail, since links can form a circle. Beyond it the oldest hops are forgotten, and the status
/// line says so.
const TRAIL_MAX: usize = 256;

/// Opens a screen as its key does, which ends the trail.
pub(crate) fn show_screen(model: &mut Model, screen: Screen) {
    model.place.screen = screen;
    ObjectKind::on(screen).for_each(|kind| (kind.pane.opened)(model));
    model.activity.dialog = None;
    model.place.overlay = Overlay::None;
    model.place.zoomed = false;
    model.place.trail.clear();
    model.place.arrival = None;
    unpin_elsewhere(model);
}

/// Gives the pane of a kind the focus, on its screen.
pub(crate) fn focus(model: &mut Model, kind: &'static ObjectKind) {
    model.place.screen = kind.screen;
    model.place.focus.insert(kind.screen, kind);
    unpin_elsewhere(model);
}

/// Returns the focus to the first pane of the screen. This is what `esc` does in a pane that depends on the first pane.
pub(crate) fn focus_first(model: &mut Model) -> bool {
    model.place.focus.remove(&model.place.screen);
    unpin_elsewhere(model);
    true
}

/// Opens an object's screen and selects the object. Unlike a link, this leaves no trail for `esc` to return by.
pub(crate) fn jump(model: &mut Model, target: &ObjectRef) -> Vec<Effect> {
    show_screen(model, ObjectKind::of(target.kind).screen);
    reveal(model, target, false)
}

/// Selects an object, so that `esc` returns to the one that is selected now. A link from open details opens the details
/// of its target.
pub fn follow(model: &mut Model, target: &ObjectRef) -> Vec<Effect> {
    let opens_details = model.place.overlay == Overlay::Detail && target.id.is_some();
    push(model, target);
    model.place.zoomed = false;
    model.place.link = None;
    reveal(model, target, opens_details)
}

/// Remembers the selected object before another list is opened.
pub(crate) fn push(model: &mut Model, target: &ObjectRef) {
    let kind = model.focused();
    let from = kind.selected(model);
    if model.place.trail.len() >= TRAIL_MAX {
        model.place.trail.remove(0);
        warn(model, t!("the navigation history is full: its oldest step is dropped"));
    }
    let is_from_details = model.place.overlay == Overlay::Detail;
    let title = if is_from_details { (kind.detail)(model).map(|detail| detail.title) } else { None };
    let label = title.filter(|title| !title.is_empty()).unwrap_or_else(|| (kind.words)().to_owned());
    model.place.trail.push(Hop { from, to: target.clone(), label, is_from_details });
    model.place.overlay = Overlay::None;
}

/// Handles `esc`: goes up one folder or pane, or, in the list that the last link has opened, returns to where that link
/// was followed. Returns whether it has moved.
pub(crate) fn back(model: &mut Model) -> bool {
    let kind = model.focused();
    let is_at_target =
        model.place.trail.last().is_some_and(|hop| hop.to.kind == kind.id && hop.to.scope == (kind.scope.name)(model));
    if !is_at_target && (kind.up)(model) {
        return true;
    }
    let Some(hop) = model.place.trail.pop() else { return false };
    model.place.overlay = Overlay::None;
    model.place.link = Some(hop.to);
    select(model, &hop.from, hop.is_from_details);
    true
}

/// Whether the open details are those that the last link has led to.
pub(crate) fn shows_linked_details(model: &Model) -> bool {
    let has_led_here = |hop: &Hop| hop.is_from_details && hop.to == model.focused().selected(model);
    model.place.overlay == Overlay::Detail && model.place.trail.last().is_some_and(has_led_here)
}

/// Completes the last move once the row of its target is there.
pub(crate) fn arrive(model: &mut Model) {
    let Some(Arrival { target, opens_details }) = model.place.arrival.clone() else { return };
    let missing = t!("that object is not listed: it is gone, or the token may not read it");
    let kind = ObjectKind::of(target.kind);
    let is_selected = target.id.is_none() || kind.selected(model) == target;
    if !is_selected {
        if kind.list.is_some_and(|list| list.total(model) > 0) {
            warn(model, missing);
        }
        return;
    }
    model.place.status_message.take_if(|message| message.text == missing);
    model.place.arrival = None;
    if opens_details {
        let link = model.place.link.take();
        open_detail(model);
        links::select_link(model, link);
    }
}

fn warn(model: &mut Model, text: &str) {
    model.place.status_message =
        Some(StatusMessage { at: model.cluster.now, mark: Mark::Warning, text: text.to_owned() });
}

/// Handles `enter`.
pub(crate) fn open(model: &mut Model) -> Vec<Effect> {
    let kind = model.focused();
    match kind.open {
        Open::Detail => open_detail(model),
        Open::List(other) if other.screen != kind.screen => follow(model, &other.whole_list()),
        Open::List(parts) => {
            if kind.selected(model).id.is_some() {
                focus(model, parts);
            }
            Vec::new()
        }
        Open::With(open) => open(model),
    }
}

/// Shows the details of the selected row, if it has any.
pub(crate) fn open_detail(model: &mut Model) -> Vec<Effect> {
    if (model.focused().detail)(model).is_some() {
        model.place.overlay = Overlay::Detail;
        model.place.overlay_top = 0;
        model.place.link = None;
    }
    Vec::new()
}

/// Selects an object, and clears a filter or a grouping that hides it.
fn reveal(model: &mut Model, target: &ObjectRef, opens_details: bool) -> Vec<Effect> {
    let kind = ObjectKind::of(target.kind);
    model.place.pinned_node = None;
    // Discard rows that are left over from an earlier visit: they may lack the target, and another row would be
    // selected in its place.
    if !(kind.scope.is_watched)(model) {
        (kind.scope.open)(model, &target.scope);
    }
    if target.id.is_some() {
        groups::ungroup(model, kind);
    }
    select(model, target, opens_details);
    let mut effects = refresh_derived(model);
    let is_missing = target.id.is_some() && kind.selected(model) != *target;
    if let Some(filter) = model.filter_mut().filter(|filter| is_missing && filter.is_active()) {
        filter.wipe();
        kind.list.inspect(|list| list.change(model).grouping = None);
        select(model, target, opens_details);
        effects.extend(refresh_derived(model));
    }
    effects
}

fn select(model: &mut Model, target: &ObjectRef, opens_details: bool) {
    let ObjectRef { kind, scope, id } = target;
    let kind = ObjectKind::of(*kind);
    model.place.arrival = Some(Arrival { target: target.clone(), opens_details });
    focus(model, kind);
    if (kind.scope.name)(model) != scope {
        (kind.scope.open)(model, scope);
    }
    if let Some((list, id)) = kind.list.zip(id.as_ref()) {
        list.select_id(model, id);
    }
}

/// Releases the pinned node if the focused pane does not list nodes, so that keys do not act on a node that is not
/// visibly selected.
fn unpin_elsewhere(model: &mut Model) {
    if !model.focused().lists_nodes {
        model.place.pinned_node = None;
    }
}
