//! A complete server for tests of the API: Raft and store in memory, gossip on loopback.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{AccessControl, Backend, ServerPool, Watches};
use agent_checks::{Checks, LocalChecks};
use agent_config::HttpLimits;
use agent_config::check_definition::Check;
use agent_config::service_definition::ServiceDefinition;
use agent_gossip::{Gossip, SerfEvent};
use agent_local::Local;
use agent_prepared_query::PreparedQueries;
use agent_raft::Raft;
use agent_runtime::tasks::Tasks;
use agent_store::command::{CheckFields, CheckStatus, NodeFields, Registration, ServiceFields};
use agent_stream::Bus;
use agent_telemetry::Telemetry;
use agent_telemetry::logs::Logs;
use agent_user_events::UserEvents;
use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::Value;
use shared_events::{Level, Pool};
use tokio::sync::mpsc;

use crate::context::{
    AgentInfo, Connect, Context, Control, ControlError, Discovery, KvOptions, Monitoring, Node, RequestOptions,
};
use crate::{Api, Limits, MemoryBudget};

struct StubControl;

impl Control for StubControl {
    fn leave(&self, lose_quorum: bool) -> BoxFuture<'_, Result<(), ControlError>> {
        let refused = if lose_quorum { Ok(()) } else { Err("this would lose the quorum".into()) };
        std::future::ready(refused).boxed()
    }

    fn reload(&self) -> BoxFuture<'_, Result<(), ControlError>> {
        std::future::ready(Ok(())).boxed()
    }

    fn start_overs(&self) -> tokio::sync::watch::Receiver<()> {
        tokio::sync::watch::channel(()).1
    }
}

struct CheckRunner(Checks);

impl agent_local::CheckRunner for CheckRunner {
    fn start(&self, check: &Check, is_urgent: bool) {
        self.0.start(check, is_urgent);
    }

    fn stop(&self, id: &str) {
        self.0.stop(id);
    }

    fn renew(&self, id: &str, status: CheckStatus, output: String) -> Option<String> {
        self.0.renew(id, status, output)
    }
}

/// A service with a check in state warning that does not run. Checks that are registered later do run.
fn register_service(backend: &Backend, tasks: &Tasks) -> (Local, Checks) {
    let text = str::to_owned;
    let service = ServiceFields {
        id: text("w1"),
        name: text("web"),
        tags: vec![text("t")],
        port: 80,
        weights: (1, 1),
        ..ServiceFields::default()
    };
    let check = Check {
        id: text("service:w1"),
        name: text("up"),
        service_id: text("w1"),
        args: vec![text("true")],
        interval: Duration::from_secs(1),
        ..Check::default()
    };
    let local = Local::new(agent_local::Settings { node: own_registration().node, ..Default::default() });
    local
        .open(&[ServiceDefinition { fields: service, checks: vec![check], ..Default::default() }], &[])
        .expect("registered");
    local.update_check("service:w1", CheckStatus::Warning, text("hm"));
    let local_checks =
        LocalChecks { changes: local.changes(), read: Arc::new(|| Some(agent_checks::NodeChecks::default())) };
    let report = local.clone();
    let settings = agent_checks::Settings {
        output_max: 4096,
        script_descriptors: None,
        docker_host: None,
        certificates: agent_tls::Certificates::default(),
        backend: backend.clone(),
        local: local_checks,
        report: Box::new(move |id, status, output| report.update_check(id, status, output)),
    };
    let checks = Checks::new(settings, tasks);
    local.set_check_runner(Box::new(CheckRunner(checks.clone())));
    (local, checks)
}

/// A server that is leader and is registered in the catalog.
pub(crate) struct TestServer {
    pub(crate) api: Arc<Api>,
    pub(crate) watches: Watches,
    pub(crate) tasks: Tasks,
}

#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: u16,
    headers: HeaderMap,
    pub(crate) body: String,
}

impl TestResponse {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("-", |value| value.to_str().expect("a text header"))
    }
}

pub(crate) const NODE_ID: &str = "d6854591-fadc-4995-86e6-d8d860d45511";

