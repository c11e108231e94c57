//! The web view as the HTTP server sees it: requests below its path go to a [`WebView`], which calls endpoints of this
//! API through a [`ClientApi`].

use std::sync::Arc;

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::HOST;
use axum::response::Response;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

/// Serves the requests below the path of the web view.
pub type WebView = Arc<dyn Fn(Request, ClientApi) -> BoxFuture<'static, Response> + Send + Sync>;

/// The path of the web view, and the view.
pub struct Ui {
    /// With a slash at both ends.
    pub path: String,
    pub view: WebView,
}

impl Ui {
    /// Whether a decoded path belongs to the web view.
    pub(super) fn has(&self, path: &str) -> bool {
        // Consul: with `/` as its path, the view has everything but the API.
        path.starts_with(&self.path) && !path.starts_with("/v1/")
    }
}

/// Calls endpoints for the client of a request, without a connection. The client's rights, such as
/// `allow_write_http_from`, apply as if it had called them itself.
#[derive(Clone)]
pub struct ClientApi {
    pub(super) call: Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>,
    pub(super) stop: CancellationToken,
}

impl ClientApi {
    pub async fn call(&self, mut request: Request) -> Response {
        request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
        (self.call)(request).await
    }

    /// Cancelled at shutdown, or when the client is gone.
    pub fn stop(&self) -> &CancellationToken {
        &self.stop
    }
}
