//! Messages for keys that have no action in the current state: what the key is for, and where it works.

use crossterm::event::{KeyEvent, KeyEventKind};
use shared_i18n::{t, translate};

use super::{Binding, TABLE, Valid, key_name, modifiers};
use crate::model::Model;
use crate::model::kind::key_set::KeySet;
use crate::model::pane_layout::Layout;
use crate::model::screens::{INNER_SCREENS, SCREENS};

/// Why a key does nothing now.
pub fn unbound(model: &Model, key: KeyEvent) -> Option<String> {
    let model = model.shown();
    // Give no message on the smallest screen, which has no line for one.
    if key.kind == KeyEventKind::Release || model.layout() == Layout::Tiny {
        return None;
    }
    let modifiers = modifiers(key);
    let name = key_name::name(key.code, modifiers);
    match model.setup.preferences.keys.iter().find(|(key, _)| *key == name) {
        Some((_, None)) => return Some(t!("{name} is turned off in console.toml", name)),
        Some((_, Some(action))) => {
            let binding = TABLE.iter().find(|binding| binding.presses.iter().any(|(_, _, it)| it == action))?;
            let help = super::commands::name(*action);
            let reason = reason(model, binding);
            return Some(t!("{name} ({help}) {reason}", name, help, reason));
        }
        None => {}
    }
    if model.is_typing() {
        return Some(t!("{name} has no meaning in a text field: esc closes it", name));
    }
    let has_key =
        |binding: &&Binding| binding.presses.iter().any(|(code, with, _)| (*code, *with) == (key.code, modifiers));
    Some(match TABLE.iter().find(has_key) {
        Some(binding) => {
            let help = translate(binding.help).split([':', '：']).next().unwrap_or_default();
            t!("{name} ({help}) {reason}", name, help, reason = reason(model, binding))
        }
        None => t!("{name} has no meaning here: ? lists the keys, : finds a command", name),
    })
}

/// Why a row of the key table is not valid now, as the rest of a sentence that begins with the key.
pub fn reason(model: &Model, binding: &Binding) -> String {
    let in_past = model.playhead.is_some();
    match binding.valid {
        Valid::Change(..) if model.setup.read_only => t!("is off: this console is read-only").to_owned(),
        Valid::Change(..)
        | Valid::Reading(_)
        | Valid::Demo
        | Valid::SeveralAgents
        | Valid::Saving
        | Valid::Backup
        | Valid::Notice
        | Valid::Present
            if in_past =>
        {
            t!("does not work in the past: \\ returns to the present").to_owned()
        }
        Valid::On(keys) | Valid::Reading(keys) | Valid::Change(_, keys) => works_on(keys),
        Valid::Moving if in_past => t!("has no effect in the past").to_owned(),
        Valid::Moving => t!("does not work on this screen").to_owned(),
        Valid::Following if in_past => t!("has no effect in the past").to_owned(),
        Valid::Following => works_on(KeySet::EventLog),
        Valid::Timeline if model.place.zoomed => t!("needs the timeline: z shows all panes again").to_owned(),
        Valid::Timeline => works_on(KeySet::Timeline),
        Valid::Demo if model.setup.demo => works_on(KeySet::Nodes),
        Valid::Demo => t!("works in `console demo` only").to_owned(),
        Valid::SeveralAgents => t!("needs several agents (--addr), or contexts in console.toml").to_owned(),
        Valid::Past => t!("has no effect: this is the present").to_owned(),
        Valid::Backup => t!("needs `console --snapshot FILE`").to_owned(),
        Valid::Recovery => t!("works only after the quorum is lost").to_owned(),
        Valid::Notice => t!("has no effect: no dead server was removed").to_owned(),
        Valid::Saving => t!("works in the recovery steps (o) after a lost quorum").to_owned(),
        Valid::Always | Valid::Present | Valid::Without(_) => t!("does not work here").to_owned(),
    }
}

fn works_on(keys: KeySet) -> String {
    let has_tab = SCREENS.iter().any(|row| row.has(keys));
    let screens = if has_tab { SCREENS } else { INNER_SCREENS };
    let rows = screens.iter().filter(|row| row.has(keys));
    let titles: Vec<&str> = rows.map(|row| translate(row.title)).collect();
    match titles.split_last() {
        Some((last, [])) => t!("works on {last}", last),
        Some((last, rest)) => t!("works on {rest} and {last}", rest = rest.join(t!(", ")), last),
        None => t!("does not work here").to_owned(),
    }
}
