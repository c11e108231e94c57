//! Routes a request to its endpoint or to the web view, by an axum router made from the table of endpoints. `fast_path`
//! has found its endpoint in the table already.
//!
//! Behaves like Consul's wrapper around Go's HTTP mux: redirects to clean paths, method checks, OPTIONS, gzip, log
//! lines.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};

use ::metrics::Histogram;
use agent_backend::SharedWatch;
use agent_runtime::clock;
use axum::extract::Request;
use axum::http::header::{CONNECTION, EXPECT, HOST, HeaderMap, HeaderValue, TRANSFER_ENCODING};
use axum::http::{Method, StatusCode, Uri, Version};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::any;
use axum::{Extension, Router};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use shared_events::consul_server::MESH_MESSAGE;
use shared_go::network::Network;
use shared_go::{quote, url};
use shared_time::Moment;
use tokio_util::sync::CancellationToken;
use tower_service::Service as _;

use super::node_path;
use crate::Context;
use crate::endpoints::table::{ENDPOINTS, Endpoint, Flag, candidates};
use crate::handler::access::{self, Needs, RelayedToken};
use crate::handler::error::Error;
use crate::handler::request::{ApiRequest, Params, unescape_path};
use crate::handler::response;

const UI_DISABLED: &str =
    "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.";

/// The routes of the API and the web view.
pub struct Routes {
    router: Router,
    /// The path of the web view, with a slash at both ends.
    ui_path: Option<String>,
}

/// The web view.
pub struct Ui {
    /// With a slash at both ends.
    pub path: String,
    /// Routes below that path. Their requests have a [`Caller`].
    pub routes: Router,
}

/// The origin of a request. An extension of the requests that axum routes.
#[derive(Clone)]
pub struct Caller {
    pub context: Arc<Context>,
    pub peer: SocketAddr,
    /// Ends blocking queries and streams.
    pub stop: CancellationToken,
}

/// The decoded path of a request.
#[derive(Clone)]
struct DecodedPath(String);

