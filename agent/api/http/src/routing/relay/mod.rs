//! Relays reads of `/v1/node/NAME/…` to that server over RPC, since its HTTP port is usually closed to other hosts.
//!
//! `client` sends them, and `server` serves them under the token that came with them. A body that is not complete at
//! once stays open on the server, and `client` reads it by long polls.

mod client;
mod server;

use std::time::Duration;

use agent_store::command::Secret;
use axum::http::HeaderMap;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, SemaphorePermit};
use uuid::Uuid;

pub(crate) use self::client::{Failure, Misdirected, send};
pub use self::server::handler;
use crate::endpoints::table::{Flag, candidates};
use crate::handler::request::Params;

/// Requests and streams in progress, in each direction. Half of the readers that an event stream may have.
const IN_PROGRESS_MAX: usize = 128;
/// How long a read waits for more of a body. An empty part then shows that the server is alive.
const LONG_POLL_WAIT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
enum RelayRequest {
    /// Answered with a [`Head`].
    Get(Get),
    /// Answered with the next [`Part`] of the open body with this ID.
    Read(Uuid),
}

#[derive(Serialize, Deserialize)]
struct Get {
    /// The server that is meant. Another one may have its address by now.
    node: String,
    datacenter: String,
    /// Decoded, and without the node.
    path: String,
    query: String,
    /// Empty: the anonymous token.
    token: Secret,
    headers: Vec<(String, String)>,
}

#[derive(Serialize, Deserialize)]
struct Head {
    status: u16,
    headers: Vec<(String, String)>,
    first: Part,
}

#[derive(Serialize, Deserialize)]
struct Part {
    bytes: Bytes,
    /// The random ID under which the rest is read, once. None at the end.
    rest: Option<Uuid>,
}

/// The index of the endpoint of a GET, if that may be relayed. Blocking queries may not: any agent serves them alike.
fn relayed_endpoint(path: &str, params: &Params) -> Option<usize> {
    let (at, endpoint) = candidates(path).find(|(_, endpoint)| endpoint.matches(path))?;
    (endpoint.has(Flag::Relayed) && !params.has("index")).then_some(at)
}

/// Takes a permit, or counts that none is left.
fn admit(in_progress: &'static Semaphore) -> Option<SemaphorePermit<'static>> {
    in_progress.try_acquire().inspect_err(|_| metrics::counter!("quorate.http.relay.over_limit").increment(1)).ok()
}

fn encode_headers(headers: &HeaderMap, is_relayed: fn(&str) -> bool) -> Vec<(String, String)> {
    let relayed = headers.iter().filter(|(name, _)| is_relayed(name.as_str()));
    relayed.filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned()))).collect()
}

fn decode_headers(headers: &[(String, String)], is_relayed: fn(&str) -> bool) -> HeaderMap {
    /// Far above what a handler sets, and below the size at which a header map panics.
    const HEADERS_MAX: usize = 64;
    let relayed = headers.iter().filter(|(name, _)| is_relayed(name)).take(HEADERS_MAX);
    relayed.filter_map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?))).collect()
}

fn is_request_header(name: &str) -> bool {
    matches!(name, "accept" | "cache-control" | "last-event-id")
}

fn is_response_header(name: &str) -> bool {
    matches!(name, "age" | "cache-control" | "content-type" | "date" | "x-accel-buffering" | "x-cache")
        || name.starts_with("x-consul-")
}
