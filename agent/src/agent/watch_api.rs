//! Lets the watches of the configuration read this agent's HTTP API without a connection. A watch sees what an HTTP
//! client would see.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_config::watch::{Request, Response};
use agent_runtime::tasks::Tasks;
use agent_watch::{Api, Watches};
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, HeaderName, Request as HttpRequest};
use futures_util::future::BoxFuture;
use shared_api::query;
use shared_go::url;
use tokio_util::sync::CancellationToken;

/// The client address that the log shows for the requests of watches.
const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

pub(super) fn watches(api: Arc<agent_http::Api>, descriptors: Option<u64>, tasks: &Tasks) -> Watches {
    Watches::new(Arc::new(InProcess { api, stop: tasks.token() }), descriptors, tasks)
}

struct InProcess {
    api: Arc<agent_http::Api>,
    stop: CancellationToken,
}

impl Api for InProcess {
    fn get(&self, request: Request, token: Option<String>) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            let refused = |reason: String| Response { status: 400, index: 0, body: reason.into_bytes() };
            let request = match to_http(&request, token.as_deref()) {
                Ok(request) => request,
                Err(error) => return refused(error.to_string()),
            };
            let response = agent_http::Caller { api: Arc::clone(&self.api), peer: PEER, stop: self.stop.clone() }
                .call(request)
                .await;
            let (head, body) = response.into_parts();
            match to_bytes(body, usize::MAX).await {
                Ok(body) => Response { status: head.status.as_u16(), index: index(&head.headers), body: body.into() },
                Err(error) => refused(error.to_string()),
            }
        })
    }
}

fn to_http(request: &Request, token: Option<&str>) -> Result<HttpRequest<Body>, axum::http::Error> {
    let parameters = request.parameters.iter();
    let parameters: Vec<_> = parameters.map(|(name, value)| format!("{name}={}", url::query(value))).collect();
    let mut http = HttpRequest::get(format!("{}?{}", url::path(&request.path), parameters.join("&")));
    if let Some(token) = token {
        http = http.header(HeaderName::from_static(query::TOKEN), token);
    }
    http.body(Body::empty())
}

fn index(headers: &HeaderMap) -> u64 {
    let number = |name: &str, radix| u64::from_str_radix(headers.get(name)?.to_str().ok()?, radix).ok();
    number(query::INDEX, 10).or_else(|| number(query::CONTENT_HASH, 16)).unwrap_or(0)
}
