//! Why the agent does not start, and why it refuses a reload. The texts are Consul's, and include their causes.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use agent_gossip::keyring::KeySizeError;
use agent_gossip::keyring_file::KeyringError;
use agent_http::unix_socket::{BindError, PermissionsError};
use agent_runtime::conditions::EXPLAINED;
use agent_tls::OwnCertificateError;
use shared_go::os;
use shared_text::error::chain;

/// Why the agent does not start. The agent logs the error and exits. `role` is `server` or `client`.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error("Could not open pid file: open {}: {cause}", .path.display())]
    PidFile { path: PathBuf, cause: io::Error },
    #[error("listen for signals: {0}")]
    Signals(io::Error),
    #[error(transparent)]
    Watch(#[from] agent_config::watch::DefinitionError),
    #[error(
        "Failed to start Consul server: {} is not a server's certificate: it {}; \
         use the folder of a server from `secure init`, or `tls cert create -server`, with this datacenter as -dc",
        .0.file, .0.cause
    )]
    NotServerCertificate(OwnCertificateError),
    #[error("Failed to start Consul server: Failed to start RPC layer: {0}")]
    ListenRpc(ListenError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("Failed setting up socket: {0}")]
    SocketPermissions(PermissionsError),
    #[error("listen unix {}: {cause}", .path.display())]
    ListenUnix { path: PathBuf, cause: BindError },
    #[error("read a bound address: {0}")]
    BoundAddress(io::Error),
    #[error(transparent)]
    Dns(#[from] agent_dns::ConfigError),
    #[error("Failed to start Consul server: Failed to start Raft: {}", chain(.0))]
    Raft(Box<agent_raft::OpenError>),
    #[error("{}", chain(.0))]
    FirstElection(Box<agent_raft::OpenError>),
    #[error(transparent)]
    GossipKey(#[from] KeySizeError),
    #[error("{}", chain(.0))]
    Keyring(KeyringError),
    #[error("Failed to start Consul {role}: Failed to start {pool} Serf: {}", gossip_text(.cause))]
    Gossip { role: &'static str, pool: &'static str, cause: agent_gossip::OpenError },
    #[error("Failed to start Consul {role}: {cause}")]
    AclPolicy { role: &'static str, cause: agent_config::PolicyError },
    #[error(
        "Failed to start Consul server: its data has ACLs, but its configuration lacks acl.enabled, so anybody could \
         read all keys and tokens: restore the acl block, or write acl {{ enabled = false }} to run without ACLs"
    )]
    AclsUnset,
    #[error(transparent)]
    Definition(#[from] agent_local::DefinitionError),
    #[error("{}", chain(.0))]
    DataDir(#[from] agent_datadir::Error),
    #[error(transparent)]
    ForeignServer(#[from] agent_gossip::ForeignServerError),
}

/// A socket that cannot be bound. `network` is `tcp` or `udp`.
#[derive(Debug, thiserror::Error)]
#[error("{}", listen_text(.network, *.address, .cause))]
pub(super) struct ListenError {
    pub network: &'static str,
    pub address: SocketAddr,
    pub cause: io::Error,
}

/// Why a reload failed. The variants are in the order of the reload's steps, and the settings of earlier steps stay
/// applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReloadError {
    #[error("{}", .0.plain())]
    Config(agent_config::Errors),
    #[error(transparent)]
    Watch(#[from] agent_config::watch::DefinitionError),
    #[error("Failed reloading tls configuration: {0}")]
    Tls(agent_tls::LoadError),
    #[error(transparent)]
    Definition(#[from] agent_local::DefinitionError),
    #[error("Failed reloading dns config : {0}")]
    Dns(agent_dns::ConfigError),
}

impl ReloadError {
    /// Logs the failed reload, and records its error so that the agent's conditions report it.
    pub(super) fn report(&self, api: &agent_http::Api) {
        api.context.info.last_read.lock().failed_reload =
            Some(shared_text::stray_tokens::hide(&self.to_string()).into_owned());
        let message = match self {
            Self::Config(_) => "Failed to reload the configuration, keeping the old one",
            Self::Watch(_) => "Failed to reload the watches, keeping the old ones",
            Self::Definition(_) => "Failed to reload services and checks, keeping the old ones",
            Self::Tls(_) | Self::Dns(_) => "Reload config failed",
        };
        tracing::error!(name: EXPLAINED, target: "agent", error = %self, "{message}");
    }
}

/// The error text of Go: `listen tcp 127.0.0.1:8500: bind: address already in use`.
fn listen_text(network: &str, address: SocketAddr, error: &io::Error) -> String {
    format!("listen {network} {address}: bind: {}", os::error_text(error))
}

fn gossip_text(error: &agent_gossip::OpenError) -> String {
    match error {
        agent_gossip::OpenError::Bind { address, source, .. } => format!(
            "Failed to create memberlist: Could not set up network transport: failed to obtain an address: \
             Failed to start TCP listener on {:?} port {}: {}",
            address.ip().to_string(),
            address.port(),
            listen_text("tcp", *address, source)
        ),
        other => other.to_string(),
    }
}
