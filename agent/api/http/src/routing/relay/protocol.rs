//! The messages between the two ends of the relay, and the limits and filters that both apply.

use std::time::Duration;

use agent_runtime::limits::RELAYED_REQUESTS;
use agent_store::command::Secret;
use axum::http::HeaderMap;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, SemaphorePermit};
use uuid::Uuid;

use crate::endpoints::table::{Flag, candidates};
use crate::handler::params::Params;

/// How long a read waits for more of a body. An empty part then shows that the server is alive.
pub(super) const LONG_POLL_WAIT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
pub(super) enum RelayRequest {
    /// Answered with a [`Head`].
    Get(Get),
    /// Answered with the next [`Part`] of the open body with this ID.
    Read(Uuid),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Get {
    /// The node name of the server that should answer. It is sent along because another server may have that address by
    /// now.
    pub(super) node: String,
    pub(super) datacenter: String,
    /// The decoded path, without the prefix that names the node.
    pub(super) path: String,
    pub(super) query: String,
    /// The secret of the token. Empty: the anonymous token.
    pub(super) token: Secret,
    pub(super) headers: Vec<(String, String)>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) status: u16,
    pub(super) headers: Vec<(String, String)>,
    pub(super) first: Part,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) bytes: Bytes,
    /// The random ID under which the next part of the body can be read, once. None after the last part.
    pub(super) rest: Option<Uuid>,
}

/// Returns the index of the endpoint of a GET, if the request may be relayed. Blocking queries are not relayed, because
/// any agent gives them the same answer.
pub(super) fn relayed_endpoint(path: &str, params: &Params) -> Option<usize> {
    let (at, endpoint) = candidates(path).find(|(_, endpoint)| endpoint.matches(path))?;
    (endpoint.has(Flag::Relayed) && !params.has("index")).then_some(at)
}

/// Takes a permit, or counts that none is left.
pub(super) fn admit(in_progress: &'static Semaphore) -> Option<SemaphorePermit<'static>> {
    let permit = in_progress.try_acquire().ok();
    if permit.is_none() {
        metrics::counter!("quorate.http.relay.over_limit").increment(1);
        RELAYED_REQUESTS.reached();
    }
    permit
}

pub(super) fn encode_headers(headers: &HeaderMap, is_relayed: fn(&str) -> bool) -> Vec<(String, String)> {
    let relayed = headers.iter().filter(|(name, _)| is_relayed(name.as_str()));
    relayed.filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned()))).collect()
}

pub(super) fn decode_headers(headers: &[(String, String)], is_relayed: fn(&str) -> bool) -> HeaderMap {
    /// The most headers of a relayed message: far above what a handler sets, and below the size at which a header map
    /// panics.
    const HEADERS_MAX: usize = 64;
    let relayed = headers.iter().filter(|(name, _)| is_relayed(name)).take(HEADERS_MAX);
    relayed.filter_map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?))).collect()
}

pub(super) fn is_request_header(name: &str) -> bool {
    matches!(name, "accept" | "cache-control" | "last-event-id" | "user-agent")
}

pub(super) fn is_response_header(name: &str) -> bool {
    matches!(name, "age" | "cache-control" | "content-type" | "date" | "x-accel-buffering" | "x-cache")
        || name.starts_with("x-consul-")
}
