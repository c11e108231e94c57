//! The state that the steps of routing share.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::response::Response;
use tokio_util::sync::CancellationToken;

use crate::handler::context::Context;

/// The routes of the API and the web view.
pub struct Routes {
    pub(super) router: Router,
    /// The path of the web view, with a slash at both ends.
    pub(super) ui_path: Option<String>,
}

/// The origin of a request. An extension of the requests that axum routes.
#[derive(Clone)]
pub struct Caller {
    pub context: Arc<Context>,
    pub peer: SocketAddr,
    /// Ends blocking queries and streams.
    pub stop: CancellationToken,
}

impl Routes {
    /// Whether a decoded path belongs to the web view. Consul: with `/` as its path, the view has everything but the API.
    pub(super) fn is_ui(&self, path: &str) -> bool {
        self.ui_path.as_ref().is_some_and(|ui| path.starts_with(ui)) && !path.starts_with("/v1/")
    }
}

pub(super) fn with_configured_headers(context: &Context, mut response: Response) -> Response {
    for (name, value) in &context.response_headers {
        response.headers_mut().insert(name, value.clone());
    }
    response
}

/// Whether `block_endpoints` covers a decoded path.
pub(super) fn is_blocked(context: &Context, path: &str) -> bool {
    context.block_endpoints.iter().any(|prefix| path.starts_with(prefix.as_str()))
}
