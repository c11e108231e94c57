//! Routes a request to its endpoint. `server` and `fast_path` call [`respond`] for each request, and so does the root for
//! the agent's own watches.
//!
//! Behaves like Consul's wrapper around Go's HTTP mux: redirects to clean paths, method checks, OPTIONS, gzip, log
//! lines.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use ::metrics::Histogram;
use agent_backend::SharedWatch;
use agent_runtime::clock;
use axum::extract::Request;
use axum::http::header::{CONNECTION, EXPECT, HOST, HeaderMap, HeaderValue, TRANSFER_ENCODING};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Version};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use shared_go::network::Network;
use shared_go::quote;
use shared_time::Moment;
use tokio_util::sync::CancellationToken;

use super::access::Needs;
use super::endpoints::{ENDPOINTS, Endpoint, Flag, candidates};
use super::error::Error;
use super::request::{ApiRequest, Params, unescape_path};
use super::web_view::ClientApi;
use super::{Context, access, response};

/// Result of routing a path.
#[derive(Debug, PartialEq, Eq)]
enum Route {
    /// Index in [`ENDPOINTS`], and the rest of the path after the endpoint's prefix.
    Endpoint(usize, String),
    /// The clean path.
    Redirect(String),
    Root,
    Unknown,
}

/// Routes a decoded path.
fn route(path: &str) -> Route {
    let clean = clean(path);
    if clean != path {
        // Go: one redirect both cleans the path and adds a missing slash at its end.
        return match route(&clean) {
            Route::Redirect(further) => Route::Redirect(further),
            _ => Route::Redirect(clean.into_owned()),
        };
    }
    if path == "/" {
        return Route::Root;
    }
    for (at, endpoint) in candidates(path) {
        let is_prefix = endpoint.path.ends_with('/');
        match path.strip_prefix(endpoint.path) {
            Some(tail) if is_prefix || tail.is_empty() => return Route::Endpoint(at, tail.to_owned()),
            _ if is_prefix && endpoint.path.strip_suffix('/') == Some(path) => {
                return Route::Redirect(endpoint.path.to_owned());
            }
            _ => {}
        }
    }
    Route::Unknown
}

/// Go's `path.Clean`, which here keeps a slash at the end.
fn clean(path: &str) -> Cow<'_, str> {
    if path.starts_with('/') && !path.contains("//") && !path.contains("/.") {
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

/// Escapes a path as Go does in a URL.
fn escape_path(path: &str) -> String {
    let mut out = String::with_capacity(path.len());
    for byte in path.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' => out.push(char::from(byte)),
            b'-' | b'_' | b'.' | b'~' | b'$' | b'&' | b'+' | b',' | b'/' | b':' | b';' | b'=' | b'@' => {
                out.push(char::from(byte));
            }
            _ => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}

fn is_printable(path: &str) -> bool {
    path.chars().all(quote::is_printable)
}

/// Serves one request. `shared_watch` lets a blocking query share the watch of identical ones.
pub async fn respond(
    context: Arc<Context>,
    request: Request,
    peer: SocketAddr,
    stop: CancellationToken,
    shared_watch: Option<Arc<dyn SharedWatch>>,
) -> Response {
    let extra_headers = context.response_headers.clone();
    let mut response = dispatch(context, request, peer, stop, shared_watch).await;
    for (name, value) in extra_headers {
        response.headers_mut().insert(name, value);
    }
    response
}

/// The endpoints with the rights of a client, for the web view.
fn client_api(context: &Arc<Context>, peer: SocketAddr, stop: CancellationToken) -> ClientApi {
    let (context, waits) = (Arc::clone(context), stop.clone());
    let call = move |request| -> BoxFuture<'static, Response> {
        Box::pin(respond(Arc::clone(&context), request, peer, waits.clone(), None))
    };
    ClientApi { call: Arc::new(call), stop }
}

