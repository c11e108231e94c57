//! The agent's configuration: flags and files are merged, checked once, and become one immutable [`Config`].
//!
//! Precedence, lowest first: defaults, defaults of `-dev`, files in order, flags. The agent calls [`load()`].
//! `table.rs` lists every key with its type, default and meaning. All files but `files.rs` are pure.

mod acl;
mod addresses;
mod agent_flags;
pub mod audit;
mod backup;
mod banner;
mod builder;
pub mod check_definition;
pub mod check_field;
#[cfg(test)]
mod closed_tests;
mod contradictions;
mod convert;
mod debug_config;
mod default_route;
mod definition_parser;
mod definition_repair;
mod definition_schema;
mod document;
mod errors;
mod files;
mod grpc;
mod host;
mod join_error;
mod join_provider;
mod join_target;
mod key;
mod load;
mod lookup;
#[cfg(target_os = "linux")]
mod netlink;
#[cfg(test)]
mod real_world_tests;
#[cfg(test)]
mod reference_tests;
mod review;
mod sections;
pub mod service_ai;
pub mod service_definition;
mod settings;
mod sockaddr;
mod stamps;
mod table;
mod telemetry;
#[cfg(test)]
mod tests;
mod tls;
mod validate;
mod values;
pub mod watch;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

pub use acl::{Acl, PolicyError};
use agent_tls::settings::Tls;
pub use backup::Backup;
pub use banner::{Warning, banner, messages, warnings};
pub use contradictions::contradictions;
pub use debug_config::{ShownKeys, debug_config};
pub use default_route::DefaultRoute;
pub use errors::{Errors, Refusal};
pub use files::{CERTIFICATES_DIR, SECURE_FILE, TRANSITION_FILE};
pub use join_error::{ArgumentError, JoinTargetError};
pub use join_target::{JoinTarget, ProviderEntry};
pub use load::{Loaded, Notice, load, load_services, load_settings, load_settings_with, validate};
pub use review::{review_files, review_settings};
pub use sections::*;
pub use settings::Settings;
pub use stamps::{FileStamps, LastRead, file_stamps};
pub use telemetry::Telemetry;
pub use validate::{MetadataError, PairError, metadata_error, metadata_filter_error};

pub use self::agent_flags::help;
pub use self::host::host;
use crate::check_definition::Check;
use crate::service_definition::ServiceDefinition;

/// The version of Consul's API that this agent supports and reports. Clients compare it with the version they need.
pub const API_VERSION: &str = "1.22.0";
/// Consul: the date of a build that records none.
pub const BUILD_DATE: &str = "1970-01-01T00:00:01Z";
/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The name and interfaces of this machine. They are passed in, so that building a configuration reads nothing from the
/// system.
#[derive(Debug, Clone, Default)]
pub struct Host {
    pub hostname: String,
    /// One entry for each address of each interface.
    pub interfaces: Vec<Interface>,
}

#[derive(Debug, Clone)]
pub struct Interface {
    pub name: String,
    pub addr: IpAddr,
    /// Prefix length of the network mask.
    pub prefix: u8,
    /// `IFF_UP` and others, as in `netdevice(7)`.
    pub flags: u32,
    /// The host's IPv4 default route, if it uses this interface.
    pub default_route: Option<DefaultRoute>,
    /// Known only on Linux.
    pub link: Option<Link>,
}

/// The properties of an interface that templates read as `.Index`, `.MTU` and `.HardwareAddr`.
#[derive(Debug, Clone)]
pub struct Link {
    pub index: u32,
    pub mtu: u32,
    /// In the form `02:00:5e:10:00:01`. Empty for the loopback interface and for tunnels.
    pub hardware_address: String,
}

impl Interface {
    pub fn is_up(&self) -> bool {
        self.flags & 0x1 != 0
    }

    pub fn is_loopback(&self) -> bool {
        self.flags & 0x8 != 0
    }

    /// Whether templates sort this interface first.
    fn is_preferred(&self) -> bool {
        self.default_route == Some(DefaultRoute::Plain)
    }

    /// An interface that is up. `lo` is the loopback interface.
    #[cfg(test)]
    fn for_tests(name: &str, addr: &str) -> Interface {
        let (addr, prefix) = addr.split_once('/').expect("an address with a prefix");
        Interface {
            name: name.to_owned(),
            addr: addr.parse().expect("an address"),
            prefix: prefix.parse().expect("a prefix"),
            flags: if name == "lo" { 0x9 } else { 0x1003 },
            default_route: None,
            link: None,
        }
    }
}

