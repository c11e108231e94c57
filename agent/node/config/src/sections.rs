//! The parts of a [`Config`](super::Config), named after Consul's configuration blocks.
//!
//! `table.rs` has their defaults and meaning.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;

use super::JoinTarget;

/// The ports of the agent. `None` closes a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports {
    pub dns: Option<u16>,
    pub dns_tls: Option<u16>,
    pub dns_https: Option<u16>,
    pub http: Option<u16>,
    pub https: Option<u16>,
    pub grpc: Option<u16>,
    pub grpc_tls: Option<u16>,
    pub server: u16,
    pub serf_lan: u16,
    pub serf_wan: Option<u16>,
}

/// How to join one gossip pool on start.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Join {
    /// The addresses and providers that are retried until one member answers.
    pub retry: Vec<JoinTarget>,
    /// Longest pause between two attempts.
    pub retry_interval: Duration,
    /// The most attempts to join; 0 means no limit.
    pub retry_max: u32,
    /// Networks whose nodes may be members. Empty: all.
    pub allowed: Vec<IpNet>,
}

/// Owner and mode of Unix sockets, as configured. Empty: those of the process.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UnixSockets {
    pub user: String,
    pub group: String,
    pub mode: String,
}

/// The timing of one gossip pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gossip {
    pub gossip_interval: Duration,
    pub gossip_nodes: u32,
    pub probe_interval: Duration,
    pub probe_timeout: Duration,
    pub retransmit_mult: u32,
    pub suspicion_mult: u32,
}

/// A gossip encryption key of 16, 24 or 32 bytes. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct EncryptKey(pub Vec<u8>);

impl std::fmt::Debug for EncryptKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("EncryptKey(hidden)")
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Performance {
    /// The factor for Raft's timeouts, from 1 to 10.
    pub raft_multiplier: u32,
    pub leave_drain_time: Duration,
    pub rpc_hold_timeout: Duration,
    pub grpc_keepalive_interval: Duration,
    pub grpc_keepalive_timeout: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Raft {
    pub protocol: u32,
    pub snapshot_threshold: u64,
    pub snapshot_interval: Duration,
    pub trailing_logs: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Autopilot {
    pub cleanup_dead_servers: bool,
    pub last_contact_threshold: Duration,
    pub max_trailing_logs: u64,
    pub min_quorum: u32,
    pub server_stabilization_time: Duration,
    pub disable_upgrade_migration: bool,
    pub redundancy_zone_tag: String,
    pub upgrade_version_tag: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dns {
    /// The DNS domain with its final dot, as in `consul.`.
    pub domain: String,
    /// A second DNS domain, with its final dot.
    pub alt_domain: Option<String>,
    /// The upstream DNS servers, each as `host:port` or an address, in the order in which they are asked.
    pub recursors: Vec<String>,
    pub recursor_timeout: Duration,
    /// Recursors are asked in a random order.
    pub has_random_recursors: bool,
    pub allow_stale: bool,
    pub max_stale: Duration,
    /// The most A or AAAA records in a response; 0 means no limit.
    pub a_record_limit: usize,
    pub udp_answer_limit: usize,
    pub node_ttl: Duration,
    /// The TTL of DNS records by service name. `*` and `prefix*` match several services.
    pub service_ttl: BTreeMap<String, Duration>,
    pub only_passing: bool,
    pub disable_compression: bool,
    pub enable_truncate: bool,
    pub enable_additional_node_meta_txt: bool,
    pub use_cache: bool,
    pub cache_max_age: Duration,
    pub soa: Soa,
}

/// The timers of the SOA record, in seconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Soa {
    pub refresh: u32,
    pub retry: u32,
    pub expire: u32,
    pub min_ttl: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Http {
    /// Path prefixes that are answered with 403.
    pub block_endpoints: Vec<String>,
    /// Host names under which a browser may reach the API on loopback without a token. They are in lower case, and have
    /// neither a port nor a final dot.
    pub allowed_hosts: Vec<String>,
    pub response_headers: BTreeMap<String, String>,
    /// Networks that may send write requests. Empty: all.
    pub allow_write_http_from: Vec<IpNet>,
    pub use_cache: bool,
    pub disable_unprintable_char_filter: bool,
    pub disable_kv_key_validation: bool,
    pub limits: HttpLimits,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HttpLimits {
    pub max_header_bytes: usize,
    /// The time limit for a request's headers, counted from their first byte. A new connection has the same time to
    /// send that byte.
    pub read_header_timeout: Duration,
    pub read_timeout: Duration,
    pub write_timeout: Option<Duration>,
    /// How long an idle connection stays open. The default is long because clients pool idle connections for minutes
    /// (OkHttp 5, the JDK 20), and may lose a request if the server closes one. TCP keepalive ends dead connections.
    pub idle_timeout: Duration,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Limits {
    pub http_max_conns_per_client: usize,
    pub https_handshake_timeout: Duration,
    pub rpc_handshake_timeout: Duration,
    pub rpc_max_conns_per_client: usize,
    /// The most gRPC connections from one address; `None` applies the limit for RPC.
    pub grpc_max_conns_per_client: Option<usize>,
    /// Requests per second. None: no limit.
    pub rpc_rate: Option<f64>,
    pub rpc_max_burst: usize,
    pub rpc_client_timeout: Option<Duration>,
    /// Refreshes per second of an entry of the agent cache. None: no limit.
    pub cache_fetch_rate: Option<f64>,
    pub cache_fetch_max_burst: usize,
    /// The budget of the agent cache. None: a share of the host's memory.
    pub cache_max_bytes: Option<usize>,
    /// The size limit of a KV value, in bytes.
    pub kv_max_value_size: usize,
    pub txn_max_req_len: usize,
    /// The server's rate limits; `None` if they are disabled.
    pub request_limits: Option<RequestLimits>,
}

/// Requests per second that a server takes. None: no limit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RequestLimits {
    /// Whether requests beyond the limits are refused. If false, they are only counted.
    pub is_enforced: bool,
    pub read_rate: Option<f64>,
    pub write_rate: Option<f64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ui {
    pub enabled: bool,
    pub content_path: String,
    pub dir: Option<PathBuf>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Log {
    /// `TRACE`, `DEBUG`, `INFO`, `WARN` or `ERROR`.
    pub level: String,
    pub json: bool,
    pub file: Option<PathBuf>,
    pub rotate_bytes: u64,
    pub rotate_duration: Duration,
    pub rotate_max_files: i64,
    pub syslog: bool,
    /// The name and number of the syslog facility.
    pub syslog_facility: (String, u8),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checks {
    pub update_interval: Duration,
    pub output_max_size: usize,
    pub discard_output: bool,
    pub enable_script: bool,
    pub enable_local_script: bool,
}
