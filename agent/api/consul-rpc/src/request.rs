//! Performs writes for Consul clients. A server that is stopping refuses a write, so that the client asks another
//! server.

use agent_backend::writes::Write;
use agent_backend::{Backend, Error};
use agent_store::command::Command;

pub(super) async fn write(backend: &Backend, command: Command) -> Result<(), Error> {
    let _running = backend.begin_sent_write().ok_or(Error::NoLeader)?;
    backend.write(command).await.map(drop)
}

pub(super) async fn apply<W: Write>(backend: &Backend, write: W) -> Result<W::Reply, Error> {
    let _running = backend.begin_sent_write().ok_or(Error::NoLeader)?;
    backend.apply(write).await
}
