//! HTTP/2 ping checks, and the connections of gRPC checks.

use std::time::Duration;

use agent_config::check_definition::Tls;
use agent_store::command::CheckStatus::{self, Critical, Passing};
use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Ping, PingPong};
use tokio::time::timeout;

use super::clients::{Clients, Stream};
use super::connect;
use super::go_errors::deadline_exceeded;
use super::tls_error::TlsError;

/// The size limit of a response's headers. A real response has only a few short ones.
const HEADER_BYTES_MAX: u32 = 64 << 10;

pub(crate) async fn ping(
    clients: &Clients,
    address: &str,
    tls: Option<&Tls>,
    limit: Duration,
) -> (CheckStatus, String) {
    let ping = async {
        let stream =
            dial(clients, address, tls).await.map_err(|error| format!("Failed to dial to {address}: {error}"))?;
        // Keep the sender alive during the ping, because the connection closes when its sender is dropped.
        let pinged = converse(stream, async |_sender, mut pings| pings.ping(Ping::opaque()).await).await;
        pinged.flatten().map_err(|error| format!("HTTP2 ping failed: {error}"))
    };
    match timeout(limit, ping).await {
        Ok(Ok(_)) => (Passing, "HTTP2 ping was successful".to_owned()),
        Ok(Err(output)) => (Critical, output),
        Err(_) => (Critical, format!("HTTP2 ping failed: {}", deadline_exceeded(limit))),
    }
}

pub(super) async fn dial(clients: &Clients, address: &str, tls: Option<&Tls>) -> Result<Box<dyn Stream>, TlsError> {
    match tls {
        Some(tls) => clients.connect_h2(address, tls).await,
        None => Ok(connect::open_any(address).await?),
    }
}

/// Drives a connection while `talk` uses it.
pub(super) async fn converse<T>(
    stream: Box<dyn Stream>,
    talk: impl AsyncFnOnce(SendRequest<Bytes>, PingPong) -> T,
) -> Result<T, h2::Error> {
    let mut builder = h2::client::Builder::new();
    let (sender, mut connection) =
        builder.max_header_list_size(HEADER_BYTES_MAX).enable_push(false).handshake(stream).await?;
    let pings = connection.ping_pong().ok_or(h2::Reason::INTERNAL_ERROR)?;
    // The connection's result is ignored: `talk` notices the end by itself, after it has read what has arrived.
    let drive = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        result = talk(sender, pings) => Ok(result),
        never = drive => never,
    }
}
