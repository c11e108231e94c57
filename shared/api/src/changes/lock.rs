//! The effect of a change of a key on its lock.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LockChange {
    pub action: LockAction,
    /// The session that has acquired or held the lock. It is empty, like the next two fields, if it is unknown.
    #[serde(rename = "SessionID")]
    pub session_id: String,
    pub session: String,
    pub node: String,
}

impl LockChange {
    /// A change whose session is unknown, or may not be read.
    pub fn anonymous(action: LockAction) -> Self {
        Self { action, session_id: String::new(), session: String::new(), node: String::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LockAction {
    Acquired,
    /// The holder released the lock, or its key was deleted.
    Released,
    SessionDestroyed,
    SessionExpired,
    /// A check of the session became critical, or was deregistered.
    CheckFailed,
    NodeDeregistered,
    /// The session no longer holds the lock, for an unknown reason.
    #[serde(other)]
    Ended,
}
