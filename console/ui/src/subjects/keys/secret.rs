//! Values whose names suggest a secret stay hidden until a key press, and only while their key is on screen.

use shared_i18n::t;
use shared_values::secret::suggests_secret;

use crate::model::Model;
use crate::msg::Screen;
use crate::update::dialog;

/// The key whose value the screen would show, if its name suggests a secret.
fn secret_key(model: &Model) -> Option<&str> {
    let keys = &model.cluster.private.keys;
    let key = match model.place.screen {
        Screen::Keys => keys.selected_key()?,
        Screen::KeyHistory | Screen::Backup => &keys.diff.comparison.name,
        _ => return None,
    };
    suggests_secret(key).then_some(key)
}

/// The text in place of the value, if that is hidden.
pub(crate) fn cover(model: &Model) -> Option<&'static str> {
    let is_hidden = model.cluster.private.keys.revealed.as_deref() != Some(secret_key(model)?);
    is_hidden.then(|| t!("hidden, since its name suggests a secret: u uncovers it"))
}

pub(crate) fn toggle(model: &mut Model) {
    let key = secret_key(model).map(str::to_owned);
    if key.is_none() {
        dialog::reject(model, t!("no value is hidden here").to_owned());
    }
    model.cluster.private.keys.revealed = key.filter(|_| model.cluster.private.keys.revealed.is_none());
}

/// Hides the revealed value once the user has gone elsewhere.
pub(crate) fn follow_selection(model: &mut Model) {
    if model.cluster.private.keys.revealed.as_deref() != secret_key(model) {
        model.cluster.private.keys.revealed = None;
    }
}
