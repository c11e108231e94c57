//! Sessions and locks in the event stream. Re-exported by [`crate`]. The event's node is that of the session.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SessionIdentity {
    #[serde(rename = "SessionID")]
    pub session_id: String,
    /// Its name; may be empty.
    pub session: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum SessionEvent {
    Created {
        #[serde(flatten)]
        session: SessionIdentity,
        /// As given; empty if it does not expire.
        #[serde(rename = "TTL")]
        ttl: String,
        lock_delay_ms: u64,
    },
    /// Follows the events of its locks.
    Ended {
        #[serde(flatten)]
        session: SessionIdentity,
        cause: SessionEnd,
        /// The ID of the check that ended it.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        check: Option<String>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SessionEnd {
    /// By request.
    Destroyed,
    /// Not renewed within its TTL.
    Expired,
    CheckCritical,
    CheckDeregistered,
    NodeDeregistered,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum LockEvent {
    Acquired {
        key: String,
        #[serde(flatten)]
        session: SessionIdentity,
    },
    /// By its holder, or because the key was deleted.
    Released {
        key: String,
        #[serde(flatten)]
        session: SessionIdentity,
        deleted: bool,
    },
    /// The session ended while it held the key.
    Invalidated {
        key: String,
        #[serde(flatten)]
        session: SessionIdentity,
        deleted: bool,
        /// How long no session can lock the key.
        delay_ms: u64,
    },
}
