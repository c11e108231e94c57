//! The state that the steps of routing share.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use ipnet::IpNet;
use tokio_util::sync::CancellationToken;

use crate::handler::context::Context;
use crate::transport::service::Limits;

/// The start of a path that names a node.
pub(super) const NODE_PREFIX: &str = "/v1/node/";

/// The HTTP API of an agent. Handlers see only its `context`, and the transport only its `limits`.
pub struct Api {
    pub context: Arc<Context>,
    pub limits: Limits,
    /// `disable_http_unprintable_char_filter`: accept paths with unprintable characters.
    pub unprintable_paths: bool,
    /// `http_config.response_headers`.
    pub response_headers: Vec<(HeaderName, HeaderValue)>,
    /// The networks of `http_config.allow_write_http_from`. Empty: no restriction.
    pub allow_write_from: Vec<IpNet>,
    /// `http_config.allowed_hosts`, in lower case.
    pub allowed_hosts: Vec<String>,
    pub routes: Routes,
}

/// The routes of the API and the web UI.
pub struct Routes {
    pub(super) router: Router,
    /// The path of the web UI, with a slash at both ends.
    pub(super) ui_path: Option<String>,
}

/// The origin of a request. An extension of the requests that axum routes.
#[derive(Clone)]
pub struct Caller {
    pub api: Arc<Api>,
    pub peer: SocketAddr,
    /// Ends blocking queries and streams.
    pub stop: CancellationToken,
}

impl Api {
    pub(super) fn with_configured_headers(&self, mut response: Response) -> Response {
        for (name, value) in &self.response_headers {
            response.headers_mut().insert(name, value.clone());
        }
        response
    }

    /// Whether `block_endpoints` covers a decoded path, either as it is or with the prefix `/v1/node/NAME` for this
    /// node.
    pub(super) fn is_blocked_for(&self, node: &str, path: &str) -> bool {
        let rest = path.strip_prefix("/v1").unwrap_or(path);
        self.context.is_blocked(path) || self.context.is_blocked(&format!("{NODE_PREFIX}{node}{rest}"))
    }
}

impl Routes {
    /// Whether a decoded path belongs to the web UI. Consul: with `/` as its path, the UI has every path but those of
    /// the API.
    pub(super) fn is_ui(&self, path: &str) -> bool {
        self.ui_path.as_ref().is_some_and(|ui| path.starts_with(ui)) && !path.starts_with("/v1/")
    }
}
