//! Sessions and locks in the event stream. Re-exported by [`crate`]. The event's node is that of the session.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SessionIdentity {
    #[serde(rename = "SessionID")]
    pub session_id: String,
    /// The session's name, which may be empty.
    pub session: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum SessionEvent {
    Created {
        #[serde(flatten)]
        session: SessionIdentity,
        /// The session's TTL as it was given; empty if it does not expire.
        #[serde(rename = "TTL")]
        ttl: String,
        lock_delay_ms: u64,
    },
    /// A session has ended. This event follows those of the locks that it held.
    Ended {
        #[serde(flatten)]
        session: SessionIdentity,
        cause: SessionEnd,
        /// The ID of the check that ended the session, if one did.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        check: Option<String>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SessionEnd {
    /// A request destroyed the session.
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
    /// The lock was released by its holder, or because the key was deleted.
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
