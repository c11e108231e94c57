//! Starts the HTTP and DNS servers on their bound sockets. `build` does so last.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use agent_backend::Backend;
use agent_ca::LeafCertificates;
use agent_cache::AgentCache;
use agent_checks::Checks;
use agent_config::Config;
use agent_gossip::Gossip;
use agent_http::context::{
    AgentInfo, Connect, Context, ControlError, Discovery, DnsTest, KvOptions, Monitoring, Node, RequestOptions,
};
use agent_http::unix_socket::UnixSocket;
use agent_http::{Api, Limits};
use agent_local::Local;
use agent_prepared_query::PreparedQueries;
use agent_runtime::tasks::Tasks;
use agent_stream::Bus;
use agent_user_events::UserEvents;
use axum::http::{HeaderName, HeaderValue};
use futures_util::future::BoxFuture;
use shared_api::self_test::DnsAnswer;
use tokio::net::TcpListener;

use super::control::Control;
use super::error::StartError;
use super::start_context::StartContext;
use super::web_ui;

/// The bound sockets of the DNS and HTTP servers, and the resolved recursors.
#[derive(Default)]
pub(super) struct Sockets {
    pub dns: Vec<agent_dns::Sockets>,
    pub encrypted_dns: Vec<(agent_dns::Encrypted, TcpListener)>,
    pub recursors: Vec<SocketAddr>,
    pub api: ApiSockets,
}

#[derive(Default)]
pub(super) struct ApiSockets {
    pub http: Vec<TcpListener>,
    pub http_unix: Vec<UnixSocket>,
    pub https: Vec<TcpListener>,
    pub https_unix: Vec<UnixSocket>,
}

