//! [`ApiRequest`]: the parsed HTTP request that `routing` passes to each handler. It has the decoded path and query
//! parameters, Consul's read options (`?stale`, `?index`, `?wait`) and a body with a size limit. Numbers are parsed
//! as in Go.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, Call, Consistency, LazyAnswer, ReadOptions, Reply, Reuse, SharedWatch};
use agent_cache::CacheControl;
use axum::body::{Body, Bytes};
use axum::http::Method;
use axum::http::header::{CACHE_CONTROL, CONTENT_LENGTH, HeaderMap};
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use parking_lot::Mutex;
use shared_go::strconv::parse_uint;
use shared_go::unmarshal::{self, Fields, Struct};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::body_budget::Claim;
use super::context::Context;
use super::error::{Error, ErrorResponse};
use super::layout::Layout;
use super::params::Params;

/// Time limit for receiving a body without any progress.
pub(crate) const BODY_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a blocking query may take to read the current state at shutdown.
const SHUTDOWN_READ_TIMEOUT: Duration = Duration::from_millis(250);
/// The size limit of all JSON bodies but transactions. Real ones are far smaller, and every server may have to store them.
const JSON_BYTES_MAX: usize = 1 << 20;
/// A body's buffer grows by this factor. The allocator keeps outgrown buffers for a while, so doubling would take twice
/// the memory of a burst of uploads.
const BODY_GROWTH: usize = 8;

/// A request whose endpoint accepts its method.
pub(crate) struct ApiRequest {
    pub(crate) context: Arc<Context>,
    /// The backend with the token and for the datacenter of the request.
    pub(crate) backend: Backend,
    pub(crate) method: Method,
    /// The decoded rest of the path after the endpoint's prefix. Empty unless the endpoint's path ends in `/`.
    pub(crate) tail: String,
    pub(crate) params: Params,
    pub(crate) headers: HeaderMap,
    /// The body is in a mutex because it is not `Sync`, and handlers hold references to the request across `.await`.
    pub(crate) body: Mutex<Body>,
    /// The memory of the request's body and of its decoded form. Empty for small bodies.
    pub(crate) reserved: Vec<OwnedSemaphorePermit>,
    /// The other end of the connection, which may be a proxy: see [`Self::client_address`].
    pub(crate) peer: IpAddr,
    /// Cancelled at shutdown, or when the client is gone: blocking queries and streams end.
    pub(crate) stop: CancellationToken,
    /// The watch that identical blocking queries share.
    pub(crate) shared_watch: Option<Arc<dyn SharedWatch>>,
}

/// Consul's consistency modes, with their names in the header `X-Consul-Effective-Consistency`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConsistencyMode {
    /// Consul's default: the leader answers without confirming its leadership.
    Leader,
    Consistent,
    Stale,
}

impl ConsistencyMode {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Consistent => "consistent",
            Self::Stale => "stale",
        }
    }
}

/// The parameters that all reads have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadParams {
    pub(crate) consistency: ConsistencyMode,
    /// A stale reply from an older state is read again from the leader. 0: no limit.
    pub(crate) max_stale: Duration,
    /// A blocking query waits for a higher index. 0: respond immediately.
    pub(crate) index: u64,
    /// How long a blocking query waits. 0: the default.
    pub(crate) wait: Duration,
}

impl ReadParams {
    /// Switches to the default consistency mode if a reply is older than `max_stale`. Returns true if the read has to
    /// be repeated at the leader.
    pub(crate) fn fall_back_to_leader(&mut self, last_contact_ms: u64) -> bool {
        let is_too_stale = !self.max_stale.is_zero() && Duration::from_millis(last_contact_ms) > self.max_stale;
        if is_too_stale {
            *self = Self { consistency: ConsistencyMode::Leader, max_stale: Duration::ZERO, index: 0, ..*self };
        }
        is_too_stale
    }

    pub(crate) fn to_options(self) -> ReadOptions {
        let consistency = match self.consistency {
            ConsistencyMode::Leader => Consistency::Default,
            ConsistencyMode::Consistent => Consistency::Consistent,
            ConsistencyMode::Stale => Consistency::Stale,
        };
        ReadOptions { consistency, min_index: self.index, wait: self.wait }
    }
}

