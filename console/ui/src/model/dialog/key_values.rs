//! Dialogs that create, write and delete keys. All of them check the key's index, so that nobody overwrites the change
//! of somebody else.

use std::fmt;

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::operation::OperationKind;
use shared_text::{format, t};
use shared_values::key_value::name_error;

use super::Dialog;
use crate::model::Model;
use crate::model::key_values::{Draft, VALUE_MAX};

/// Lines around the two texts when somebody else changed a key that was being edited, as in Git.
const MARKERS: [&str; 3] = ["<<<<<<< your text", "=======", ">>>>>>> text of the key now"];

/// Why the key cannot be changed like this.
pub fn blocked_reason(dialog: &Dialog, model: &Model) -> Option<String> {
    match (dialog.kind, &model.keys.draft) {
        (OperationKind::CreateKey, _) => name_error(dialog.address.trim()).map(str::to_owned),
        (OperationKind::WriteKey, Some(draft)) if dialog.operation_id.is_none() => text_error(&draft.text),
        _ => None,
    }
}

fn text_error(text: &str) -> Option<String> {
    if text.lines().any(|line| line == MARKERS[0] || line == MARKERS[2]) {
        return Some(t!("both texts are still in it: press esc and e, and keep one of them").to_owned());
    }
    let is_too_long = text.len() > VALUE_MAX;
    let size = format::count(text.len() as u64);
    let limit = format::count(VALUE_MAX as u64);
    is_too_long.then(|| t!("{size} bytes; Consul accepts {limit}", size, limit))
}

/// The request that the dialog confirms.
pub fn request(dialog: &Dialog, model: &Model) -> ChangeRequest {
    match (dialog.kind, &model.keys.draft) {
        (OperationKind::DeleteKey, _) => {
            ChangeRequest::DeleteKey { key: dialog.subject.clone(), index: dialog.key_index }
        }
        (OperationKind::WriteKey, Some(draft)) => {
            let Draft { key, text, flags, index, .. } = draft.clone();
            ChangeRequest::WriteKey { key, value: text, flags, index }
        }
        _ => {
            ChangeRequest::WriteKey { key: dialog.address.trim().to_owned(), value: String::new(), flags: 0, index: 0 }
        }
    }
}

/// Why the selected key cannot be edited here.
#[derive(Debug, thiserror::Error)]
pub enum DraftError {
    NoValue,
    NotText { key: String },
}

impl fmt::Display for DraftError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoValue => f.write_str(t!("no key is selected, or its value has not arrived")),
            Self::NotText { key } => f.write_str(&t!("the value of {key} is not text: use `kv put {key} @FILE`", key)),
        }
    }
}

/// The text to edit for the selected key.
pub fn draft(model: &Model) -> Result<Draft, DraftError> {
    let value = model.keys.value.as_ref().ok_or(DraftError::NoValue)?;
    let text = String::from_utf8(value.value.clone()).map_err(|_| DraftError::NotText { key: value.key.clone() })?;
    let mut draft = Draft {
        key: value.key.clone(),
        text: text.clone(),
        original: text,
        index: value.modify_index,
        flags: value.flags,
        warning: None,
    };
    // The previous attempt to write this key failed.
    if let Some(unwritten) = model.keys.draft.as_ref().filter(|unwritten| unwritten.key == draft.key) {
        draft.text = if unwritten.index == draft.index || unwritten.text == draft.original {
            unwritten.text.clone()
        } else {
            let [mine, middle, theirs] = MARKERS;
            let ended = |text: &str| {
                if text.is_empty() { String::new() } else { format!("{}\n", text.trim_end_matches('\n')) }
            };
            format!("{mine}\n{}{middle}\n{}{theirs}\n", ended(&unwritten.text), ended(&draft.original))
        };
    }
    Ok(draft)
}