impl Routes {
    pub fn new(ui: Option<Ui>) -> Self {
        let mut router = Router::new().route("/v1/", any(not_found)).route("/v1/{*unknown}", any(not_found));
        for (at, endpoint) in ENDPOINTS.iter().enumerate() {
            let handler = any(move |Extension(caller): Extension<Caller>, Extension(DecodedPath(path)), request| {
                serve_endpoint(at, caller, request, path, None)
            });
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

    /// Whether a decoded path belongs to the web view. Consul: with `/` as its path, the view has everything but the API.
    fn is_ui(&self, path: &str) -> bool {
        self.ui_path.as_ref().is_some_and(|ui| path.starts_with(ui)) && !path.starts_with("/v1/")
    }
}

async fn not_found(request: Request) -> Response {
    // Consul: no text here. Its earlier clients would save any body as the profile.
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

/// Where Go's mux redirects a decoded path to. One redirect both cleans the path and adds a missing slash at its end.
fn redirect_target(path: &str) -> Option<String> {
    let clean = clean(path);
    let lacks_slash = |endpoint: &Endpoint| endpoint.path.strip_suffix('/') == Some(&clean);
    match candidates(&clean).find(|(_, endpoint)| endpoint.matches(&clean) || lacks_slash(endpoint)) {
        Some((_, endpoint)) if lacks_slash(endpoint) => Some(endpoint.path.to_owned()),
        _ => (clean != path).then(|| clean.into_owned()),
    }
}

/// Go's `path.Clean`, which here keeps a slash at the end.
fn clean(path: &str) -> Cow<'_, str> {
    let may_be_unclean = path.as_bytes().windows(2).any(|pair| matches!(pair, b"//" | b"/."));
    if path.starts_with('/') && !may_be_unclean {
        return path.into();
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    let mut out = format!("/{}", parts.join("/"));
    if path.ends_with('/') && out != "/" {
        out.push('/');
    }
    out.into()
}

pub(crate) fn parent_segments(path: &str) -> usize {
    path.split('/').filter(|segment| *segment == "..").count()
}

fn is_printable(path: &str) -> bool {
    path.chars().all(quote::is_printable)
}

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

    /// Passes a request to the route of its decoded path.
    pub(super) fn route(self, mut request: Request, path: String) -> impl Future<Output = Response> {
        // Go routes by the decoded path. The web view splits its own before it decodes the parts.
        if path != request.uri().path() && !self.context.routes.is_ui(&path) {
            let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
            *request.uri_mut() =
                format!("{}{query}", url::path(&path)).parse().unwrap_or_else(|_| request.uri().clone());
        }
        let mut router = self.context.routes.router.clone();
        request.extensions_mut().insert(DecodedPath(path));
        request.extensions_mut().insert(self);
        router.call(request).map(|Ok(response)| response)
    }

    /// Serves a request for the endpoint with this index. `shared_watch` lets a blocking query share the watch of
    /// identical ones.
    pub(crate) async fn respond_at(
        self,
        at: usize,
        request: Request,
        shared_watch: Option<Arc<dyn SharedWatch>>,
    ) -> Response {
        let context = Arc::clone(&self.context);
        let path = match decode_path(&context, &request) {
            ControlFlow::Continue(path) => path,
            ControlFlow::Break(response) => return with_configured_headers(&context, response),
        };
        with_configured_headers(&context, serve_endpoint(at, self, request, path, shared_watch).await)
    }

    /// Serves a request that has no connection of its own. The restrictions of this caller's address apply.
    pub fn call(&self, mut request: Request) -> BoxFuture<'static, Response> {
        request.headers_mut().insert(HOST, HeaderValue::from_static("localhost"));
        self.clone().respond(request).boxed()
    }
}

pub(super) fn with_configured_headers(context: &Context, mut response: Response) -> Response {
    for (name, value) in &context.response_headers {
        response.headers_mut().insert(name, value.clone());
    }
    response
}

/// Returns the decoded path, or the response that Go's server gives before any handler.
pub(super) fn decode_path(context: &Context, request: &Request) -> ControlFlow<Response, String> {
    if let Some((status, text)) = reject_head(request.version(), request.headers()) {
        let mut response = response::text(status, text);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        return ControlFlow::Break(response);
    }
    if request.uri().path() == "*" {
        let is_options = request.method() == Method::OPTIONS;
        return ControlFlow::Break(response::status(if is_options { StatusCode::OK } else { StatusCode::BAD_REQUEST }));
    }
    let path = match unescape_path(request.uri().path()) {
        Some(Ok(path)) => path,
        Some(Err(_)) => return ControlFlow::Break(response::error(&Error::KeyNotText.into(), "")),
        None => return ControlFlow::Break(response::text(StatusCode::BAD_REQUEST, "400 Bad Request")),
    };
    if !context.unprintable_paths && !is_printable(&path) {
        return ControlFlow::Break(response::status(StatusCode::BAD_REQUEST));
    }
    match redirect_target(&path).filter(|_| !context.routes.is_ui(&path)) {
        // A client that escaped a name must not be sent to another endpoint with its token.
        Some(_) if parent_segments(&path) > parent_segments(request.uri().path()) => {
            ControlFlow::Break(response::error(&Error::PathTraversal.into(), ""))
        }
        Some(to) => {
            let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
            ControlFlow::Break(response::redirect(request.method(), &format!("{}{query}", url::path(&to))))
        }
        None => ControlFlow::Continue(path),
    }
}

async fn serve_endpoint(
    at: usize,
    caller: Caller,
    request: Request,
    path: String,
    shared_watch: Option<Arc<dyn SharedWatch>>,
) -> Response {
    let (parts, body) = request.into_parts();
    let tail = path.strip_prefix(ENDPOINTS[at].path).unwrap_or_default().to_owned();
    let gzip = response::accepts_gzip(&parts.headers);
    let Some(params) = Params::parse(parts.uri.query().unwrap_or_default()) else {
        return response::finish(response::status(StatusCode::INTERNAL_SERVER_ERROR), gzip).await;
    };
    let started = clock::now();
    // Distances change without a change of the store.
    let shared_watch = shared_watch.filter(|_| !params.has("near"));
    let backend = match parts.extensions.get() {
        Some(RelayedToken(secret)) => caller.context.backend.with_sent_token(secret.as_str()),
        None => caller.context.backend.with_token(access::token(&params, &parts.headers)),
    };
    let audited = caller.audit(&backend, &parts).await;
    let Caller { context, peer, stop } = caller;
    let log = RequestLog { method: parts.method.clone(), uri: parts.uri, path: &path, peer, started };
    let backend = match params.datacenter() {
        Some(datacenter) if ENDPOINTS[at].takes_datacenter() => backend.in_datacenter(datacenter),
        _ => backend,
    };
    let request = ApiRequest {
        context,
        backend,
        method: parts.method,
        tail,
        params,
        headers: parts.headers,
        body: Mutex::new(body),
        reserved: Default::default(),
        peer: peer.ip(),
        stop,
        shared_watch,
    };
    let response = match &audited {
        Some(audited) => audited.observe(call_endpoint(at, request, &log).boxed()).await,
        None => call_endpoint(at, request, &log).await,
    };
    drop(log);
    if let Some(audited) = audited {
        audited.complete(response.status().as_u16());
    }
    response::finish(response, gzip).await
}

/// Rejects request heads that Go's HTTP server rejects.
fn reject_head(version: Version, headers: &HeaderMap) -> Option<(StatusCode, &'static str)> {
    let mut hosts = headers.get_all(HOST).iter();
    match (hosts.next(), hosts.next()) {
        (None, _) if version == Version::HTTP_11 => {
            return Some((StatusCode::BAD_REQUEST, "400 Bad Request: missing required Host header"));
        }
        (_, Some(_)) => return Some((StatusCode::BAD_REQUEST, "400 Bad Request: too many Host headers")),
        (Some(host), None) if !is_host(host.as_bytes()) => {
            return Some((StatusCode::BAD_REQUEST, "400 Bad Request: malformed Host header"));
        }
        _ => {}
    }
    if headers.get(EXPECT).is_some_and(|wanted| !wanted.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        return Some((StatusCode::EXPECTATION_FAILED, ""));
    }
    // hyper decodes only chunked bodies. With another coding, the encoded bytes would be stored.
    if headers.get(TRANSFER_ENCODING).is_some_and(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        return Some((StatusCode::NOT_IMPLEMENTED, "Unsupported transfer encoding"));
    }
    None
}

/// Whether a `Host` header has only the characters of host names, ports and bracketed addresses.
pub(crate) fn is_host(value: &[u8]) -> bool {
    value.iter().all(|byte| byte.is_ascii_alphanumeric() || b"!$%&'()*+,-.:;=[]_~".contains(byte))
}

/// Logs a request when dropped, which happens for coalesced requests too.
struct RequestLog<'p> {
    method: Method,
    uri: Uri,
    /// Decoded.
    path: &'p str,
    peer: SocketAddr,
    started: Moment,
}

