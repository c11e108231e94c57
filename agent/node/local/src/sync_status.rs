//! The outcome of anti-entropy so far, for the self-test.

use std::fmt;

use agent_backend::Error;
use shared_time::Moment;

use super::state::EntryId;

#[derive(Clone, Debug, Default)]
pub struct SyncStatus {
    /// The last time that a sync reached the catalog and left nothing unwritten.
    pub succeeded_at: Option<Moment>,
    pub failure: Option<SyncFailure>,
}

/// A failed read or write of the catalog.
#[derive(Clone, Debug)]
pub struct SyncFailure {
    /// The entry whose write failed; `None` if the read of the catalog failed.
    pub(super) entry: Option<EntryId>,
    pub(super) cause: Error,
}

impl SyncFailure {
    /// Whether the servers did not know the agent's own token.
    pub fn is_unknown_agent_token(&self) -> bool {
        matches!(self.entry, None | Some(EntryId::Node)) && matches!(self.cause.origin(), Error::AclNotFound(_))
    }
}

impl From<Error> for SyncFailure {
    fn from(cause: Error) -> Self {
        Self { entry: None, cause }
    }
}

impl fmt::Display for SyncFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.entry {
            None => {}
            Some(EntryId::Node) => write!(f, "node info: ")?,
            Some(EntryId::Service(id)) => write!(f, "service '{id}': ")?,
            Some(EntryId::Check(id)) => write!(f, "check '{id}': ")?,
        }
        self.cause.fmt(f)
    }
}