impl ApiRequest {
    /// The client's address: the first entry of `X-Forwarded-For`, or else the peer of the connection.
    pub(crate) fn client_address(&self) -> IpAddr {
        let forwarded = self.headers.get("x-forwarded-for").and_then(|value| value.to_str().ok());
        let first = forwarded.and_then(|list| list.split(',').next()?.trim().parse().ok());
        first.unwrap_or(self.peer)
    }

    pub(crate) fn layout(&self) -> Layout {
        if self.params.has("pretty") {
            Layout::Pretty
        } else if self.context.requests.always_pretty {
            Layout::Indented
        } else {
            Layout::Compact
        }
    }

    /// Parses the read parameters in Consul's order, so that of several errors the same one is reported.
    pub(crate) fn read_params(&self) -> Result<ReadParams, ErrorResponse> {
        let consistency = self.consistency()?;
        self.check_cache_control()?;
        let (wait, index) = self.blocking_params()?;
        Ok(ReadParams { consistency, max_stale: self.max_stale()?, index, wait })
    }

    /// Parses the read parameters of catalog and health endpoints, which `discovery_max_stale` makes stale unless the
    /// request names a mode.
    pub(crate) fn discovery_params(&self) -> Result<ReadParams, ErrorResponse> {
        let params = self.read_params()?;
        let max_stale = self.context.requests.discovery_max_stale;
        if max_stale.is_zero() {
            return Ok(params);
        }
        let names_mode = params.consistency != ConsistencyMode::Leader || self.params.has("leader") || self.is_cached();
        Ok(if names_mode { params } else { ReadParams { consistency: ConsistencyMode::Stale, max_stale, ..params } })
    }

    /// Whether the agent cache may answer.
    pub(crate) fn is_cached(&self) -> bool {
        self.params.has("cached") && self.context.requests.use_cache
    }

    /// Validates the consistency parameters, for endpoints without blocking queries.
    pub(crate) fn check_consistency(&self) -> Result<(), Error> {
        self.consistency()?;
        self.check_cache_control()
    }

    fn check_cache_control(&self) -> Result<(), Error> {
        if self.headers.contains_key(CACHE_CONTROL) { self.cache_control().map(drop) } else { Ok(()) }
    }

    fn max_stale(&self) -> Result<Duration, Error> {
        let Some(text) = self.params.non_empty("max_stale") else { return Ok(Duration::ZERO) };
        shared_go::duration::parse_signed(text).map_err(|_| Error::InvalidMaxStale(text.to_owned()))
    }

    pub(crate) fn consistency(&self) -> Result<ConsistencyMode, Error> {
        let stale = !self.max_stale()?.is_zero() || self.params.has("stale");
        let consistent = self.params.has("consistent");
        if stale && consistent {
            return Err(Error::StaleAndConsistent);
        }
        if self.is_cached() && consistent {
            return Err(Error::CachedAndConsistent);
        }
        Ok(match (stale, consistent) {
            (true, _) => ConsistencyMode::Stale,
            (_, true) => ConsistencyMode::Consistent,
            _ => ConsistencyMode::Leader,
        })
    }

    /// Parses `Cache-Control`. Consul: it has no effect on entries that are refreshed in the background.
    pub(crate) fn cache_control(&self) -> Result<CacheControl, Error> {
        let header = self.headers.get(CACHE_CONTROL).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let seconds = |text: &str| {
            let seconds: i64 = text.parse().map_err(|_| Error::InvalidCacheControl)?;
            Ok::<_, Error>(Duration::from_secs(seconds.try_into().unwrap_or(0)))
        };
        let mut max_age = None;
        let mut stale_if_error = None;
        let mut must_revalidate = false;
        for directive in header.to_ascii_lowercase().split(',').map(str::trim) {
            match directive.split_once('=') {
                Some(("max-age", text)) => max_age = Some(seconds(text)?),
                Some(("stale-if-error", text)) => stale_if_error = Some(seconds(text)?),
                _ => must_revalidate |= directive == "must-revalidate",
            }
        }
        let max_age = if must_revalidate { Some(Duration::ZERO) } else { max_age };
        // Without `stale-if-error` and `max-age`, a cached result of any age is served rather than an error.
        let stale_if_error = stale_if_error.or(max_age).unwrap_or(Duration::MAX);
        Ok(CacheControl { max_age: max_age.unwrap_or_default(), stale_if_error })
    }