/// The bound addresses of the DNS and HTTP servers.
pub(super) struct Addresses {
    pub dns: Vec<SocketAddr>,
    pub http: Vec<SocketAddr>,
    /// The paths of the Unix sockets, each with the name of its protocol.
    pub unix: Vec<(&'static str, PathBuf)>,
    pub https: Vec<SocketAddr>,
}

/// The running servers.
pub(super) struct Edges {
    pub addresses: Addresses,
    /// The handles through which a reload reconfigures the DNS servers.
    pub names: Vec<agent_dns::Handle>,
    pub api: Arc<Api>,
}

fn start_dns(
    start: &StartContext,
    sockets: Vec<agent_dns::Sockets>,
    encrypted: Vec<(agent_dns::Encrypted, TcpListener)>,
    recursors: &[SocketAddr],
    prepared_queries: &PreparedQueries,
    cache: &AgentCache,
    edges: &Tasks,
) -> Vec<agent_dns::Handle> {
    let config = &start.config;
    let context = || agent_dns::Context {
        backend: prepared_queries.backend.clone(),
        cache: cache.clone(),
        prepared_queries: prepared_queries.clone(),
        settings: config.dns.clone(),
        recursors: recursors.to_vec(),
        datacenter: config.datacenter.clone(),
    };
    let mut handles: Vec<_> = sockets.into_iter().map(|sockets| agent_dns::serve(sockets, context(), edges)).collect();
    handles.extend(encrypted.into_iter().map(|(protocol, listener)| {
        agent_dns::serve_encrypted(listener, protocol, start.certificates.clone(), context(), edges)
    }));
    handles
}

/// Creates the executor of prepared queries, with the permissions that DNS uses, since DNS requests have no tokens. The
/// HTTP API replaces these permissions with those of each request's token.
fn prepared_queries(config: &Config, backend: &Backend, lan: &Gossip) -> PreparedQueries {
    let backend = backend.for_dns();
    let lan = Some(lan.clone());
    PreparedQueries { backend, lan, node_name: config.node_name.clone() }
}

#[expect(clippy::too_many_arguments, reason = "the HTTP API needs a handle of every part")]
pub(super) fn start(
    start: &StartContext,
    edges: &Tasks,
    Sockets { dns, encrypted_dns, recursors, api: api_sockets }: Sockets,
    lan: &Gossip,
    wan: Option<&Gossip>,
    backend: &Backend,
    local: &Local,
    checks: Checks,
    bus: &Bus,
    user_events: UserEvents,
    control: Control,
) -> Result<Edges, StartError> {
    let config = &start.config;
    let backend = &backend.clone().for_own_ports().translating(config.translate_wan_addrs);
    let prepared_queries = prepared_queries(config, backend, lan);
    let dns_at = dns.iter().map(agent_dns::Sockets::local_addr).collect();
    let cache = &start.cache;
    let names = start_dns(start, dns, encrypted_dns, &recursors, &prepared_queries, cache, edges);
    let context = Arc::new(Context {
        backend: backend.clone(),
        local: local.clone(),
        lan: lan.clone(),
        wan: wan.cloned(),
        user_events,
        control: Box::new(control),
        memory: agent_http::MemoryBudget::default(),
        node: Node { name: config.node_name.clone(), datacenter: config.datacenter.clone(), is_server: config.server },
        requests: request_options(config),
        kv: kv_options(config),
        discovery: Discovery {
            cache: cache.clone(),
            prepared_queries,
            dns: names.first().map(|handle| Box::new(TestedDns(handle.clone())) as Box<dyn DnsTest>),
            coordinates: !config.disable_coordinates,
        },
        connect: Connect {
            leaf_certificates: LeafCertificates::new(cache.clone()),
            no_mesh: super::build::no_mesh(config),
        },
        info: agent_info(start, lan, checks),
        monitoring: Monitoring {
            telemetry: start.telemetry.clone(),
            session_timers: start.session_timers.clone(),
            audit: start.audit.clone(),
            logs: start.logs.clone(),
            self_test: Default::default(),
            events: bus.clone(),
        },
    });
    let api = Arc::new(Api {
        context: Arc::clone(&context),
        limits: Limits { http: config.http.limits, max_conns_per_client: start.http_connections.clone() },
        unprintable_paths: config.http.disable_unprintable_char_filter,
        response_headers: response_headers(config),
        allow_write_from: config.http.allow_write_http_from.clone(),
        allowed_hosts: config.http.allowed_hosts.clone(),
        routes: agent_http::Routes::new(web_ui::open(config, backend, lan, local, bus, edges)),
    });
    let addresses = start_http(start, api_sockets, &api, dns_at, edges)?;
    start_gauges(start, context, edges);
    Ok(Edges { addresses, names, api })
}

/// Starts the tasks that periodically record gauges: for a push sink, and about the host.
fn start_gauges(start: &StartContext, context: Arc<Context>, edges: &Tasks) {
    let config = &start.config;
    if start.telemetry.is_pushed() {
        edges.spawn("metrics", agent_http::push_gauges(context, edges.token()));
    }
    if config.telemetry.enable_host_metrics {
        let data_dir = config.data_dir.as_ref().map(|path| path.display().to_string());
        edges.spawn("host metrics", agent_http::record_host_gauges(data_dir, edges.token()));
    }
}

fn request_options(config: &Config) -> RequestOptions {
    RequestOptions {
        always_pretty: config.dev,
        use_cache: config.http.use_cache,
        discovery_max_stale: config.discovery_max_stale,
        read_timeout: config.http.limits.read_timeout,
        block_endpoints: config.http.block_endpoints.clone(),
    }
}

fn kv_options(config: &Config) -> KvOptions {
    KvOptions {
        validates_keys: !config.http.disable_kv_key_validation,
        max_value_size: config.limits.kv_max_value_size,
        txn_max_request_len: config.limits.txn_max_req_len,
    }
}

fn agent_info(start: &StartContext, lan: &Gossip, checks: Checks) -> AgentInfo {
    let config = &start.config;
    AgentInfo {
        node_id: start.node_id.to_string(),
        bootstrap: config.bootstrap,
        bootstrap_snapshot_index: start.snapshot_index,
        encrypted: lan.keyring().is_on(),
        version: agent_config::API_VERSION,
        revision: String::new(),
        debug_config: agent_config::debug_config(config, &start.node_id.to_string(), agent_config::API_VERSION).into(),
        last_read: start.last_read(start.config_stamps.clone(), &[]).into(),
        checks,
    }
}

/// Starts the servers of the HTTP API on IP addresses, Unix sockets and over TLS.
fn start_http(
    start: &StartContext,
    ApiSockets { http, http_unix, https, https_unix }: ApiSockets,
    api: &Arc<Api>,
    dns: Vec<SocketAddr>,
    edges: &Tasks,
) -> Result<Addresses, StartError> {
    let mut addresses = Addresses { dns, http: Vec::new(), unix: Vec::new(), https: Vec::new() };
    for listener in http {
        let address = listener.local_addr().map_err(StartError::BoundAddress)?;
        tracing::info!(target: "agent", %address, network = "tcp", "Started HTTP server");
        addresses.http.push(address);
        edges.spawn("http", agent_http::serve(listener, Arc::clone(api), None, edges.clone()));
    }
    let tls = || agent_http::Https::new(start.certificates.clone(), start.config.limits.https_handshake_timeout);
    let plain = http_unix.into_iter().map(|socket| ("HTTP", socket, None));
    for (protocol, socket, tls) in plain.chain(https_unix.into_iter().map(|socket| ("HTTPS", socket, Some(tls())))) {
        let address = socket.path().to_owned();
        tracing::info!(target: "agent", address = %address.display(), network = "unix", "Started {protocol} server");
        addresses.unix.push((protocol, address));
        edges.spawn("http unix", agent_http::serve_unix(socket, Arc::clone(api), tls, edges.clone()));
    }
    for listener in https {
        let address = listener.local_addr().map_err(StartError::BoundAddress)?;
        tracing::info!(target: "agent", %address, network = "tcp", "Started HTTPS server");
        addresses.https.push(address);
        edges.spawn("https", agent_http::serve(listener, Arc::clone(api), Some(tls()), edges.clone()));
    }
    Ok(addresses)
}

/// Parses `http_config.response_headers`. An invalid header is left out, with a warning.
fn response_headers(config: &Config) -> Vec<(HeaderName, HeaderValue)> {
    let policy = HeaderValue::from_static(if config.acl.default_policy == "deny" { "deny" } else { "allow" });
    let mut headers = vec![(HeaderName::from_static(shared_api::query::DEFAULT_ACL_POLICY), policy)];
    if config.translate_wan_addrs {
        headers.push((HeaderName::from_static("x-consul-translate-addresses"), HeaderValue::from_static("true")));
    }
    for (name, value) in &config.http.response_headers {
        // Consul: a line break is a space, as at the end of a heredoc.
        let value = HeaderValue::try_from(value.replace(['\r', '\n'], " ").trim());
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name.as_str()), value) {
            headers.push((name, value));
        } else {
            let message = "an invalid header of http_config.response_headers is left out";
            tracing::warn!(target: "agent", header = name, "{message}");
        }
    }
    headers
}

impl agent_http::context::Control for Control {
    fn leave(&self, lose_quorum: bool) -> BoxFuture<'_, Result<(), ControlError>> {
        Box::pin(async move { Self::leave(self, lose_quorum).await.map_err(ControlError::from) })
    }

    fn reload(&self) -> BoxFuture<'_, Result<(), ControlError>> {
        Box::pin(async move { Self::reload(self).await.map_err(ControlError::from) })
    }

    fn start_overs(&self) -> tokio::sync::watch::Receiver<()> {
        self.started_over.subscribe()
    }
}

struct TestedDns(agent_dns::Handle);

impl DnsTest for TestedDns {
    fn test_service<'a>(&'a self, service: &'a str, may_read: &dyn Fn(&str) -> bool) -> BoxFuture<'a, DnsAnswer> {
        self.0.test_service(service, may_read)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn response_headers_lose_their_line_breaks_and_invalid_ones_are_left_out() {
        let mut config = super::super::dev_config();
        let given = [("a", "b\nc\n"), ("d e", "f"), ("g", "\0")];
        config.http.response_headers = given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let headers = super::response_headers(&config);
        assert_eq!(format!("{:?}", &headers[1..]), r#"[("a", "b c")]"#);
    }
}
