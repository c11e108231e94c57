//! The handles and settings that the root gives to the handlers.

use std::sync::Arc;

use agent_audit::Audit;
use agent_backend::Backend;
use agent_ca::{LeafCertificates, NoMesh};
use agent_cache::{AgentCache, ReplyCache};
use agent_checks::Checks;
use agent_gossip::Gossip;
use agent_local::Local;
use agent_prepared_query::PreparedQueries;
use agent_runtime::connection_limit::ConnectionLimit;
use agent_sessions::SessionTimers;
use agent_stream::Bus;
use agent_telemetry::Telemetry;
use agent_telemetry::logs::Logs;
use agent_user_events::UserEvents;
use axum::http::{HeaderName, HeaderValue};
use futures_util::future::BoxFuture;
use shared_go::network::Network;

use super::memory_budget::MemoryBudget;
use crate::Routes;

/// Everything that handlers need from the agent.
pub struct Context {
    /// Acts for the agent itself. Handlers use the `backend` of their request, which has the request's token.
    pub backend: Backend,
    pub prepared_queries: PreparedQueries,
    pub memory: MemoryBudget,
    pub local: Local,
    pub checks: Checks,
    pub lan: Gossip,
    /// Servers only.
    pub wan: Option<Gossip>,
    pub audit: Option<Audit>,
    pub logs: Logs,
    pub events: Bus,
    pub telemetry: Telemetry,
    pub user_events: UserEvents,
    pub control: Box<dyn Control>,
    pub node_name: String,
    /// The persisted UUID.
    pub node_id: String,
    pub datacenter: String,
    pub server: bool,
    pub bootstrap: bool,
    /// Set if this process has started from `bootstrap_snapshot`.
    pub bootstrap_snapshot_index: Option<u64>,
    /// Whether network coordinates are enabled.
    pub coordinates: bool,
    /// Whether gossip is encrypted.
    pub encrypted: bool,
    /// The Consul version that clients see.
    pub version: &'static str,
    /// Quorate's version, as in the `build` tag after the colon.
    pub revision: String,
    /// `DebugConfig` of `/v1/agent/self`. A reload replaces it.
    pub debug_config: parking_lot::Mutex<serde_json::Value>,
    /// `-dev`: indent all JSON responses.
    pub always_pretty: bool,
    /// `disable_http_unprintable_char_filter`: accept paths with unprintable characters.
    pub unprintable_paths: bool,
    /// `disable_kv_key_validation` is false.
    pub validates_keys: bool,
    pub kv_max_value_size: usize,
    /// `limits.txn_max_req_len`.
    pub txn_max_request_len: usize,
    pub limits: agent_config::HttpLimits,
    /// Maximum number of connections from one address; 0 for no limit.
    pub max_conns_per_client: ConnectionLimit,
    /// `http_config.response_headers`.
    pub response_headers: Vec<(HeaderName, HeaderValue)>,
    /// `http_config.block_endpoints`.
    pub block_endpoints: Vec<String>,
    /// `http_config.allow_write_http_from`; empty: no restriction.
    pub allow_write_from: Vec<Network>,
    /// `http_config.use_cache`: whether `?cached` counts.
    pub use_cache: bool,
    pub cache: AgentCache,
    pub replies: Arc<ReplyCache>,
    pub leaf_certificates: LeafCertificates,
    pub session_timers: SessionTimers,
    /// Makes reads of catalog and health stale, up to this age. 0: the leader answers them.
    pub discovery_max_stale: std::time::Duration,
    pub no_mesh: NoMesh,
    pub routes: Routes,
}

/// Why the root refused a command. The API knows none of the root's types, and sends the text to the client.
pub type ControlError = Box<dyn std::error::Error + Send + Sync>;

/// Commands to the agent, which the root executes.
pub trait Control: Send + Sync {
    /// Leaves the gossip pools. The agent shuts down after the response was sent.
    fn leave(&self, lose_quorum: bool) -> BoxFuture<'_, Result<(), ControlError>>;

    /// Reloads the configuration.
    fn reload(&self) -> BoxFuture<'_, Result<(), ControlError>>;
}