    /// The parameters `wait` and `index` of a blocking query.
    pub(crate) fn blocking_params(&self) -> Result<(Duration, u64), Error> {
        let wait = match self.params.non_empty("wait") {
            Some(text) => shared_go::duration::parse_signed(text).map_err(|_| Error::InvalidWait)?,
            None => Duration::ZERO,
        };
        let index = match self.params.non_empty("index") {
            Some(text) => parse_uint(text).map_err(|_| Error::InvalidIndex)?,
            None => 0,
        };
        Ok((wait, index))
    }

    /// Fails where a request to a server would: for an unknown datacenter, and on a client agent that knows no server.
    pub(crate) fn check_servers(&self) -> Result<(), Error> {
        self.backend.check_path()?;
        if self.backend.knows_servers() { Ok(()) } else { Err(agent_backend::Error::NoServers.into()) }
    }

    /// An error that a Consul server reports, with the query headers.
    pub(crate) fn server_error(&self, error: Error) -> ErrorResponse {
        ErrorResponse::with_query_meta(self.as_leader_error(error))
    }

    /// Wraps an error as if the leader had returned it, because a Consul agent that is not the leader forwards the
    /// request and prefixes the leader's error. For an unknown datacenter, returns that error instead.
    pub(crate) fn as_leader_error(&self, error: Error) -> Error {
        if let Err(no_path) = self.backend.check_path() {
            return no_path.into();
        }
        if self.backend.is_leader() && !self.backend.is_remote() {
            return error;
        }
        let error = match error {
            // A refused or unresolved token keeps its own error, and with that its HTTP status.
            Error::Backend(error) if error.is_denied() || error.is_token_unresolved() => error,
            error => agent_backend::Error::Refused(error.to_string()),
        };
        agent_backend::Error::Remote(Box::new(error)).into()
    }

    /// Reads the state. At shutdown, a blocking query returns the current answer.
    pub(crate) async fn read<C: Call>(&self, call: C, mut params: ReadParams) -> Result<Reply<C::Reply>, Error> {
        Ok(self.read_lazy(&call, &mut params, Reuse::NOTHING).await?.evaluate().await?)
    }

    /// Like [`Self::read`], without running the call yet. `params` become those of the reply. `reuse` has what
    /// the caller has already.
    pub(crate) async fn read_lazy<C: Call>(
        &self,
        call: &C,
        params: &mut ReadParams,
        reuse: Reuse<'_>,
    ) -> Result<Reply<LazyAnswer<C>>, Error> {
        loop {
            let reply = self.read_once(call, *params, reuse).await?;
            if !params.fall_back_to_leader(reply.last_contact_ms) {
                return Ok(reply);
            }
        }
    }

    async fn read_once<C: Call>(
        &self,
        call: &C,
        params: ReadParams,
        reuse: Reuse<'_>,
    ) -> Result<Reply<LazyAnswer<C>>, Error> {
        let options = params.to_options();
        let read = if params.max_stale.is_zero() { Backend::call_own_replica } else { Backend::call_lazy };
        let mut reply = read(&self.backend, call, options, Reuse { watch: self.shared_watch.as_ref(), ..reuse });
        if options.min_index == 0 {
            return Ok(reply.await?);
        }
        tokio::select! {
            reply = &mut reply => return Ok(reply?),
            () = self.stop.cancelled() => {}
        }
        let now = read(&self.backend, call, ReadOptions { min_index: 0, ..options }, reuse);
        match timeout(SHUTDOWN_READ_TIMEOUT, now).await {
            Ok(reply) => Ok(reply?),
            Err(_) => Err(Error::ShuttingDown),
        }
    }

