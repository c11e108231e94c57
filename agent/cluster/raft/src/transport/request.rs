//! Sends one message to the Raft of another server, and decodes the response.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{Error, Pool, Priority, Service, payload};
use bytes::Bytes;

use super::message::{Message, Request, Response, id_bytes};
use crate::types::ServerId;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error(transparent)]
    Rpc(#[from] Error),
    /// The other server answered with something else than a response.
    #[error(transparent)]
    Decode(#[from] payload::DecodeError),
}

pub(crate) async fn send(
    pool: &Pool,
    priority: Priority,
    (id, address): (ServerId, SocketAddr),
    message: Message,
    timeout: Duration,
) -> Result<Response, RequestError> {
    let response = pool.call(address, priority, Service::Raft, encode(pool, id, message), timeout).await?;
    Ok(payload::decode(&response)?)
}

pub(super) fn encode(pool: &Pool, to: ServerId, message: Message) -> Bytes {
    payload::encode(&Request { to: id_bytes(to), cluster: pool.cluster_id(), message })
}
