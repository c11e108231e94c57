//! Parses the IDs in paths, parameters and bodies, with the error that Consul's servers report.

use uuid::Uuid;

use super::error::Error;

/// Parses an ID. `what` names the kind of its object in the error.
pub(crate) fn parse(text: &str, what: &str) -> Result<Uuid, Error> {
    agent_backend::id::parse(text, what).map_err(|error| Error::RejectedByServer(error.to_string()))
}
