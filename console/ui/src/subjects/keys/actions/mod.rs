//! Actions on keys. Writes and deletions check the key's index, so that nobody overwrites the change of somebody else.

pub mod copy;
pub mod create;
pub mod delete;
pub mod delete_many;
pub mod export;
pub mod restore;
pub mod undo;
pub mod write;

use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::actions::progress::expire;
use crate::change_request::Response;
use crate::job::Undoable;
use crate::model::Model;
use crate::model::operation::Operation;
use crate::view::dialog::{DialogView, Line};

/// The agent did not change the key, because its index was another one.
fn is_conflict(response: &Response) -> bool {
    matches!(response, Response::Answered { status: 200, text, .. } if text.trim() == "false")
}

fn index_note(view: &DialogView<'_>) -> Vec<Line> {
    view.note_unless_blocked(Mark::Good, t!("refused if somebody else changes the key before"))
}

/// Ends a change with its response, and offers it for an undo.
fn end_when_accepted(model: &mut Model, operation: &mut Operation, result: &str) {
    if operation.accepted.is_none() {
        return expire(model, operation, false);
    }
    model.cluster.private.keys.draft = None;
    model.cluster.private.keys.undo = model.cluster.private.keys.attempted.take().map(Undoable::Change);
    operation.end(model.now, Mark::Good, result.to_owned());
}
