//! The interface between the transport and the code that answers its requests.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_backend::SharedWatch;
use agent_config::HttpLimits;
use agent_runtime::connection_limit::ConnectionLimit;
use axum::extract::Request;
use axum::response::Response;
use tokio_util::sync::CancellationToken;

/// As in Go's HTTP server, a request head may exceed `max_header_bytes` by this many bytes.
const HEAD_SPARE_BYTES: usize = 4096;

/// Answers the requests of a listener. Not a trait object, which would box each future once more.
pub(crate) trait Service: Send + Sync + 'static {
    fn limits(&self) -> &Limits;

    /// Whether identical blocking queries may share one response. All but one of them are then dropped unfinished.
    fn may_coalesce(&self) -> bool;

    /// The number of a path's route, if the fast path may serve it.
    fn fast_route(path: &str) -> Option<usize>;

    fn respond(self: Arc<Self>, origin: Origin, request: Request) -> impl Future<Output = Response> + Send;

    /// Serves a request whose route is from [`Self::fast_route`]. The response must not be a stream, unless it has
    /// [`Pieces`](super::response_body::Pieces).
    fn respond_fast(
        &self,
        route: usize,
        origin: Origin,
        request: Request,
        shared_watch: Option<Arc<dyn SharedWatch>>,
    ) -> impl Future<Output = Response> + Send;
}

/// The client of a request.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) peer: SocketAddr,
    /// Ends blocking queries and streams.
    pub(crate) stop: CancellationToken,
}

/// The limits of connections.
pub struct Limits {
    pub http: HttpLimits,
    /// Maximum number of connections from one address; 0 for no limit.
    pub max_conns_per_client: ConnectionLimit,
}

impl Limits {
    /// Maximum size of a request's head.
    pub(crate) fn head_bytes_max(&self) -> usize {
        self.http.max_header_bytes.saturating_add(HEAD_SPARE_BYTES)
    }
}
