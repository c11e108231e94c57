//! The token of a request to another server.

use std::sync::Arc;

use uuid::Uuid;

/// The token with whose rights a request is sent.
pub(super) struct Credentials {
    /// Empty: the anonymous token.
    pub(super) secret: Arc<str>,
    /// The prepared query that the request is a part of.
    pub(super) executes: Option<Uuid>,
    /// This agent has access control: the request must not go to a server of an earlier version, which has none.
    pub(super) is_required: bool,
}