async fn dispatch(
    context: Arc<Context>,
    request: Request,
    peer: SocketAddr,
    stop: CancellationToken,
    shared_watch: Option<Arc<dyn SharedWatch>>,
) -> Response {
    let (parts, body) = request.into_parts();
    if let Some((status, text)) = reject_head(parts.version, &parts.headers) {
        let mut response = response::text(status, text);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        return response;
    }
    if parts.uri.path() == "*" {
        let is_options = parts.method == Method::OPTIONS;
        return response::status(if is_options { StatusCode::OK } else { StatusCode::BAD_REQUEST });
    }
    let path = match unescape_path(parts.uri.path()) {
        Some(Ok(path)) => path,
        Some(Err(_)) => return response::error(&Error::KeyNotText.into(), ""),
        None => return response::text(StatusCode::BAD_REQUEST, "400 Bad Request"),
    };
    if !context.unprintable_paths && !is_printable(&path) {
        return response::status(StatusCode::BAD_REQUEST);
    }
    if let Some(ui) = context.ui.as_ref().filter(|ui| ui.has(&path)) {
        let gzip = response::accepts_gzip(&parts.headers);
        let api = client_api(&context, peer, stop);
        return response::finish((ui.view)(Request::from_parts(parts, body), api).await, gzip).await;
    }
    let (at, tail) = match route(&path) {
        Route::Endpoint(at, tail) => (at, tail),
        Route::Redirect(to) => return redirect(&parts, &to),
        Route::Root => {
            return match &context.ui {
                Some(ui) => response::redirect(&parts.method, &ui.path),
                None => response::text(StatusCode::OK, "Consul Agent"),
            };
        }
        Route::Unknown if context.ui.as_ref().is_some_and(|ui| format!("{path}/") == ui.path) => {
            return response::redirect(&parts.method, &format!("{path}/"));
        }
        Route::Unknown => return response::status(StatusCode::NOT_FOUND),
    };
    let gzip = response::accepts_gzip(&parts.headers);
    let Some(params) = Params::parse(parts.uri.query().unwrap_or_default()) else {
        return response::finish(response::status(StatusCode::INTERNAL_SERVER_ERROR), gzip).await;
    };
    let url = redacted_url(&parts.uri, &params, &path);
    let log = RequestLog { method: parts.method.clone(), url, peer, started: clock::now() };
    // Distances change without a change of the store.
    let shared_watch = shared_watch.filter(|_| !params.has("near"));
    let backend = context.backend.with_token(access::token(&params, &parts.headers));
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
    let response = call_endpoint(at, request, &path, &log).await;
    drop(log);
    response::finish(response, gzip).await
}

