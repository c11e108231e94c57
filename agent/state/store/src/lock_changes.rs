//! Tells from the notices of a command which of its changes of keys have locked or unlocked them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use shared_api::changes::{Kind, LockAction, LockChange};

use super::changes::Changes;
use super::notice::{EndCause, SessionNotice};

pub(super) fn describe(changes: &mut Changes) {
    let mut by_key: BTreeMap<&str, VecDeque<LockChange>> = BTreeMap::new();
    let mut loss = LockAction::Ended;
    // The notices are read backwards, since the end of a session follows the locks that it has lost.
    for notice in changes.notices.iter().rev() {
        let (key, session, action) = match notice {
            SessionNotice::Locked { key, session } => (key, session, LockAction::Acquired),
            SessionNotice::Unlocked { key, session, .. } => (key, session, LockAction::Released),
            SessionNotice::Invalidated { key, session, .. } => (key, session, loss),
            SessionNotice::Ended { cause, .. } => {
                loss = loss_by(cause);
                continue;
            }
            SessionNotice::Created(_) => continue,
        };
        let fields = &session.fields;
        let session_id = fields.id.to_string();
        let lock = LockChange { action, session_id, session: fields.name.clone(), node: fields.node.clone() };
        by_key.entry(key).or_default().push_front(lock);
    }
    for change in changes.objects.iter_mut().filter(|change| change.object.kind == Kind::Key) {
        change.lock = by_key.get_mut(change.object.id.as_str()).and_then(VecDeque::pop_front).map(Arc::new);
    }
}

fn loss_by(cause: &EndCause) -> LockAction {
    match cause {
        EndCause::Destroyed => LockAction::SessionDestroyed,
        EndCause::Expired => LockAction::SessionExpired,
        EndCause::CheckCritical(_) | EndCause::CheckDeregistered(_) => LockAction::CheckFailed,
        EndCause::NodeDeregistered => LockAction::NodeDeregistered,
    }
}
