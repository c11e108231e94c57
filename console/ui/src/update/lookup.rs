//! Requests what only the open overlay shows.

use crate::actions::target;
use crate::job::{Details, Lookup};
use crate::keymap::commands;
use crate::model::panes::Pane;
use crate::model::{Model, Overlay, Recording};
use crate::msg::Effect;

/// The names of all keys can be many, so the palette asks for them only from this length of its text on.
const PALETTE_CHARS_MIN: usize = 3;

fn wanted(model: &Model) -> Option<Lookup> {
    let shown = model.shown();
    let is_present = model.past.is_none() && model.is_live();
    match (shown.overlay, shown.pane()) {
        (Overlay::Detail, Pane::Instances) if model.setup.recording != Recording::None => {
            let instance = shown.instances.selected()?;
            let checks = instance.checks.iter().map(|check| check.id.clone()).collect();
            Some(Lookup::CheckHistory { node: instance.node.clone(), checks })
        }
        _ if !is_present => None,
        (Overlay::Palette, _) if commands::asks_for_datacenter(&model.palette.text) => Some(Lookup::Datacenters),
        (Overlay::Palette, _) => {
            let is_asked = matches!(model.lookup, Some((Lookup::Keys, _)));
            (is_asked || model.palette.text.len() >= PALETTE_CHARS_MIN).then_some(Lookup::Keys)
        }
        (Overlay::Detail, pane @ Pane::Sessions) => {
            Some(Lookup::Locks(model.access.selected_session(pane)?.id.clone()))
        }
        (Overlay::Detail, Pane::Policies) => Some(Lookup::Rules(model.access.selected_policy()?.id.clone())),
        (Overlay::Detail, Pane::AuthMethods) => Some(Lookup::Bindings(model.access.selected_method()?.name.clone())),
        (Overlay::Detail, Pane::Instances | Pane::Checks) => None,
        (Overlay::Detail, _) => target::selected_member(model).map(Lookup::Node),
        _ => None,
    }
}

pub(super) fn effects(model: &mut Model) -> Option<Effect> {
    let wanted = wanted(model);
    if wanted.as_ref() == model.lookup.as_ref().map(|(lookup, _)| lookup) {
        return None;
    }
    model.lookup = wanted.clone().map(|lookup| (lookup, None));
    Some(Effect::Lookup { agent: model.active, lookup: wanted? })
}

pub(super) fn found(model: &mut Model, lookup: &Lookup, details: Details) -> bool {
    let Some((_, result)) = model.lookup.as_mut().filter(|(wanted, _)| wanted == lookup) else { return false };
    *result = Some(details);
    true
}
