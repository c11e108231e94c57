//! Everything that the process sets up before the agent is built: configuration, data directory, log and metrics.

use std::path::PathBuf;

use agent_audit::Audit;
use agent_backend::acl::agent_tokens::AgentTokens;
use agent_backend::server::session_timers::SessionTimers;
use agent_cache::AgentCache;
use agent_config::{Config, FileStamps, LastRead, Settings, file_stamps};
use agent_runtime::connection_limit::ConnectionLimit;
use agent_telemetry::Telemetry;
use agent_telemetry::logs::Logs;
use agent_tls::Certificates;

use super::systemd::Systemd;

pub(super) struct StartContext {
    pub config: Config,
    /// The values set by files and flags.
    pub settings: Settings,
    /// The configuration files and directories, and the state of the files when they were read.
    pub config_paths: Vec<String>,
    pub config_stamps: FileStamps,
    /// The notices about the configuration that were logged at the start. A reload logs only new ones.
    pub config_notices: Vec<agent_config::Notice>,
    pub certificates: Certificates,
    /// `limits.http_max_conns_per_client`, for all listeners.
    pub http_connections: ConnectionLimit,
    pub node_id: uuid::Uuid,
    /// `raft/` in the data directory. None with `-dev`.
    pub raft_dir: Option<PathBuf>,
    /// The fingerprint of `bootstrap_snapshot`, if this server starts from it.
    pub snapshot: Option<String>,
    /// The last index in the file of `bootstrap_snapshot`.
    pub snapshot_index: Option<u64>,
    /// `serf/` in the data directory. None with `-dev`.
    pub serf_dir: Option<PathBuf>,
    /// The limit of open file descriptors before it was raised.
    pub descriptors: Option<u64>,
    /// The tokens that this agent uses.
    pub tokens: AgentTokens,
    pub session_timers: SessionTimers,
    /// HTTP, DNS and RPC use the same cache, so that they share its budget.
    pub cache: AgentCache,
    pub audit: Option<Audit>,
    pub logs: Logs,
    pub telemetry: Telemetry,
    pub systemd: Systemd,
    /// Tells an operator's `join`, which outlasts the restart, that this server has started over and met its peer.
    pub started_over: tokio::sync::watch::Sender<()>,
}

impl StartContext {
    /// Returns the record of what the start or a reload has read. The stamps of the certificate files, which were just
    /// read too, are added to `stamps`, those of the configuration files.
    pub(super) fn last_read(&self, mut stamps: FileStamps, pending_restart: &[&str]) -> LastRead {
        let certificates = self.certificates.paths();
        stamps.extend(file_stamps(&certificates));
        let paths = self.config_paths.iter().map(PathBuf::from).chain(certificates).collect();
        let pending_restart = pending_restart.iter().map(|key| (*key).to_owned()).collect();
        LastRead { paths, stamps, pending_restart, failed_reload: None }
    }
}