async fn pool(name: &str, pool: Pool, serf_events: mpsc::Sender<SerfEvent>, tasks: &Tasks) -> Gossip {
    let (notices, _) = mpsc::channel(64);
    let options = agent_gossip::Options {
        keyring: agent_gossip::keyring::Keyring::new(Vec::new(), true, true),
        coordinates: true,
        pool,
        name: name.to_owned(),
        bind: ([127, 0, 0, 1], 0).into(),
        also_bind: Vec::new(),
        advertise: [127, 0, 0, 1].into(),
        advertise_port: 0,
        tags: [("role", "consul"), ("dc", "dc1"), ("port", "8300"), ("vsn", "2"), ("build", "1.8.7:")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        timing: agent_swim::timing::Timing::lan().for_dev_mode(),
        server: true,
        admission: None,
        membership: None,
        has_join_addresses: false,
        standing: None,
        catalog: None,
        snapshot: None,
        keyring_file: None,
        serf_events,
    };
    Gossip::open(options, tasks, notices).await.expect("a gossip pool on loopback")
}

fn own_registration() -> Registration {
    let text = |pairs: &[(&str, &str)]| pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    Registration {
        node: NodeFields {
            name: "one".to_owned(),
            id: NODE_ID.to_owned(),
            address: "127.0.0.1".to_owned(),
            datacenter: "dc1".to_owned(),
            tagged_addresses: text(&[("lan", "127.0.0.1"), ("wan", "127.0.0.1")]),
            meta: text(&[("consul-network-segment", "")]),
            ..NodeFields::default()
        },
        skip_node_update: false,
        service: Some(ServiceFields {
            id: "consul".to_owned(),
            name: "consul".to_owned(),
            tags: vec!["Main".to_owned(), "two".to_owned()],
            port: 8300,
            weights: (1, 1),
            ..ServiceFields::default()
        }),
        checks: vec![CheckFields {
            id: "serfHealth".to_owned(),
            name: "Serf Health Status".to_owned(),
            status: CheckStatus::Passing,
            output: "Agent alive and reachable".to_owned(),
            ..CheckFields::default()
        }],
    }
}

fn raft_options() -> agent_raft::Options {
    agent_raft::Options {
        dir: None,
        node_id: NODE_ID.parse().expect("a UUID"),
        node_name: "one".to_owned(),
        address: "127.0.0.1:8300".to_owned(),
        multiplier: 1,
        bootstrap: true,
        retention: agent_raft::Retention {
            snapshot_threshold: 1000,
            snapshot_interval: Duration::from_secs(30),
            trailing_logs: 1000,
        },
    }
}

fn api(context: Context) -> Api {
    Api {
        context: Arc::new(context),
        limits: Limits {
            http: HttpLimits::default(),
            max_conns_per_client: agent_runtime::connection_limit::ConnectionLimit::new(2),
        },
        unprintable_paths: false,
        response_headers: Vec::new(),
        allow_write_from: Vec::new(),
        allowed_hosts: Vec::new(),
        routes: crate::Routes::new(None),
    }
}

impl TestServer {
    pub(crate) async fn new() -> Self {
        Self::with_access_control(AccessControl::off).await
    }

    pub(crate) async fn with_access_control(access: impl FnOnce(&Tasks) -> AccessControl) -> Self {
        let tasks = Tasks::new();
        let watches = Watches::new();
        let (notices, _) = mpsc::channel(64);
        let raft = Raft::open(raft_options(), &tasks, notices, watches.on_applied()).await.expect("Raft in memory");
        let backend = Backend::server(
            raft,
            watches.clone(),
            ServerPool::empty(&tasks),
            agent_backend::Options::default(),
            access(&tasks),
        );
        let server = backend.local_server().expect("a server");
        let session_timers = agent_backend::server::session_timers::SessionTimers::default();
        session_timers.install(server);
        agent_login::install(server);
        agent_snapshots::install(server);
        agent_ca::install(server, agent_tls::ca::initial_configuration("consul", Default::default()), "consul");
        backend.write(own_registration().into()).await.expect("registered");
        let wan = pool("one.dc1", Pool::Wan, mpsc::channel(1).0, &tasks).await;
        let backend = backend.with_federation(wan.clone());
        let (serf_events, from_pool) = mpsc::channel(64);
        let lan = pool("one", Pool::Lan, serf_events, &tasks).await;
        let settings = agent_user_events::Settings {
            node_name: "one".to_owned(),
            server: true,
            services: Box::new(Vec::new),
            remote_exec: None,
        };
        let user_events = UserEvents::start(settings, lan.clone(), from_pool, mpsc::channel(1).0, &tasks);
        let (local, checks) = register_service(&backend, &tasks);
        let prepared_queries =
            PreparedQueries { backend: backend.clone(), lan: Some(lan.clone()), node_name: "one".to_owned() };
        let cache = agent_cache::AgentCache::new(usize::MAX, false);
        let context = Context {
            backend,
            local,
            lan,
            wan: Some(wan),
            user_events,
            control: Box::new(StubControl),
            memory: MemoryBudget::default(),
            node: Node { name: "one".to_owned(), datacenter: "dc1".to_owned(), is_server: true },
            requests: RequestOptions {
                always_pretty: false,
                use_cache: true,
                discovery_max_stale: Duration::ZERO,
                read_timeout: HttpLimits::default().read_timeout,
                block_endpoints: vec!["/v1/agent/reload".to_owned()],
            },
            kv: KvOptions { validates_keys: false, max_value_size: 16, txn_max_request_len: 1024 },
            discovery: Discovery { cache: cache.clone(), prepared_queries, dns: None, coordinates: true },
            connect: Connect {
                leaf_certificates: agent_ca::LeafCertificates::new(cache),
                no_mesh: agent_ca::NoMesh::Enabled,
            },
            info: AgentInfo {
                node_id: NODE_ID.to_owned(),
                bootstrap: true,
                bootstrap_snapshot_index: None,
                encrypted: false,
                version: "1.8.7",
                revision: "quorate-0".to_owned(),
                debug_config: serde_json::json!({ "Bootstrap": true }).into(),
                last_read: parking_lot::Mutex::default(),
                checks,
            },
            monitoring: Monitoring {
                telemetry: Telemetry::default(),
                session_timers,
                audit: None,
                logs: Logs::new(Level::Info),
                self_test: Default::default(),
                events: Bus::new("one", "b00"),
            },
        };
        Self { api: Arc::new(api(context)), watches, tasks }
    }

    pub(crate) fn api_mut(&mut self) -> &mut Api {
        Arc::get_mut(&mut self.api).expect("no other reference")
    }

    pub(crate) fn context_mut(&mut self) -> &mut Context {
        Arc::get_mut(&mut self.api_mut().context).expect("no other reference")
    }

    pub(crate) async fn send(&self, line: &str, body: &str, headers: &[(&str, &str)]) -> TestResponse {
        let (method, uri) = line.split_once(' ').expect("a method and a path");
        let mut request = Request::builder().method(method).uri(uri).header("host", "x");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::from(body.to_owned())).expect("a request");
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let response =
            crate::Caller { api: Arc::clone(&self.api), peer, stop: self.tasks.token() }.respond(request).await;
        let (parts, body) = response.into_parts();
        let bytes = axum::body::to_bytes(body, 1 << 20).await.expect("a body");
        let body = String::from_utf8_lossy(&bytes).into_owned();
        TestResponse { status: parts.status.as_u16(), headers: parts.headers, body }
    }

    pub(crate) async fn request(&self, line: &str) -> TestResponse {
        self.send(line, "", &[]).await
    }

    /// Sends a request and compares the response with Consul's.
    pub(crate) async fn check(&self, line: &str, status: u16, body: &str) {
        let response = self.request(line).await;
        assert_eq!((response.status, response.body.as_str()), (status, body), "{line}");
    }

    /// Sends a request with a body, and returns the status and the JSON or text of the response.
    pub(crate) async fn ask(&self, line: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.send(line, &body, &[]).await;
        let body = serde_json::from_str(&response.body).unwrap_or(Value::String(response.body));
        (response.status, body)
    }

    pub(crate) async fn put(&self, path: &str, value: &str) -> String {
        self.send(&format!("PUT {path}"), value, &[]).await.body
    }

    pub(crate) async fn shut_down(self) {
        assert!(self.tasks.end(Duration::from_secs(5)).await, "tasks end");
    }
}

pub(super) async fn get(server: &TestServer, path: &str) -> Value {
    let (status, body) = server.ask(&format!("GET /v1/{path}"), &Value::Null).await;
    assert_eq!(status, 200, "{path}: {body}");
    body
}

pub(super) async fn put(server: &TestServer, path: &str, body: Value) -> Value {
    let (status, answer) = server.ask(&format!("PUT /v1/{path}"), &body).await;
    assert_eq!(status, 200, "{path} {body}: {answer}");
    answer
}

pub(super) async fn refused(server: &TestServer, line: &str, body: Value, reason: &str) {
    let (status, text) = server.ask(line, &body).await;
    assert!(status >= 400 && text.as_str().is_some_and(|text| text.contains(reason)), "{line} {body}: {status} {text}");
}
