//! Routes a request to its endpoint or to the web UI, by an axum router made from the table of endpoints.

use axum::Router;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::any;
use futures_util::FutureExt;
use shared_go::url;
use tower_service::Service as _;

use super::api::{Caller, Routes};
use super::dispatch::serve_endpoint;
use crate::endpoints::table::ENDPOINTS;
use crate::handler::response;
use crate::transport::service::Origin;

const UI_DISABLED: &str =
    "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.";

/// The web UI.
pub struct Ui {
    /// The path of the web UI, with a slash at both ends.
    pub path: String,
    /// The routes below `path`. Their requests have a [`Caller`] as an extension.
    pub routes: Router,
}

/// The decoded path of a request.
#[derive(Clone)]
struct DecodedPath(String);

impl Routes {
    pub fn new(ui: Option<Ui>) -> Self {
        let mut router = Router::new().route("/v1/", any(not_found)).route("/v1/{*unknown}", any(not_found));
        for (at, endpoint) in ENDPOINTS.iter().enumerate() {
            let handler = any(move |request| serve_routed(at, request));
            if endpoint.is_prefix() {
                router = router.route(&format!("{}{{*tail}}", endpoint.path), handler.clone());
            }
            router = router.route(endpoint.path, handler);
        }
        let router = router.fallback(not_found);
        let Some(Ui { path, routes }) = ui else {
            return Self {
                router: router.route("/", any(async || response::text(StatusCode::OK, UI_DISABLED))),
                ui_path: None,
            };
        };
        let mut router = router.merge(routes.layer(from_fn(compress)));
        if let Some(bare) = path.strip_suffix('/').filter(|bare| !bare.is_empty()) {
            let path = path.clone();
            let to_ui = any(async move |method: Method| response::redirect(&method, &path));
            router = router.route("/", to_ui.clone()).route(bare, to_ui);
        }
        Self { router, ui_path: Some(path) }
    }
}

async fn serve_routed(at: usize, mut request: Request) -> Response {
    // The extensions are removed from the request by hand, since axum's extractor would clone them.
    let Caller { api, peer, stop } = request.extensions_mut().remove().expect("`route` inserts the caller");
    let DecodedPath(path) = request.extensions_mut().remove().expect("`route` inserts the path");
    serve_endpoint(&api, at, Origin { peer, stop }, request, path, None).await
}

async fn not_found(request: Request) -> Response {
    if let Some(Caller { api, peer, .. }) = request.extensions().get() {
        api.count_unrouted(*peer, &request, StatusCode::NOT_FOUND);
    }
    // Consul sends no text below `/debug/pprof/`, because its earlier clients would save any body as the profile.
    if request.uri().path().starts_with("/debug/pprof/") {
        return response::status(StatusCode::NOT_FOUND);
    }
    let text = if request.uri().path().contains("/v1/") {
        "Invalid URL path: not a recognized HTTP API endpoint\n"
    } else {
        "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'\n"
    };
    response::text(StatusCode::NOT_FOUND, text)
}

async fn compress(request: Request, next: Next) -> Response {
    let gzip = response::accepts_gzip(request.headers());
    response::finish(next.run(request).await, gzip).await
}

impl Caller {
    /// Passes a request to the route of its decoded path.
    pub(super) fn route(self, mut request: Request, path: String) -> impl Future<Output = Response> {
        // Go routes by the decoded path. The web UI keeps the encoded one, since it splits its path before it decodes
        // the parts.
        if path != request.uri().path() && !self.api.routes.is_ui(&path) {
            let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
            *request.uri_mut() =
                format!("{}{query}", url::path(&path)).parse().unwrap_or_else(|_| request.uri().clone());
        }
        let mut router = self.api.routes.router.clone();
        request.extensions_mut().insert(DecodedPath(path));
        request.extensions_mut().insert(self);
        router.call(request).map(|Ok(response)| response)
    }
}
