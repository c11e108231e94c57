//! The entry points of requests: from listeners, and from within the process.

use std::ops::ControlFlow;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{HOST, HeaderValue};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::api::{Caller, with_configured_headers};
use super::node_path;
use super::request_head::decode_path;

impl Caller {
    /// Serves one request.
    pub async fn respond(self, request: Request) -> Response {
        if request.uri().path().starts_with(node_path::NODE_PREFIX) {
            return node_path::respond(self, request).boxed().await;
        }
        let context = Arc::clone(&self.context);
        let response = match decode_path(&context, &request) {
            ControlFlow::Continue(path) => self.route(request, path).await,
            ControlFlow::Break(response) => response,
        };
        with_configured_headers(&context, response)
    }

    /// Serves a request that has no connection of its own. The restrictions of this caller's address apply.
    pub fn call(&self, mut request: Request) -> BoxFuture<'static, Response> {
        request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
        self.clone().respond(request).boxed()
    }
}
