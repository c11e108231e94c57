//! The serving end: runs a relayed request through its endpoint, and keeps unfinished bodies between two reads.
//!
//! Trusts no check of the relaying agent, since any peer of the RPC port can send these requests.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Call, Handler, HandlerResult, Refusal, RefusalCode, payload};
use agent_runtime::clock;
use agent_runtime::limits::RELAYED_REQUESTS;
use agent_runtime::scope::PerAgent;
use agent_runtime::tasks::Tasks;
use axum::body::{Body, BodyDataStream};
use axum::extract::Request;
use axum::http::header::{DATE, HOST, HeaderValue};
use axum::response::Response;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use shared_go::url;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::protocol::{
    Get, Head, LONG_POLL_WAIT, Part, RelayRequest, admit, decode_headers, encode_headers, is_request_header,
    is_response_header, relayed_endpoint,
};
use crate::handler::access::RelayedToken;
use crate::handler::error::Error;
use crate::handler::params::Params;
use crate::handler::response;
use crate::routing::api::Api;
use crate::transport::service::Origin;

/// The target size of one part of a relayed body. Once a part is larger, no further frame is added to it.
const PART_BYTES: usize = 256 << 10;
/// An open response body that nobody reads is dropped after at least this time, and at most twice this time.
const IDLE_MAX: Duration = Duration::from_secs(15);

static IN_PROGRESS: PerAgent<Semaphore> = PerAgent::new(|| Semaphore::new(RELAYED_REQUESTS.max()));

/// The RPC handler of relayed requests. Its streams end with `tasks`.
pub fn handler(api: Arc<Api>, tasks: &Tasks) -> Handler {
    let server = Arc::new(Server { api, stop: tasks.token(), bodies: Mutex::default() });
    tasks.spawn("relayed bodies", Arc::clone(&server).drop_idle_bodies());
    Arc::new(move |call| Arc::clone(&server).answer(call).boxed())
}

struct Server {
    api: Arc<Api>,
    stop: CancellationToken,
    /// Bodies with the time of their last read. A read takes its body out, so that cancelling it drops the body.
    bodies: Mutex<HashMap<Uuid, (OpenBody, Instant)>>,
}

struct OpenBody {
    frames: BodyDataStream,
    _permit: SemaphorePermit<'static>,
}

impl Server {
    async fn answer(self: Arc<Self>, call: Call) -> HandlerResult {
        if call.payload.len() > self.api.limits.head_bytes_max() {
            return Err(Refusal::new(RefusalCode::Failed, "the request is too large"));
        }
        match payload::decode_untrusted(&call.payload)? {
            RelayRequest::Get(get) => Ok(payload::encode(&self.open(get, call.peer).await?)),
            RelayRequest::Read(id) => {
                let found = self.bodies.lock().remove(&id);
                let (body, _) = found.ok_or_else(|| Refusal::new(RefusalCode::Failed, "the response has expired"))?;
                Ok(payload::encode(&self.read(body, LONG_POLL_WAIT).await?))
            }
        }
    }

    async fn open(&self, get: Get, peer: SocketAddr) -> Result<Head, Refusal> {
        let node = &self.api.context.node;
        if get.node != node.name || get.datacenter != node.datacenter {
            return Err(Refusal::new(RefusalCode::WrongServer, "another node has this address now"));
        }
        if self.stop.is_cancelled() {
            return Err(Refusal::new(RefusalCode::Stopping, "the HTTP API has shut down"));
        }
        let permit = admit(&IN_PROGRESS).ok_or_else(|| Refusal::new(RefusalCode::Busy, "too many relayed requests"))?;
        let (head, body) = self.respond(get, peer).await?.into_parts();
        metrics::counter!("quorate.http.relay.served").increment(1);
        let mut headers = encode_headers(&head.headers, is_response_header);
        headers.push((DATE.to_string(), clock::wall().http_date()));
        let first = self.read(OpenBody { frames: body.into_data_stream(), _permit: permit }, Duration::ZERO).await?;
        Ok(Head { status: head.status.as_u16(), headers, first })
    }

    async fn respond(&self, get: Get, peer: SocketAddr) -> Result<Response, Refusal> {
        let not_relayed = || Refusal::new(RefusalCode::NoService, "this request is not relayed");
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = format!("{}?{}", url::path(&get.path), get.query).parse().map_err(|_| not_relayed())?;
        let params = Params::parse(request.uri().query().unwrap_or_default());
        let endpoint = params.and_then(|params| relayed_endpoint(&get.path, &params)).ok_or_else(not_relayed)?;
        if self.api.is_blocked_for(&get.node, &get.path) {
            return Ok(response::error(&Error::EndpointBlocked.into(), ""));
        }
        *request.headers_mut() = decode_headers(&get.headers, is_request_header);
        request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
        request.extensions_mut().insert(RelayedToken(get.token));
        let origin = Origin { peer, stop: self.stop.clone() };
        Ok(self.api.respond_at(endpoint, origin, request, None).boxed().await)
    }

    /// Reads the next part of a response body: waits up to `wait` for one frame, and adds the frames that are ready.
    /// Stores the body for the next read unless it was read completely.
    async fn read(&self, mut body: OpenBody, wait: Duration) -> Result<Part, Refusal> {
        let mut bytes = Vec::new();
        let mut ready = timeout(wait, body.frames.next()).await.ok();
        while let Some(next) = ready {
            let Some(frame) = next else { return Ok(Part { bytes: bytes.into(), rest: None }) };
            bytes.extend_from_slice(&frame.map_err(|error| Refusal::new(RefusalCode::Failed, error.to_string()))?);
            ready = if bytes.len() < PART_BYTES { body.frames.next().now_or_never() } else { None };
        }
        let id = Uuid::new_v4();
        self.bodies.lock().insert(id, (body, Instant::now()));
        Ok(Part { bytes: bytes.into(), rest: Some(id) })
    }

    async fn drop_idle_bodies(self: Arc<Self>) {
        while self.stop.run_until_cancelled(sleep(IDLE_MAX)).await.is_some() {
            let mut bodies = self.bodies.lock();
            let before = bodies.len();
            bodies.retain(|_, (_, read_at)| read_at.elapsed() < IDLE_MAX);
            if bodies.len() < before {
                metrics::counter!("quorate.http.relay.expired").increment((before - bodies.len()) as u64);
            }
        }
    }
}
