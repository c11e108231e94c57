//! Requests the lookups: data that only the open overlay or answer shows, and that are therefore not polled.

use shared_time::WallTime;

use crate::keymap::commands;
use crate::messages::Effect;
use crate::messages::answer::Answer;
use crate::messages::field::Field;
use crate::messages::lookup::Lookup;
use crate::model::Model;
use crate::model::kind::json;
use crate::model::place::Overlay;
use crate::subjects::answer::kind::ANSWER;

/// The names of all keys can be many, so the palette asks for them only from this length of its text on.
const PALETTE_CHARS_MIN: usize = 3;

fn wanted(model: &Model) -> Option<Lookup> {
    let shown = model.shown();
    let is_present = model.past.is_none() && model.cluster.is_live();
    match shown.place.overlay {
        Overlay::Detail => {
            // In the past, only the history of checks can be looked up, because that comes from the recording and not
            // from an agent.
            (shown.focused().lookup)(shown).filter(|lookup| is_present || matches!(lookup, Lookup::CheckHistory { .. }))
        }
        _ if !is_present => None,
        Overlay::Json => json::request(model).map(Lookup::Json),
        Overlay::Palette if commands::asks_for_datacenter(&model.place.palette.text) => Some(Lookup::Datacenters),
        Overlay::Palette => {
            let is_asked = matches!(model.cluster.private.lookup, Some((Lookup::Keys, _)));
            (is_asked || model.place.palette.text.len() >= PALETTE_CHARS_MIN).then_some(Lookup::Keys)
        }
        _ if model.focused() == &ANSWER => model.cluster.private.inquiry.pending(),
        _ => None,
    }
}

pub(super) fn effects(model: &mut Model) -> Option<Effect> {
    let wanted = wanted(model);
    if wanted.as_ref() == model.cluster.private.lookup.as_ref().map(|(lookup, _)| lookup) {
        return None;
    }
    model.cluster.private.lookup = wanted.clone().map(|lookup| (lookup, None));
    Some(Effect::Lookup { agent: model.cluster.active, lookup: wanted? })
}

pub(super) fn found(model: &mut Model, lookup: &Lookup, details: Vec<Field>) -> bool {
    let Some((_, result)) = model.cluster.private.lookup.as_mut().filter(|(wanted, _)| wanted == lookup) else {
        return false;
    };
    *result = Some(details);
    true
}

pub(super) fn inquired(model: &mut Model, at: WallTime, lookup: &Lookup, answer: Answer) -> bool {
    // Forget the finished lookup now, because the same question may be asked again before the next frame.
    model.cluster.private.lookup.take_if(|(wanted, _)| wanted == lookup);
    model.cluster.private.inquiry.answered(at, lookup, answer)
}
