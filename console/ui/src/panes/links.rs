//! The keys of the open details: they select a link and follow it.

use super::detail_page::DetailPage;
use super::navigation;
use crate::messages::object::ObjectRef;
use crate::messages::{Action, Effect, Motion};
use crate::model::Model;

/// Handles a key in the open details, and returns `None` if the key keeps its usual meaning. Up and down select the
/// next link if it is visible, and otherwise scroll as usual.
pub(crate) fn key(model: &mut Model, action: Action) -> Option<Vec<Effect>> {
    let page = DetailPage::of(model);
    let at = page.selected?;
    let count = page.links.len();
    let visible = page.visible(model);
    let is_in_sight = |link: &usize| page.links.get(*link).is_some_and(|link| visible.contains(&link.line));
    let next = match action {
        Action::Open if is_in_sight(&at) => return Some(navigation::follow(model, &page.links[at].target)),
        Action::Open => at,
        Action::NextPane => (at + 1) % count,
        Action::PreviousPane => (at + count - 1) % count,
        Action::Move(Motion::Down) => (at + 1..count).find(is_in_sight)?,
        Action::Move(Motion::Up) => (0..at).rfind(is_in_sight)?,
        _ => return None,
    };
    select_link(model, Some(page.links[next].target.clone()));
    Some(Vec::new())
}

/// Selects a link, and scrolls to it.
pub(super) fn select_link(model: &mut Model, target: Option<ObjectRef>) {
    model.place.link = target;
    let page = DetailPage::of(model);
    let Some(link) = page.links.iter().find(|link| Some(&link.target) == model.place.link.as_ref()) else { return };
    let visible = page.visible(model);
    model.place.overlay_top = visible.start.min(link.line).max((link.line + 1).saturating_sub(visible.len()));
}
