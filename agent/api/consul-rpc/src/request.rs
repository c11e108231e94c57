//! Performs writes for Consul clients. A server that is stopping refuses a write, so that the client asks another
//! server.

use agent_backend::writes::Write;
use agent_backend::{Backend, Error, Expected};
use agent_store::command::{Command, Outcome};

use crate::incoming::Incoming;

pub(super) async fn write(backend: &Backend, command: Command) -> Result<Outcome, Error> {
    let _running = backend.begin_sent_write().ok_or(Error::NoLeader)?;
    Ok(backend.write(command).await?.1)
}

pub(super) async fn apply<W: Write>(backend: &Backend, write: W) -> Result<W::Reply, Error> {
    let _running = backend.begin_sent_write().ok_or(Error::NoLeader)?;
    backend.apply(write).await
}

/// Creates, replaces or deletes an ACL object or a prepared query, under the condition of the call if it has one.
pub(super) async fn edit<W: Write>(incoming: &Incoming, edit: W) -> Result<W::Reply, Error> {
    Expected::take(write_edit(incoming, edit.into_command()).await?)
}

/// Like [`edit`], for any such command.
pub(super) async fn write_edit(incoming: &Incoming, command: Command) -> Result<Outcome, Error> {
    write(&incoming.backend, command.if_index(incoming.args.quorate_index)).await
}