    /// A numeric parameter. `None` if it is absent.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, Error> {
        self.params.get(name).map(parse_uint).transpose().map_err(Error::InvalidNumber)
    }

    /// The rest of the path after the endpoint's prefix, or [`Error::Missing`] with `what` if it is empty.
    pub(crate) fn require_tail(&self, what: &'static str) -> Result<String, Error> {
        if self.tail.is_empty() { Err(Error::Missing(what)) } else { Ok(self.tail.clone()) }
    }

    pub(crate) fn content_length(&self) -> Option<u64> {
        self.headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok())
    }

    /// Receives the body. If its `Content-Length` exceeds the limit, fails without reading it.
    pub(crate) async fn take_body(&mut self, limit: usize) -> Result<Bytes, Error> {
        let length = self.content_length();
        let body = std::mem::take(self.body.get_mut());
        if let Some(length) = length.filter(|length| *length > limit as u64) {
            return Err(Error::ValueTooLarge { length, limit });
        }
        let expected = length.and_then(|length| usize::try_from(length).ok()).unwrap_or(limit);
        let mut claim = self.context.memory.receiving.claim(expected);
        let body = receive(body, limit, &mut claim, self.context.requests.read_timeout).await?;
        self.reserved.extend(claim.finish());
        Ok(body)
    }

    /// Runs a write of so many bytes in its turn. A datacenter that hangs must not hold the turns of this one, so a
    /// write to another takes none.
    pub(crate) async fn paced<T>(&self, bytes: usize, write: BoxFuture<'_, T>) -> Result<T, Error> {
        let counted_bytes = if self.backend.is_remote() { 0 } else { bytes };
        self.context.memory.writing.pace(counted_bytes, write).await
    }

    /// Receives and parses the body.
    pub(crate) async fn take_fields(&mut self, target: &'static Struct) -> Result<Fields, Error> {
        let body = self.take_json().await?;
        Ok(unmarshal::parse(&body, target)?)
    }

    /// Like [`Self::take_body`], for a body that will be decoded.
    pub(crate) async fn take_json(&mut self) -> Result<Bytes, Error> {
        self.take_json_up_to(JSON_BYTES_MAX).await
    }

    pub(crate) async fn take_json_up_to(&mut self, limit: usize) -> Result<Bytes, Error> {
        let body = self.take_body(limit).await.map_err(|error| match error {
            Error::ValueTooLarge { .. } | Error::BodyTooLarge(_) => Error::DefinitionTooLarge(limit),
            other => other,
        })?;
        let memory = self.context.memory.reserve_decoded(&body).await?;
        self.reserved.extend(memory);
        Ok(body)
    }
}

/// Receives a request body of at most `limit` bytes.
async fn receive(body: Body, limit: usize, claim: &mut Claim<'_>, within: Duration) -> Result<Bytes, Error> {
    let timed_out = |_| Error::ReceiveBody("timed out".to_owned());
    let mut body = Limited::new(body, limit);
    let complete = async {
        // Most bodies arrive as one frame, which is kept without a copy. Several frames are copied into one buffer,
        // since each frame may keep a larger buffer alive.
        let mut first = Bytes::new();
        let mut all = Vec::new();
        loop {
            let frame = tokio::select! {
                biased;
                frame = timeout(BODY_IDLE_TIMEOUT, body.frame()) => frame.map_err(timed_out)?,
                error = claim.refusal() => return Err(error),
            };
            let Some(frame) = frame else { break };
            let frame = frame.map_err(|error| {
                if error.is::<LengthLimitError>() {
                    Error::BodyTooLarge(limit)
                } else {
                    Error::ReceiveBody(error.to_string())
                }
            })?;
            let part = frame.into_data().unwrap_or_default();
            claim.add(part.len()).await?;
            if first.is_empty() && all.is_empty() {
                first = part;
            } else {
                let bytes = first.len() + all.len() + part.len();
                if bytes > all.capacity() {
                    all.reserve_exact((bytes * BODY_GROWTH).min(claim.bytes_max()).max(bytes) - all.len());
                }
                all.extend_from_slice(&std::mem::take(&mut first));
                all.extend_from_slice(&part);
            }
        }
        Ok(if all.is_empty() { first } else { all.into() })
    };
    timeout(within, complete).await.map_err(timed_out)?
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;

    use super::*;
    use crate::handler::body_budget::BodyBudget;

    #[tokio::test(start_paused = true)]
    async fn slow_body_is_received_and_stalled_body_times_out() {
        let memory = BodyBudget::default();
        let body = async |pause: u64, count: usize| {
            let parts = futures_util::stream::iter(0..count).then(move |_| async move {
                tokio::time::sleep(Duration::from_secs(pause)).await;
                Ok::<_, std::convert::Infallible>("ab")
            });
            receive(Body::from_stream(parts), 8, &mut memory.claim(8), Duration::from_secs(600)).await
        };
        assert_eq!(body(20, 4).await.expect("a body"), "abababab");
        assert_eq!(body(0, 0).await.expect("a body"), "");
        assert!(matches!(body(20, 5).await, Err(Error::BodyTooLarge(8))));
        assert!(matches!(body(31, 1).await, Err(Error::ReceiveBody(_))));
    }
}