/// A complete and consistent configuration. [`load()`] builds it; a reload builds a new one.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    pub node_name: String,
    /// The configured node ID. With `None`, the ID in the data directory is used, or one is created.
    pub node_id: Option<uuid::Uuid>,
    pub datacenter: String,
    pub primary_datacenter: String,
    pub server: bool,
    /// The server elects itself on start. Also true for `bootstrap_expect = 1`.
    pub bootstrap: bool,
    /// Number of servers to wait for before the first election; 0 for none. Never 1.
    pub bootstrap_expect: u32,
    /// The archive whose state a new cluster begins with.
    pub bootstrap_snapshot: Option<PathBuf>,
    pub backup: Option<Backup>,
    pub dev: bool,
    /// The data directory; `None` only if `dev` is set.
    pub data_dir: Option<PathBuf>,
    pub pid_file: Option<PathBuf>,
    /// Reload when a configuration file changes.
    pub auto_reload: bool,
    pub disable_host_node_id: bool,
    pub node_meta: BTreeMap<String, String>,
    pub locality: Option<shared_api::service_options::Locality>,
    /// The node's tagged addresses: `lan`, `lan_ipv4`, `wan`, `wan_ipv4` (or `_ipv6`), and configured ones.
    pub tagged_addresses: BTreeMap<String, String>,
    pub translate_wan_addrs: bool,

    /// The setting `bind_addr`. [`Listen`] has the addresses that are bound.
    pub bind_addr: IpAddr,
    pub advertise_addr: IpAddr,
    pub advertise_addr_wan: IpAddr,
    /// Listen addresses of DNS and HTTP, unless `addresses` overrides them.
    pub client_addrs: Vec<IpAddr>,
    pub ports: Ports,
    pub listen: Listen,
    pub unix_sockets: UnixSockets,

    pub join_lan: Join,
    pub join_wan: Join,
    pub rejoin_after_leave: bool,
    /// Consul's protocol version that this agent announces, 2 or 3.
    pub protocol: u8,
    /// How long a failed member of the LAN pool is kept; zero selects the pool's default.
    pub reconnect_timeout_lan: Duration,
    pub reconnect_timeout_wan: Duration,
    /// How long the other agents keep this client in their member lists after it has failed. With zero they use their
    /// own `reconnect_timeout`.
    pub advertise_reconnect_timeout: Duration,
    /// A server that was down for longer does not start. Zero: no limit.
    pub server_rejoin_age_max: Duration,
    /// `connect.enabled`. It only selects the text with which requests for the service mesh are refused.
    pub connect_enabled: bool,
    /// The configuration with which this server would create the built-in CA; `None` if it must not create one.
    pub authority: Option<shared_api::ca::Configuration>,
    pub gossip_lan: Gossip,
    pub gossip_wan: Gossip,
    pub encrypt: Option<EncryptKey>,
    pub encrypt_verify_incoming: bool,
    pub encrypt_verify_outgoing: bool,
    pub disable_keyring_file: bool,
    pub disable_coordinates: bool,

    pub leave_on_terminate: bool,
    /// Whether an interrupt stops the agent without leaving. If unset, the agent leaves provided that the other servers
    /// keep a quorum.
    pub skip_leave_on_interrupt: Option<bool>,
    pub acl: Acl,
    pub performance: Performance,
    pub raft: Raft,
    pub autopilot: Autopilot,
    pub dns: Dns,
    pub http: Http,
    pub limits: Limits,
    pub tls: Tls,
    pub ui: Ui,
    pub log: Log,
    pub audit: audit::Settings,
    pub telemetry: Telemetry,
    pub checks: Checks,
    pub services: Vec<ServiceDefinition>,
    /// Checks defined outside of services. They may still belong to one.
    pub node_checks: Vec<Check>,
    /// The watches, not yet validated: [`watch::parse`] parses them.
    pub watches: Vec<serde_json::Value>,

    pub default_query_time: Duration,
    pub max_query_time: Duration,
    pub session_ttl_min: Duration,
    pub discovery_max_stale: Duration,
    pub use_streaming_backend: bool,
    /// Whether this server serves subscriptions (`rpc.enable_streaming`).
    pub enable_streaming: bool,
    pub disable_remote_exec: bool,
    pub shown_keys: ShownKeys,
}

/// Listen and advertise addresses with their ports. An empty list: the protocol is disabled.
#[derive(Debug, Clone, PartialEq)]
pub struct Listen {
    pub dns: Vec<SocketAddr>,
    pub dns_tls: Vec<SocketAddr>,
    pub dns_https: Vec<SocketAddr>,
    pub http: Vec<SocketAddr>,
    /// Paths of Unix sockets for the HTTP API.
    pub http_sockets: Vec<PathBuf>,
    pub https: Vec<SocketAddr>,
    pub https_sockets: Vec<PathBuf>,
    pub grpc: Vec<SocketAddr>,
    pub grpc_tls: Vec<SocketAddr>,
    /// Server RPC, port 8300 by default.
    pub rpc_bind: Bind,
    pub rpc_advertise: SocketAddr,
    pub serf_lan_bind: Bind,
    pub serf_lan_advertise: SocketAddr,
    /// The bind address of the WAN pool; `None` if that pool is disabled.
    pub serf_wan_bind: Option<Bind>,
    pub serf_wan_advertise: Option<SocketAddr>,
}

/// The listen addresses of a port between agents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bind {
    pub address: SocketAddr,
    /// Further addresses with the same port. The agent starts without those that the host cannot use.
    pub others: Vec<IpAddr>,
}

impl Bind {
    fn only(addr: IpAddr, port: u16) -> Self {
        Self { address: SocketAddr::new(addr, port), others: Vec::new() }
    }
}

impl Config {
    /// The data directory, for Raft's data and for the members and the ID of the cluster. Consul: `-dev` keeps these in
    /// memory, and only the node's own ID and registrations in a data directory.
    pub fn cluster_dir(&self) -> Option<PathBuf> {
        self.data_dir.clone().filter(|_| !self.dev)
    }

    /// Whether this server starts an election without waiting for other servers.
    pub fn elects_itself(&self) -> bool {
        self.server && (self.bootstrap || self.dev)
    }

    /// Whether this server, if it has no state, looks for a cluster at its join addresses before it elects itself.
    pub fn looks_for_cluster(&self) -> bool {
        self.elects_itself() && self.bootstrap_snapshot.is_none() && !self.join_lan.retry.is_empty()
    }
}
