//! Calls the handler of an endpoint, as Consul's wrapper does: token and datacenter, restrictions, method checks,
//! OPTIONS, gzip, log lines and latency.

use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;

use ::metrics::Histogram;
use agent_backend::SharedWatch;
use agent_runtime::clock;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::scope::PerAgent;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use ipnet::IpNet;
use parking_lot::Mutex;
use shared_events::consul_server::MESH_MESSAGE;
use shared_time::Moment;

use super::api::Api;
use super::conditions;
use super::outcome::{self, Logged};
use super::request_head::decode_path;
use super::request_log::{RequestLog, redacted_error};
use super::tally::Tally;
use crate::endpoints::table::{ENDPOINTS, Endpoint, Flag};
use crate::handler::access::{self, Needs, RelayedToken};
use crate::handler::error::Error;
use crate::handler::params::Params;
use crate::handler::request::ApiRequest;
use crate::handler::response;
use crate::transport::service::Origin;

impl Api {
    /// Serves a request for the endpoint with this index. `shared_watch` lets a blocking query share the watch of
    /// identical ones.
    pub(super) async fn respond_at(
        &self,
        at: usize,
        origin: Origin,
        request: Request,
        shared_watch: Option<Arc<dyn SharedWatch>>,
    ) -> Response {
        let path = match decode_path(self, &request) {
            ControlFlow::Continue(path) => path,
            ControlFlow::Break(response) => {
                self.count_unrouted(origin.peer, &request, response.status());
                return self.with_configured_headers(response);
            }
        };
        self.with_configured_headers(serve_endpoint(self, at, origin, request, path, shared_watch).await)
    }
}

pub(super) async fn serve_endpoint(
    api: &Api,
    at: usize,
    origin: Origin,
    request: Request,
    path: String,
    shared_watch: Option<Arc<dyn SharedWatch>>,
) -> Response {
    let (parts, body) = request.into_parts();
    let tail = path.strip_prefix(ENDPOINTS[at].path).unwrap_or_default().to_owned();
    let gzip = response::accepts_gzip(&parts.headers);
    let Some(params) = Params::parse(parts.uri.query().unwrap_or_default()) else {
        api.count_invalid(origin.peer, &parts.headers);
        return response::finish(response::status(StatusCode::INTERNAL_SERVER_ERROR), gzip).await;
    };
    let started = clock::now();
    // A query with `?near` shares no watch, because distances change without a change of the store.
    let shared_watch = if params.has("near") { None } else { shared_watch };
    let relayed_token = parts.extensions.get();
    let is_relayed = relayed_token.is_some();
    let backend = match relayed_token {
        Some(RelayedToken(secret)) => api.context.backend.with_sent_token(secret.as_str()),
        None => api.context.backend.with_token(access::token(&params, &parts.headers)),
    };
    let audited = api.audit(origin.peer, &backend, &parts).await;
    let Origin { peer, stop } = origin;
    let is_from_console = outcome::is_from_console(&parts.headers);
    let log = RequestLog { method: parts.method.clone(), uri: parts.uri, path: &path, peer, started, is_from_console };
    let backend = match params.datacenter() {
        Some(datacenter) if ENDPOINTS[at].takes_datacenter() => backend.in_datacenter(datacenter),
        _ => backend,
    };
    let backend = if is_from_console { backend.for_console() } else { backend };
    let mut request = ApiRequest {
        context: Arc::clone(&api.context),
        backend,
        method: parts.method,
        tail,
        params,
        headers: parts.headers,
        body: Mutex::new(body),
        reserved: Vec::new(),
        peer: peer.ip(),
        stop,
        shared_watch,
    };
    let mut tally = Tally::begin(api, &ENDPOINTS[at], &log, &mut request, is_relayed);
    let mut response = match &audited {
        Some(audited) => audited.observe(tally.observe(call_endpoint(api, at, request, &log).boxed())).await,
        None if tally.needs_change() => tally.observe(call_endpoint(api, at, request, &log).boxed()).await,
        None => call_endpoint(api, at, request, &log).await,
    };
    tally.complete(&mut response);
    let noting = tally.note_empty_answer(&mut response);
    drop(tally);
    OptionFuture::from(noting).await;
    drop(log);
    if let Some(audited) = audited {
        audited.complete(response.status().as_u16());
    }
    response::finish(response, gzip).await
}

/// Checks restrictions and the method, then calls the handler.
async fn call_endpoint(api: &Api, at: usize, request: ApiRequest, log: &RequestLog<'_>) -> Response {
    let path = log.path;
    let method = &log.method;
    let endpoint = &ENDPOINTS[at];
    let method_index = endpoint.methods.iter().position(|known| known == method);
    if *method == Method::GET && request.content_length().is_some_and(|length| length > 0) {
        tracing::warn!(target: "agent.http", url = %log.url(), from = %log.peer,
            "GET request has a non-empty body that will be ignored: parameters belong in the query string");
    }
    let result = if api.context.is_blocked(path) {
        Err(Error::EndpointBlocked.into())
    } else if *method == Method::OPTIONS {
        // Consul answers OPTIONS with an empty JSON object at the endpoints whose handlers check the method themselves.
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
    } else if method_index.is_some() && !may_write(&api.allow_write_from, method, log.peer) {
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
                tracing::warn!(name: EXPLAINED, target: "agent.http", feature, from = %log.peer, "{MESH_MESSAGE}");
            }
            let mut response = response::error(&failure, &endpoint.allow());
            if failure.error.lacks_server()
                && let Some(refusal) = api.context.lan.identity().borrow().refusal()
            {
                *response.body_mut() = format!("{}: {refusal}", failure.error).into();
            }
            if failure.error.is_logged() {
                conditions::note_error(endpoint, log, &failure.error);
                tracing::error!(name: EXPLAINED, target: "agent.http", method = %method, url = %log.url(), from = %log.peer,
                    error = %redacted_error(&failure.error, path), "Request error");
                response.extensions_mut().insert(Logged);
            }
            response
        }
    }
}

/// Returns the error for a parameter that names a namespace, partition or peer. Ignoring it would answer with other
/// data than the caller has asked for.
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

/// Whether the endpoint at this path adds the `X-Consul-…` query headers when it refuses a token, as in Consul 1.8.7.
fn has_meta(path: &str) -> bool {
    let families = ["acl", "catalog", "coordinate", "health", "query", "session"];
    path.strip_prefix("/v1/").and_then(|path| path.split('/').next()).is_some_and(|family| families.contains(&family))
}

/// Whether `allow_write_http_from` permits the request. Every method except GET counts as a write.
fn may_write(allowed: &[IpNet], method: &Method, peer: SocketAddr) -> bool {
    let is_from = |network: &IpNet| network.contains(&peer.ip().to_canonical());
    allowed.is_empty() || *method == Method::GET || allowed.iter().any(is_from)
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

/// Consul's latency metric of an endpoint in milliseconds, such as `consul.http.GET.v1.kv._`.
fn latency_histogram(endpoint: usize, method: usize) -> &'static Histogram {
    static ALL: PerAgent<Vec<Vec<Histogram>>> = PerAgent::new(|| {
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
    &ALL[endpoint][method]
}
