//! Why a registration, a session, a lock or a prepared query is refused. Nothing changed.
//!
//! The texts are Consul's where it has the case. A refusal leaves the store as its text, which is the format of an
//! [`Outcome`] between servers.

use uuid::Uuid;

use super::command::{NodeFields, Outcome};

impl Outcome {
    pub(super) fn refused(reason: &dyn std::error::Error) -> Self {
        Self::Refused(reason.to_string())
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("failed inserting node: {0}")]
    InsertNode(Box<ReservedName>),
    #[error("failed inserting check: Missing service registration on node {node:?}")]
    CheckWithoutService { node: String },
    #[error("Missing node registration")]
    MissingNode,
    #[error("Missing check '{0}' registration")]
    MissingCheck(String),
    #[error("Check '{0}' is in critical state")]
    CriticalCheck(String),
    #[error("session {0} exists already")]
    SessionExists(Uuid),
    #[error("invalid session \"{0}\"")]
    InvalidSession(Uuid),
    #[error("name '{0}' aliases an existing query name")]
    UsedQueryName(String),
}

/// The name of a node belongs to a live node with another ID, the holder.
#[derive(Debug, thiserror::Error)]
#[error(
    "Error while renaming Node ID: {id:?}{}: Node name {name} is reserved by node {} with name {} ({})",
    .address.as_ref().map(|address| format!(" ({address})")).unwrap_or_default(),
    .holder.id,
    .holder.name,
    .holder.address
)]
pub(super) struct ReservedName {
    pub(super) id: String,
    pub(super) name: String,
    /// The address of the refused node. It is set only for a rename, the one case in which Consul's error text has it.
    pub(super) address: Option<String>,
    pub(super) holder: NodeFields,
}