impl RequestLog<'_> {
    fn url(&self) -> String {
        agent_audit::hide_tokens(&redacted_url(&self.uri, self.path))
    }
}

impl Drop for RequestLog<'_> {
    fn drop(&mut self) {
        tracing::debug!(target: "agent.http", method = %self.method, url = %self.url(), from = %self.peer,
            latency = %shared_go::duration::format(clock::now().since(self.started)), "Request finished");
    }
}

/// Records the latency of an endpoint when dropped.
struct LatencyTimer {
    histogram: &'static Histogram,
    started: Moment,
}

impl Drop for LatencyTimer {
    fn drop(&mut self) {
        self.histogram.record(clock::now().since(self.started).as_secs_f64() * 1000.0);
    }
}

/// Checks restrictions and the method, then calls the handler.
async fn call_endpoint(at: usize, request: ApiRequest, log: &RequestLog<'_>) -> Response {
    let path = log.path;
    let method = &log.method;
    let endpoint = &ENDPOINTS[at];
    let method_index = endpoint.methods.iter().position(|known| known == method);
    if *method == Method::GET && request.content_length().is_some_and(|length| length > 0) {
        tracing::warn!(target: "agent.http", url = %log.url(), from = %log.peer,
            "GET request has a non-empty body that will be ignored: parameters belong in the query string");
    }
    let result = if is_blocked(&request.context, path) {
        Err(Error::EndpointBlocked.into())
    } else if *method == Method::OPTIONS {
        // Consul: where the handler checks the methods itself, it answers with an empty object.
        let object = endpoint.has(Flag::AnyMethod).then(|| response::json(&request, &serde_json::json!({})).ok());
        let mut response = object.flatten().unwrap_or_else(response::empty);
        response::insert_allow(&mut response, &endpoint.allow());
        return response;
    } else if method_index.is_some()
        && let Some(error) = unsupported_scope(endpoint, &request.params)
    {
        Err(error.into())
    } else if method_index.is_some() && request.backend.is_remote() && endpoint.has(Flag::OwnDc) {
        Err(Error::NotForwarded { path: endpoint.path, datacenter: request.backend.datacenter().to_owned() }.into())
    } else if method_index.is_some() && !may_write(&request.context.allow_write_from, method, log.peer) {
        Err(Error::WriteRestricted.into())
    } else if method_index.is_some() && endpoint.has(Flag::AccessControl) && !request.backend.has_access_control() {
        Err(Error::AclsDisabled.into())
    } else if let Some(index) = method_index {
        let _timer = LatencyTimer { histogram: latency_histogram(at, index), started: clock::now() };
        match endpoint.needs {
            Needs::Nothing | Needs::ByRequest => (endpoint.handler)(request).await,
            needs => match request.require_needed(needs).boxed().await {
                Ok(()) => (endpoint.handler)(request).await,
                Err(error) => Err(error.into()),
            },
        }
    } else if endpoint.has(Flag::AnyMethod) {
        (endpoint.handler)(request).await
    } else {
        Err(Error::MethodNotAllowed(method.to_string()).into())
    };
    match result {
        Ok(response) => response,
        Err(mut failure) => {
            failure.has_query_meta |= *method == Method::GET && failure.error.is_refused_token() && has_meta(path);
            if let Some(feature) = failure.error.mesh_feature() {
                tracing::warn!(target: "agent.http", feature, from = %log.peer, "{MESH_MESSAGE}");
            }
            if failure.error.is_logged() {
                tracing::error!(target: "agent.http", method = %method, url = %log.url(), from = %log.peer,
                    error = %redacted_error(&failure.error, path), "Request error");
            }
            response::error(&failure, &endpoint.allow())
        }
    }
}

