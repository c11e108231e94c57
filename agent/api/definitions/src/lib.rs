//! The definitions of nodes, services, checks and transactions in requests: their fields, their validation with
//! Consul's errors, and the commands that they become.
//!
//! The HTTP API and Consul's RPC both use this package, so that a request has the same effect whichever agent received
//! it.

pub mod acl;
pub mod catalog;
mod check;
pub mod mesh;
pub mod service_schema;
pub mod txn;

/// Why a definition is refused, in Consul's words. Nothing changed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    /// A field has a value that is not valid for its type.
    #[error("{0}")]
    Malformed(String),
    /// An error that Consul's servers report before they check permissions.
    #[error("{0}")]
    Invalid(String),
    /// An error that Consul's state store reports, after the permissions were checked.
    #[error("{0}")]
    InvalidInState(String),
    #[error("{0} are not supported by this agent")]
    Unsupported(&'static str),
}
