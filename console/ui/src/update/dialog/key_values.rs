//! Creates, edits and deletes keys: the way from the key press through the editor to the dialog that confirms the write.

use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_text::t;
use shared_time::WallTime;
use shared_values::syntax;

use super::{reject, show};
use crate::model::dialog::{Dialog, key_values};
use crate::model::key_values::Draft;
use crate::model::{Model, StatusMessage};
use crate::msg::Effect;

/// Opens the dialog for a new key or a deletion, or the editor for the selected key.
pub(super) fn open(model: &mut Model, kind: OperationKind) -> Vec<Effect> {
    match kind {
        OperationKind::CreateKey => {
            let address = model.keys.folder.clone();
            show(model, Dialog { address, ..Dialog::new(kind, String::new()) });
            Vec::new()
        }
        OperationKind::DeleteKey => match &model.keys.value {
            Some(value) => {
                let dialog = Dialog { key_index: value.modify_index, ..Dialog::new(kind, value.key.clone()) };
                show(model, dialog);
                Vec::new()
            }
            None => reject(model, t!("no key is selected; delete a folder with `kv delete -recurse`").to_owned()),
        },
        _ => match key_values::draft(model) {
            Ok(draft) => edit(model, draft),
            Err(error) => reject(model, error.to_string()),
        },
    }
}

/// Opens the editor for the value of a new key.
pub(super) fn edit_new(model: &mut Model, name: &str) -> Vec<Effect> {
    // The previous attempt to create this key failed.
    let unwritten = model.keys.draft.take().filter(|draft| draft.key == name && draft.index == 0);
    edit(model, unwritten.unwrap_or_else(|| Draft { key: name.to_owned(), ..Draft::default() }))
}

fn edit(model: &mut Model, draft: Draft) -> Vec<Effect> {
    let name = draft.key.rsplit('/').next().unwrap_or_default().to_owned();
    let text = draft.text.clone();
    model.keys.draft = Some(draft);
    vec![Effect::Edit { name, text }]
}

/// Asks for confirmation of the edited text.
pub(in crate::update) fn edited(model: &mut Model, at: WallTime, result: Result<Option<String>, String>) -> bool {
    model.now = model.now.max(at);
    let Some(draft) = &mut model.keys.draft else { return false };
    let is_unwritten = draft.text != draft.original;
    let (mark, text) = match result {
        // Text that could not be written before is offered again.
        Ok(None) if is_unwritten => {
            let dialog = Dialog::new(OperationKind::WriteKey, draft.key.clone());
            show(model, dialog);
            return true;
        }
        Ok(Some(mut text)) => {
            // Editors end the last line, which the value may not have.
            if !draft.original.ends_with('\n') && text.ends_with('\n') {
                text.pop();
            }
            if draft.index == 0 || text != draft.original {
                (draft.warning, draft.text) = (syntax::regression(&draft.original, &text), text);
                let dialog = Dialog::new(OperationKind::WriteKey, draft.key.clone());
                show(model, dialog);
                return true;
            }
            (Mark::Quiet, t!("the value is unchanged").to_owned())
        }
        Ok(None) if draft.index == 0 => {
            (Mark::Quiet, t!("{key} was not created: the text was not saved", key = draft.key))
        }
        Ok(None) => (Mark::Quiet, t!("the value is unchanged").to_owned()),
        Err(why) => {
            model.status_message = Some(StatusMessage { at, mark: Mark::Warning, text: why });
            if !is_unwritten {
                model.keys.draft = None;
            }
            return true;
        }
    };
    model.keys.draft = None;
    model.status_message = Some(StatusMessage { at, mark, text });
    true
}
