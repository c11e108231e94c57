//! Values that may be secrets stay hidden until a key press, and only while their key is on screen.

use shared_cluster::operation::OperationKind;
use shared_i18n::t;
use shared_values::secret::Hidden;

use crate::cluster::keys::Draft;
use crate::messages::Screen;
use crate::model::Model;
use crate::panes::status;

/// The part of the value on screen that is hidden now.
pub(crate) fn hidden(model: &Model) -> Hidden {
    match on_screen(model) {
        Some((key, hidden)) if !model.cluster.private.keys.is_revealed(key) => hidden,
        _ => Hidden::Nothing,
    }
}

/// The draft whose diff the open dialog shows.
pub(crate) fn draft_in_dialog(model: &Model) -> Option<&Draft> {
    let is_write = model.form()?.action.get().kind() == OperationKind::WriteKey;
    if is_write { model.cluster.private.keys.draft.as_ref() } else { None }
}

pub(crate) fn toggle(model: &mut Model) {
    let secret = on_screen(model).filter(|(_, hidden)| *hidden != Hidden::Nothing);
    let Some(key) = secret.map(|(key, _)| key.to_owned()) else {
        status::reject(model, t!("no value is hidden here").to_owned());
        return;
    };
    let keys = &mut model.cluster.private.keys;
    keys.revealed = if keys.is_revealed(&key) { None } else { Some(key) };
}

/// Hides the revealed value once the user has gone elsewhere.
pub(crate) fn follow_selection(model: &mut Model) {
    let keys = &model.cluster.private.keys;
    if keys.revealed.is_some() && !on_screen(model).is_some_and(|(key, _)| keys.is_revealed(key)) {
        model.cluster.private.keys.revealed = None;
    }
}

/// The key whose value is on screen, and the part that is hidden until it is revealed.
fn on_screen(model: &Model) -> Option<(&str, Hidden)> {
    if let Some(Draft { key, original, text, .. }) = draft_in_dialog(model) {
        return Some((key, Hidden::of(key, original.as_bytes()).max(Hidden::of(key, text.as_bytes()))));
    }
    let keys = &model.cluster.private.keys;
    match model.place.screen {
        Screen::Keys => {
            let key = keys.selected_key()?;
            // Hide everything until the value has arrived: the raw JSON may arrive first, and only the value tells
            // which part is secret.
            let value = keys.value.as_ref().filter(|value| value.key == key);
            Some((key, value.map_or(Hidden::Whole, |value| value.hidden)))
        }
        Screen::KeyHistory | Screen::Backup => Some((&keys.diff.comparison.name, keys.diff.hidden)),
        _ => None,
    }
}