/// The error for a parameter that names a namespace, partition or peer: the answer would be about other data.
fn unsupported_scope(endpoint: &Endpoint, params: &Params) -> Option<Error> {
    params.pairs().iter().filter(|(_, value)| !value.is_empty()).find_map(|(name, value)| match name.as_str() {
        "ns" | "partition" if value.eq_ignore_ascii_case("default") => None,
        "ns" if endpoint.has(Flag::RejectsNs) => Some(Error::Enterprise("ns", "Namespaces")),
        "partition" => Some(Error::Enterprise("partition", "Partitions")),
        "sameness-group" => Some(Error::Enterprise("sameness-group", "Sameness groups")),
        "peer" => {
            Some(Error::BadRequest("Invalid query parameter: \"peer\" - cluster peering is not supported".to_owned()))
        }
        _ => None,
    })
}

/// Consul 1.8.7: the families of endpoints whose refusals of a token have the query headers.
fn has_meta(path: &str) -> bool {
    let families = ["acl", "catalog", "coordinate", "health", "query", "session"];
    path.strip_prefix("/v1/").and_then(|path| path.split('/').next()).is_some_and(|family| families.contains(&family))
}

/// Whether `block_endpoints` covers a decoded path.
pub(super) fn is_blocked(context: &Context, path: &str) -> bool {
    context.block_endpoints.iter().any(|prefix| path.starts_with(prefix.as_str()))
}

/// Whether `allow_write_http_from` permits the request. Every method except GET counts as a write.
fn may_write(allowed: &[Network], method: &Method, peer: SocketAddr) -> bool {
    let is_from = |network: &Network| network.contains(peer.ip().to_canonical());
    allowed.is_empty() || *method == Method::GET || allowed.iter().any(is_from)
}

/// The path and query for the log, without ACL tokens. `path` is the decoded one.
fn redacted_url(uri: &Uri, path: &str) -> String {
    let mut url = match secret_in(path) {
        Some(secret) => path.replacen(&format!("/{secret}"), "/<hidden>", 1),
        None => uri.path().to_owned(),
    };
    let Some(query) = uri.query() else { return url };
    let Some(params) = Params::parse(query) else { return url };
    url.push('?');
    for pair in query.split_inclusive(['&', ';']) {
        let is_token = Params::parse(pair).is_some_and(|pair| pair.non_empty("token").is_some());
        let separator = &pair[pair.trim_end_matches(['&', ';']).len()..];
        url.extend(if is_token { ["token=<hidden>", separator] } else { [pair, ""] });
    }
    params.all("token").filter(|token| !token.is_empty()).fold(url, |url, token| url.replace(token, "<hidden>"))
}

