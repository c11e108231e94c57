//! Ends of key changes. The response says whether the key was changed.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_text::t;

use crate::change_request::Response;
use crate::job::KeyChange;
use crate::model::Model;
use crate::model::operation::Operation;

/// Why the agent did not change the key, although it answered with success: its index was another one.
pub(super) fn conflict(request: &ChangeRequest, response: &Response) -> Option<&'static str> {
    let Response::Answered { status: 200, text, .. } = response else { return None };
    match request {
        _ if text.trim() != "false" => None,
        ChangeRequest::WriteKey { index: 0, .. } => Some(t!("not created: a key with this name exists already")),
        ChangeRequest::WriteKey { .. } => {
            Some(t!("not written: somebody else changed the key meanwhile; press e to see both texts"))
        }
        ChangeRequest::DeleteKey { .. } => Some(t!("not deleted: somebody else changed the key meanwhile")),
        _ => None,
    }
}

/// The change that a request makes, to undo it later.
pub(super) fn change(model: &Model, request: &ChangeRequest) -> Option<KeyChange> {
    match request {
        ChangeRequest::WriteKey { key, value, flags, index } => {
            let before = model.keys.draft.as_ref().filter(|_| *index != 0).map(|draft| draft.original.clone().into());
            Some(KeyChange { key: key.clone(), flags: *flags, before, after: Some(value.clone().into()) })
        }
        ChangeRequest::DeleteKey { key, index } => {
            let value = model.keys.value.as_ref().filter(|value| value.key == *key && value.modify_index == *index)?;
            Some(KeyChange { key: key.clone(), flags: value.flags, before: Some(value.value.clone()), after: None })
        }
        _ => None,
    }
}

pub(super) fn follow(model: &mut Model, operation: &mut Operation) {
    if operation.accepted.is_none() {
        return super::expire(model, operation);
    }
    let text = match operation.request {
        ChangeRequest::DeleteKey { .. } => t!("deleted"),
        _ => t!("written"),
    };
    (model.keys.draft, model.keys.undo) = (None, model.keys.attempted.take());
    operation.end(model.now, Mark::Good, text.to_owned());
}
