//! Passes a key's value to the editor, and the edited text on to the dialog that confirms the write.

use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_time::WallTime;

use crate::cluster::keys::Draft;
use crate::messages::Effect;
use crate::model::Model;
use crate::model::actions::document::Document;
use crate::model::place::StatusMessage;
use crate::panes::status;
use crate::subjects::keys::actions::write::WriteKey;
use crate::subjects::keys::editor::{document, set_text};
use crate::subjects::keys::secret;
use crate::update::dialog::{self, show};

pub(crate) fn open(model: &mut Model, draft: Draft) -> Vec<Effect> {
    let Document { name, text, .. } = document(&draft);
    model.cluster.private.keys.draft = Some(draft);
    vec![Effect::Edit { name, text }]
}

/// Drops the draft that the open dialog shows, if it shows one.
pub(crate) fn discard(model: &mut Model) {
    if secret::draft_in_dialog(model).is_some() {
        model.cluster.private.keys.draft = None;
        let text = t!("not written: your text was discarded").to_owned();
        model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Quiet, text });
    }
}

/// Handles the result of the editor. If the text has changed, a dialog asks the operator to confirm it.
pub(crate) fn edited(model: &mut Model, at: WallTime, result: Result<Option<String>, String>) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    if model.form().is_some() {
        match result {
            Ok(text) => dialog::edited(model, text),
            Err(why) => drop(status::reject(model, why)),
        }
        return true;
    }
    let Some(draft) = &mut model.cluster.private.keys.draft else { return false };
    let is_unwritten = draft.text != draft.original;
    let (mark, text) = match result {
        // The editor has changed nothing, but the draft still has text from an earlier write that did not succeed.
        // Offer that text again.
        Ok(None) if is_unwritten => {
            let action = WriteKey::of(draft).into();
            show(model, action);
            return true;
        }
        Ok(Some(text)) => {
            set_text(draft, text);
            if draft.index == 0 || draft.text != draft.original {
                let action = WriteKey::of(draft).into();
                show(model, action);
                return true;
            }
            (Mark::Quiet, t!("the value is unchanged").to_owned())
        }
        Ok(None) if draft.index == 0 => {
            (Mark::Quiet, t!("{key} was not created: the text was not saved", key = draft.key))
        }
        Ok(None) => (Mark::Quiet, t!("the value is unchanged").to_owned()),
        Err(why) => {
            model.place.status_message = Some(StatusMessage { at, mark: Mark::Warning, text: why });
            if !is_unwritten {
                model.cluster.private.keys.draft = None;
            }
            return true;
        }
    };
    model.cluster.private.keys.draft = None;
    model.place.status_message = Some(StatusMessage { at, mark, text });
    true
}
