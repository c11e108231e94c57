//! `/v1/node/NAME/…`: a request for one node only, whichever agent a load balancer gives it to. Quorate's own.
//!
//! The agent of that name serves it as without the prefix. Any other passes it to `relay`, or refuses it.

use std::ops::ControlFlow;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::LOCATION;
use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;

use super::api::{Caller, NODE_PREFIX};
use super::relay;
use super::request_head::decode_path;
use crate::handler::error::Error;
use crate::handler::params::unescape_path;
use crate::handler::response;

/// A request target, split after the node.
struct NodePath {
    /// The decoded name of the node.
    node: String,
    /// `/v1/node/NAME`, as the client wrote it.
    prefix: String,
    /// The request target without the prefix that names the node.
    plain: Uri,
}

impl NodePath {
    fn parse(uri: &Uri) -> Option<Self> {
        let (name, rest) = uri.path().strip_prefix(NODE_PREFIX)?.split_once('/')?;
        let node = unescape_path(name)?.ok().filter(|node| !node.is_empty())?;
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Some(Self { node, prefix: format!("{NODE_PREFIX}{name}"), plain: format!("/v1/{rest}{query}").parse().ok()? })
    }
}

/// Serves a request whose path begins with [`NODE_PREFIX`].
pub(super) async fn respond(caller: Caller, mut request: Request) -> Response {
    let api = Arc::clone(&caller.api);
    let Some(NodePath { node, prefix, plain }) = NodePath::parse(request.uri()) else {
        api.count_invalid(caller.peer, request.headers());
        return api.with_configured_headers(response::status(StatusCode::NOT_FOUND));
    };
    *request.uri_mut() = plain;
    let decoded = decode_path(&api, &request);
    let (head, body) = request.into_parts();
    let response = match decoded {
        ControlFlow::Break(response) => redirect_below(&prefix, &head.method, response),
        ControlFlow::Continue(path) if api.is_blocked_for(&node, &path) => {
            response::error(&Error::EndpointBlocked.into(), "")
        }
        ControlFlow::Continue(path) if node == api.context.node.name => {
            return api.with_configured_headers(caller.route(Request::from_parts(head, body), path).await);
        }
        ControlFlow::Continue(path) => match relay::send(&caller, &node, &path, &head).await {
            Ok(response) => return response,
            Err(error) => response::error(&error.into(), ""),
        },
    };
    api.count_invalid(caller.peer, &head.headers);
    api.with_configured_headers(response)
}

/// Puts the prefix `/v1/node/NAME` back into the target of a redirect. Without it, a client that follows the redirect
/// could act on a different agent.
fn redirect_below(prefix: &str, method: &Method, response: Response) -> Response {
    let Some(location) = response.headers().get(LOCATION) else { return response };
    match location.to_str().ok().and_then(|to| to.strip_prefix("/v1/")) {
        Some(rest) => response::redirect(method, &format!("{prefix}/{rest}")),
        None => response::status(StatusCode::NOT_FOUND),
    }
}
