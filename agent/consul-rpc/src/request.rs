//! Requests to the backend, with the errors that Consul's clients look for.

use agent_acl::{Access, Resource};
use agent_backend::{Backend, Error};
use agent_store::command::{Command, Outcome};

/// The error of the backend in Consul's words.
pub(super) fn text(error: Error) -> String {
    if error.is_too_many_requests() { Error::RateExceeded.to_string() } else { error.to_string() }
}

pub(super) fn wrong_answer() -> String {
    "the state answered another request than was sent".to_owned()
}

/// Writes, unless this server stops: then the client asks another one.
pub(super) async fn write(backend: &Backend, command: Command) -> Result<Outcome, String> {
    let Some(_running) = backend.begin_sent_write() else { return Err(Error::NoLeader.to_string()) };
    match backend.write(command).await.map_err(text)? {
        (_, Outcome::Refused(reason)) => Err(reason),
        (_, outcome) => Ok(outcome),
    }
}

/// Refuses the call unless its token has this access.
pub(super) async fn require(backend: &Backend, resource: Resource, name: &str, access: Access) -> Result<(), String> {
    let token = backend.authorizer().await.map_err(text)?;
    if token.allows(resource, name, access) { Ok(()) } else { Err(Error::PermissionDenied.to_string()) }
}
