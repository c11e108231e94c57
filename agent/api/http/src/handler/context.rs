//! The handles and settings that the agent's startup code gives to the HTTP handlers.

use std::time::Duration;

use agent_audit::Audit;
use agent_backend::Backend;
use agent_backend::server::session_timers::SessionTimers;
use agent_ca::{LeafCertificates, NoMesh};
use agent_cache::AgentCache;
use agent_checks::Checks;
use agent_gossip::Gossip;
use agent_local::Local;
use agent_prepared_query::PreparedQueries;
use agent_stream::Bus;
use agent_telemetry::Telemetry;
use agent_telemetry::logs::Logs;
use agent_user_events::UserEvents;
use futures_util::future::BoxFuture;
use shared_api::self_test::{DnsAnswer, SelfTest};
use tokio::sync::watch;

use super::memory_budget::MemoryBudget;

/// Everything that handlers need from the agent.
pub struct Context {
    /// Acts for the agent itself. Handlers use the `backend` of their request, which has the request's token.
    pub backend: Backend,
    pub local: Local,
    pub lan: Gossip,
    /// The WAN gossip pool, which only servers have.
    pub wan: Option<Gossip>,
    pub user_events: UserEvents,
    pub control: Box<dyn Control>,
    pub memory: MemoryBudget,
    pub node: Node,
    pub requests: RequestOptions,
    pub kv: KvOptions,
    pub discovery: Discovery,
    pub connect: Connect,
    pub info: AgentInfo,
    pub monitoring: Monitoring,
}

/// The facts about this agent's node in its cluster.
pub struct Node {
    pub name: String,
    pub datacenter: String,
    pub is_server: bool,
}

/// The settings for requests to any endpoint.
pub struct RequestOptions {
    /// `-dev`: indent all JSON responses.
    pub always_pretty: bool,
    /// `http_config.use_cache`: whether `?cached` counts.
    pub use_cache: bool,
    /// `discovery_max_stale`: reads of catalog and health are stale by default, up to this age. 0: the leader answers
    /// them.
    pub discovery_max_stale: Duration,
    /// The time for receiving a whole body.
    pub read_timeout: Duration,
    /// `http_config.block_endpoints`.
    pub block_endpoints: Vec<String>,
}

/// The settings of the endpoints for keys and transactions.
pub struct KvOptions {
    /// Whether the names of written keys are validated, which `disable_kv_key_validation` turns off.
    pub validates_keys: bool,
    pub max_value_size: usize,
    /// `limits.txn_max_req_len`.
    pub txn_max_request_len: usize,
}

/// The dependencies of the endpoints for the catalog, health, prepared queries and coordinates.
pub struct Discovery {
    pub cache: AgentCache,
    pub prepared_queries: PreparedQueries,
    /// The DNS interface. None if DNS is off.
    pub dns: Option<Box<dyn DnsTest>>,
    /// Whether network coordinates are enabled.
    pub coordinates: bool,
}

/// The self-test of the DNS interface.
pub trait DnsTest: Send + Sync {
    /// Answers a query for the addresses of a service. Another service that the name stands for is reported as missing
    /// unless the caller `may_read` it.
    fn test_service<'a>(&'a self, service: &'a str, may_read: &dyn Fn(&str) -> bool) -> BoxFuture<'a, DnsAnswer>;
}

/// The dependencies of the CA's endpoints, and of those that refuse the service mesh.
pub struct Connect {
    pub leaf_certificates: LeafCertificates,
    pub no_mesh: NoMesh,
}

/// The data for the agent's reports about itself, such as `/v1/agent/self`.
pub struct AgentInfo {
    /// The persisted UUID.
    pub node_id: String,
    pub bootstrap: bool,
    /// The index of the snapshot, if this process has started from `bootstrap_snapshot`.
    pub bootstrap_snapshot_index: Option<u64>,
    /// Whether gossip is encrypted.
    pub encrypted: bool,
    /// The Consul version that clients see.
    pub version: &'static str,
    /// Quorate's version, as in the `build` tag after the colon.
    pub revision: String,
    /// `DebugConfig` of `/v1/agent/self`. A reload replaces it.
    pub debug_config: parking_lot::Mutex<serde_json::Value>,
    /// The configuration files as they were last read. A reload replaces this.
    pub last_read: parking_lot::Mutex<agent_config::LastRead>,
    pub checks: Checks,
}

/// The dependencies of the endpoints for metrics and the streams of logs and events, and the audit log.
pub struct Monitoring {
    pub telemetry: Telemetry,
    pub session_timers: SessionTimers,
    pub audit: Option<Audit>,
    pub logs: Logs,
    /// The latest self-test. Requests share its result until the sender is dropped.
    pub self_test: parking_lot::Mutex<Option<watch::Receiver<Option<SelfTest>>>>,
    pub events: Bus,
}

/// Why the agent refused a command such as leave or reload. The error is boxed because this package does not know the
/// agent's error types; its text is sent to the client.
pub type ControlError = Box<dyn std::error::Error + Send + Sync>;

/// Commands that act on the whole agent, such as leave and reload. The code that starts the agent implements them.
pub trait Control: Send + Sync {
    /// Leaves the gossip pools. The agent shuts down after the response was sent.
    fn leave(&self, lose_quorum: bool) -> BoxFuture<'_, Result<(), ControlError>>;

    /// Reloads the configuration.
    fn reload(&self) -> BoxFuture<'_, Result<(), ControlError>>;

    /// Changes when this server has started over, and has joined the pool of another cluster.
    fn start_overs(&self) -> tokio::sync::watch::Receiver<()>;
}

impl Context {
    /// Whether `block_endpoints` covers a decoded path.
    pub(crate) fn is_blocked(&self, path: &str) -> bool {
        self.requests.block_endpoints.iter().any(|prefix| path.starts_with(prefix.as_str()))
    }
}
