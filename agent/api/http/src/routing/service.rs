//! The entry points of requests: from listeners, and from within the process.

use std::ops::ControlFlow;
use std::sync::Arc;

use agent_backend::SharedWatch;
use agent_runtime::tasks::Tasks;
use axum::extract::Request;
use axum::http::header::{HOST, HeaderValue};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::net::TcpListener;

use super::api::{Api, Caller, NODE_PREFIX};
use super::node_path;
use super::request_head::decode_path;
use crate::endpoints::table;
use crate::transport::https::Https;
use crate::transport::server;
use crate::transport::service::{Limits, Origin, Service};
use crate::transport::unix_socket::UnixSocket;

// `serve` and `serve_unix` are neither generic nor inlined, so that the transport is compiled in this package, which is
// optimised.

/// Serves the API on `listener` until the task group ends. Over TLS if `https` is given.
#[inline(never)]
pub fn serve(listener: TcpListener, api: Arc<Api>, https: Option<Https>, tasks: Tasks) -> BoxFuture<'static, ()> {
    server::serve(listener, api, https, tasks)
}

/// Serves the API on a Unix socket until the task group ends, then removes its file.
#[inline(never)]
pub fn serve_unix(socket: UnixSocket, api: Arc<Api>, https: Option<Https>, tasks: Tasks) -> BoxFuture<'static, ()> {
    server::serve_unix(socket, api, https, tasks)
}

impl Service for Api {
    fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Requests are not coalesced while the audit log is on: a coalesced request never completes by itself, so the log
    /// would lack its result.
    fn may_coalesce(&self) -> bool {
        self.context.monitoring.audit.is_none()
    }

    fn fast_route(path: &str) -> Option<usize> {
        table::for_fast_path(path)
    }

    fn respond(self: Arc<Self>, origin: Origin, request: Request) -> impl Future<Output = Response> + Send {
        Caller { api: self, peer: origin.peer, stop: origin.stop }.respond(request)
    }

    fn respond_fast(
        &self,
        route: usize,
        origin: Origin,
        request: Request,
        shared_watch: Option<Arc<dyn SharedWatch>>,
    ) -> impl Future<Output = Response> + Send {
        self.respond_at(route, origin, request, shared_watch)
    }
}

impl Caller {
    /// Serves one request.
    pub async fn respond(self, request: Request) -> Response {
        let request = match self.admit_browser(request).await {
            ControlFlow::Continue(request) => request,
            ControlFlow::Break(refusal) => return refusal,
        };
        if request.uri().path().starts_with(NODE_PREFIX) {
            return node_path::respond(self, request).boxed().await;
        }
        let api = Arc::clone(&self.api);
        let response = match decode_path(&api, &request) {
            ControlFlow::Continue(path) => self.route(request, path).await,
            ControlFlow::Break(response) => {
                api.count_unrouted(self.peer, &request, response.status());
                response
            }
        };
        api.with_configured_headers(response)
    }

    /// Serves a request that has no connection of its own. The restrictions of this caller's address apply.
    pub fn call(&self, mut request: Request) -> BoxFuture<'static, Response> {
        request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
        self.clone().respond(request).boxed()
    }
}
