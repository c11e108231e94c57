//! Actions on keys. Writes and deletions check the key's index, so that nobody overwrites the change of somebody else.

pub mod change;
pub mod create;
pub mod enable_history;
pub mod export;
pub mod write;

use std::sync::Arc;

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::messages::change_request::Response;
use crate::model::Model;
use crate::model::actions::progress::expire;
use crate::model::operation::Operation;

/// The explanation for a response that has a successful status, but says that nothing was changed because the key has
/// another index.
pub(crate) fn conflict(request: &ChangeRequest, response: &Response) -> Option<&'static str> {
    if !matches!(response, Response::Answered { status: 200, text, .. } if text.trim() == "false") {
        return None;
    }
    match request {
        ChangeRequest::WriteKey { index: 0, .. } => Some(t!("not created: a key with this name exists already")),
        ChangeRequest::WriteKey { .. } => {
            Some(t!("not written: somebody else changed the key meanwhile; press e to see both versions"))
        }
        _ => None,
    }
}

/// Ends the operation as soon as its request has a successful response, and makes the change available for an undo.
fn end_when_accepted(model: &mut Model, operation: &mut Operation, result: &str) {
    if operation.accepted.is_none() {
        return expire(model, operation, false);
    }
    model.cluster.private.keys.draft = None;
    model.cluster.private.keys.undo = model.cluster.private.keys.attempted.take().map(Arc::new);
    operation.end(model.cluster.now, Mark::Good, result.to_owned());
}