/// The part of a path that may be the secret of a token: the API of before Consul 1.4 has one there, and people mistake
/// it for the accessor.
pub(super) fn secret_in(path: &str) -> Option<&str> {
    let rest = path.strip_prefix("/v1/acl/")?;
    let rest =
        ["clone/", "destroy/", "info/", "rules/translate/", "token/"].iter().find_map(|of| rest.strip_prefix(of))?;
    Some(rest.strip_suffix("/clone").unwrap_or(rest)).filter(|id| !matches!(*id, "" | "self"))
}

/// The text of an error for the log, without the secret that the path may have.
fn redacted_error(error: &Error, path: &str) -> String {
    let text = agent_audit::hide_tokens(&error.to_string());
    match secret_in(path) {
        Some(secret) => text.replace(secret, "<hidden>").replace(&secret.to_lowercase(), "<hidden>"),
        None => text,
    }
}

/// Consul's latency metric of an endpoint in milliseconds, such as `consul.http.GET.v1.kv._`.
fn latency_histogram(endpoint: usize, method: usize) -> &'static Histogram {
    static ALL: OnceLock<Vec<Vec<Histogram>>> = OnceLock::new();
    let all = ALL.get_or_init(|| {
        let name = |endpoint: &Endpoint, method: &Method| {
            let path = endpoint.path.trim_start_matches('/').replace('/', ".");
            let rest = if path.ends_with('.') { "_" } else { "" };
            ::metrics::histogram!(format!("consul.http.{}.{path}{rest}", method.as_str()))
        };
        ENDPOINTS
            .iter()
            .map(|endpoint| endpoint.methods.iter().map(|method| name(endpoint, method)).collect())
            .collect()
    });
    &all[endpoint][method]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_redirected_as_by_gos_mux() {
        for path in ["/", "/v1", "/v1/agent/self/", "/v1/kv/", "/v1/kv/a/b/", "/v1/catalog/nodes", "/v1/acl/token"] {
            assert_eq!(redirect_target(path), None, "{path}");
        }
        for (path, to) in [
            ("//v1/agent/self", "/v1/agent/self"),
            ("/v1/../v1/status/leader", "/v1/status/leader"),
            ("/v1/kv", "/v1/kv/"),
            ("/v1/kv//a", "/v1/kv/a"),
            ("/v1/kv/a/..", "/v1/kv/"),
            ("/v1/kv/.", "/v1/kv/"),
            ("/v1/catalog/node", "/v1/catalog/node/"),
            ("/v1/acl/policy/name", "/v1/acl/policy/name/"),
            ("/../..", "/"),
        ] {
            assert_eq!(redirect_target(path).as_deref(), Some(to), "{path}");
        }
    }

    #[test]
    fn every_endpoint_is_found_by_its_path() {
        for (at, endpoint) in ENDPOINTS.iter().enumerate() {
            let found = candidates(endpoint.path).find(|(_, other)| other.matches(endpoint.path));
            assert_eq!(found.map(|(at, _)| at), Some(at), "{}", endpoint.path);
        }
    }

    #[test]
    fn unprintable_characters_are_detected() {
        for good in ["a b", "é", "😀", "\u{fffd}", "e\u{301}", "\"'\\"] {
            assert!(is_printable(good), "{good:?}");
        }
        for bad in ["\t", "\u{7f}", "\u{a0}", "\u{2028}", "\u{200b}", "\u{e000}"] {
            assert!(!is_printable(bad), "{bad:?}");
        }
    }

    #[test]
    fn secrets_are_not_logged() {
        for (target, expected) in [
            ("/v1/kv/a?x=1&token=s%33cret;y", "/v1/kv/a?x=1&token=<hidden>;y"),
            ("/v1/acl/token/s3cret?pretty", "/v1/acl/token/<hidden>?pretty"),
            ("/v1/acl/%74oken/s3cret/clone", "/v1/acl/token/<hidden>/clone"),
            ("/v1/acl/info/s3cret", "/v1/acl/info/<hidden>"),
            ("/v1/acl/token/self?token=", "/v1/acl/token/self?token="),
        ] {
            let uri: Uri = target.parse().expect("a target");
            let path = unescape_path(uri.path()).and_then(Result::ok).expect("a path");
            assert_eq!(redacted_url(&uri, &path), expected);
        }
        let error = Error::RejectedByServer("Cannot find token \"s3cret\"".to_owned());
        assert_eq!(redacted_error(&error, "/v1/acl/token/S3CRET"), "Cannot find token \"<hidden>\"");
    }
}
