//! The token of a request to another server.

use std::sync::Arc;

use uuid::Uuid;

/// The token with whose permissions a request is sent.
pub(crate) struct Credentials {
    /// The secret of the token. Empty: the anonymous token.
    pub(crate) secret: Arc<str>,
    pub(crate) execution: Option<Execution>,
    pub(crate) is_of_console: bool,
    pub(crate) is_of_cache: bool,
}

/// The execution of a prepared query that has a token of its own. The query's token is used to read the service, and
/// its secret stays on the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Execution {
    pub(crate) query: Uuid,
    /// The name that was asked for, from which a server derives the service of a template.
    pub(crate) name: Arc<str>,
}