/// Redirects to a clean path, with the query of the request.
fn redirect(parts: &Parts, to: &str) -> Response {
    let query = parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    response::redirect(&parts.method, &format!("{}{query}", escape_path(to)))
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
pub(super) fn is_host(value: &[u8]) -> bool {
    value.iter().all(|byte| byte.is_ascii_alphanumeric() || b"!$%&'()*+,-.:;=[]_~".contains(byte))
}

/// Logs a request when dropped, which happens for coalesced requests too.
struct RequestLog {
    method: Method,
    url: String,
    peer: SocketAddr,
    started: Moment,
}

impl Drop for RequestLog {
    fn drop(&mut self) {
        tracing::debug!(target: "agent.http", method = %self.method, url = %self.url, from = %self.peer,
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
async fn call_endpoint(at: usize, request: ApiRequest, path: &str, log: &RequestLog) -> Response {
    let method = &log.method;
    let endpoint = &ENDPOINTS[at];
    let blocked = request.context.block_endpoints.iter().any(|prefix| path.starts_with(prefix.as_str()));
    let method_index = endpoint.methods.iter().position(|known| known == method);
    let has_rejected_ns = endpoint.has(Flag::RejectsNs) && request.params.non_empty("ns").is_some();
    let result = if blocked {
        Err(Error::EndpointBlocked.into())
    } else if *method == Method::OPTIONS {
        // Consul: where the handler checks the methods itself, it answers with an empty object.
        let object = endpoint.has(Flag::AnyMethod).then(|| response::json(&request, &serde_json::json!({})).ok());
        let mut response = object.flatten().unwrap_or_else(response::empty);
        response::insert_allow(&mut response, &endpoint.allow());
        return response;
    } else if method_index.is_some() && has_rejected_ns {
        Err(Error::Namespace("ns").into())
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
            if failure.error.is_logged() {
                tracing::error!(target: "agent.http", method = %method, url = %log.url, from = %log.peer,
                    error = %redacted_error(&failure.error, path), "Request error");
            }
            response::error(&failure, &endpoint.allow())
        }
    }
}

/// Consul: the families of endpoints whose refusals of a token have the query headers.
fn has_meta(path: &str) -> bool {
    let families = ["acl", "catalog", "coordinate", "health", "query", "session"];
    path.strip_prefix("/v1/").and_then(|path| path.split('/').next()).is_some_and(|family| families.contains(&family))
}

/// Whether `allow_write_http_from` permits the request. Consul: every method except GET counts as a write.
fn may_write(allowed: &[Network], method: &Method, peer: SocketAddr) -> bool {
    let is_from = |network: &Network| network.contains(peer.ip().to_canonical());
    allowed.is_empty() || *method == Method::GET || allowed.iter().any(is_from)
}

/// The path and query for the log, without ACL tokens. `path` is the decoded one.
fn redacted_url(uri: &axum::http::Uri, params: &Params, path: &str) -> String {
    let mut url = match secret_in(path) {
        Some(secret) => path.replacen(&format!("/{secret}"), "/<hidden>", 1),
        None => uri.path().to_owned(),
    };
    let Some(query) = uri.query() else { return url };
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
fn secret_in(path: &str) -> Option<&str> {
    let rest = path.strip_prefix("/v1/acl/")?;
    let rest =
        ["clone/", "destroy/", "info/", "rules/translate/", "token/"].iter().find_map(|of| rest.strip_prefix(of))?;
    Some(rest.strip_suffix("/clone").unwrap_or(rest)).filter(|id| !matches!(*id, "" | "self"))
}

/// The text of an error for the log, without the secret that the path may have.
fn redacted_error(error: &Error, path: &str) -> String {
    let text = error.to_string();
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

    #[track_caller]
    fn check(path: &str, expected: &str) {
        let shown = match route(path) {
            Route::Endpoint(at, tail) => format!("{} [{tail}]", ENDPOINTS[at].path),
            Route::Redirect(to) => format!("301 {to}"),
            Route::Root => "root".to_owned(),
            Route::Unknown => "404".to_owned(),
        };
        assert_eq!(shown, expected, "{path}");
    }

    #[test]
    fn paths_are_routed_as_by_gos_mux() {
        check("/", "root");
        check("/v1", "404");
        check("/v1/", "404");
        check("/v1/agent/self", "/v1/agent/self []");
        check("/v1/agent/self/", "404");
        check("//v1/agent/self", "301 /v1/agent/self");
        check("/v1/../v1/status/leader", "301 /v1/status/leader");
        check("/v1/kv", "301 /v1/kv/");
        check("/v1/kv/", "/v1/kv/ []");
        check("/v1/kv/a/b/", "/v1/kv/ [a/b/]");
        check("/v1/kv//a", "301 /v1/kv/a");
        check("/v1/kv/a/..", "301 /v1/kv/");
        check("/v1/kv/.", "301 /v1/kv/");
        check("/v1/catalog/node", "301 /v1/catalog/node/");
        check("/v1/catalog/nodes", "/v1/catalog/nodes []");
        check("/v1/catalog/node/x/y", "/v1/catalog/node/ [x/y]");
        check("/../..", "301 /");
    }

    #[test]
    fn every_endpoint_is_found_by_its_path() {
        ENDPOINTS.iter().for_each(|endpoint| check(endpoint.path, &format!("{} []", endpoint.path)));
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
            let uri: axum::http::Uri = target.parse().expect("a target");
            let params = Params::parse(uri.query().unwrap_or_default()).expect("a query");
            let path = unescape_path(uri.path()).and_then(Result::ok).expect("a path");
            assert_eq!(redacted_url(&uri, &params, &path), expected);
        }
        let error = Error::RejectedByServer("Cannot find token \"s3cret\"".to_owned());
        assert_eq!(redacted_error(&error, "/v1/acl/token/S3CRET"), "Cannot find token \"<hidden>\"");
    }
}
