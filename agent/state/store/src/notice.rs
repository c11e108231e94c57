//! Notices of sessions and locks, for the event stream and for the leader, who ends sessions whose TTL is over.

use std::sync::Arc;
use std::time::Duration;

use super::record::Session;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionNotice {
    Created(Arc<Session>),
    /// A session has ended. This notice follows those of the locks that it held.
    Ended {
        session: Arc<Session>,
        cause: EndCause,
    },
    Locked {
        key: String,
        session: Arc<Session>,
    },
    /// The holder released the key, or the key was deleted.
    Unlocked {
        key: String,
        session: Arc<Session>,
        is_deleted: bool,
    },
    /// The session ended while it held the key.
    Invalidated {
        key: String,
        session: Arc<Session>,
        is_deleted: bool,
        /// How long no session can lock the key.
        delay: Duration,
    },
}

/// The reason for the end of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// A request destroyed the session.
    Destroyed,
    /// Not renewed within its TTL.
    Expired,
    /// The check with this ID became critical.
    CheckCritical(String),
    CheckDeregistered(String),
    NodeDeregistered,
}
