//! A trial start: checks as the service's own user, and within its restrictions, that this server could replace the
//! one that still runs on this host. It joins no pool, and leaves no file.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use agent_config::Config;
use agent_http::unix_socket::Permissions;
use agent_tls::Certificates;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use shared_snapshot::trial::{Trial, expected_servers};
use shared_text::error::chain;
use uuid::Uuid;

use super::error::{ListenError, StartError};
use super::{build, certificates, watch_definitions};

#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(
        "{node} of datacenter {datacenter} is none of the running servers: give it the configuration of the old server"
    )]
    Unknown { node: String, datacenter: String },
    #[error("it would wait for {own} servers, and the old one for {old}: set bootstrap_expect = {old}")]
    Expect { own: usize, old: usize },
    #[error("it would have the node ID {own}, and the old server has {old}: set node_id = {old:?}")]
    OtherId { own: Uuid, old: String },
    #[error("it knows no other member: give it the data_dir of the old server, or retry_join")]
    Alone,
    #[error("cannot write {} ({key}): {cause}; check its owner, and ReadWritePaths of the service", path.display())]
    Unwritable { key: &'static str, path: PathBuf, cause: io::Error },
    #[error("{}", chain(.0))]
    DataDir(agent_datadir::Error),
    #[error(transparent)]
    Start(StartError),
}

/// Returns the trial that `bootstrap_snapshot` describes, or `None` if that is not the file of a trial.
pub(super) fn requested(config: &Config) -> Option<Trial> {
    let path = config.bootstrap_snapshot.as_ref()?;
    path.metadata().ok().filter(|file| file.is_file() && file.len() <= Trial::BYTES_MAX)?;
    serde_json::from_reader(io::BufReader::new(File::open(path).ok()?)).ok()
}

pub(super) fn obstacles(trial: &Trial, config: &Config, certificates: &Certificates) -> Vec<Obstacle> {
    let mut results = vec![check_cluster(trial, config), check_settings(config, certificates).map_err(Obstacle::Start)];
    if let Some(data_dir) = &config.data_dir {
        results.push(agent_datadir::check_takeover(data_dir, config).map_err(Obstacle::DataDir));
    }
    results.push(check_addresses(config).map_err(Obstacle::Start));
    for (key, path) in written_paths(config) {
        let needed = if path.is_dir() { Access::WRITE_OK | Access::EXEC_OK } else { Access::WRITE_OK };
        let access = accessat(CWD, &path, needed, AtFlags::EACCESS);
        results.push(access.map_err(|cause| Obstacle::Unwritable { key, path, cause: cause.into() }));
    }
    results.into_iter().filter_map(Result::err).collect()
}

fn check_cluster(trial: &Trial, config: &Config) -> Result<(), Obstacle> {
    let namesake = trial.predecessors.iter().find(|old| old.node == config.node_name);
    let old = match namesake {
        Some(old) if trial.datacenter == config.datacenter => old,
        _ => return Err(Obstacle::Unknown { node: config.node_name.clone(), datacenter: config.datacenter.clone() }),
    };
    if let (Some(own), Some(old)) = (config.node_id, &old.id)
        && Uuid::parse_str(old).is_ok_and(|old| old != own)
    {
        return Err(Obstacle::OtherId { own, old: old.clone() });
    }
    let own = expected_servers(config.bootstrap, config.bootstrap_expect as usize, trial.predecessors.len());
    if own != old.expect {
        return Err(Obstacle::Expect { own, old: old.expect });
    }
    let knows_members = config.data_dir.as_ref().is_some_and(|path| path.join("serf/local.snapshot").exists());
    if knows_members || !config.join_lan.retry.is_empty() { Ok(()) } else { Err(Obstacle::Alone) }
}

/// Checks the settings whose errors are found only when the agent starts, and not when the configuration is loaded.
fn check_settings(config: &Config, certificates: &Certificates) -> Result<(), StartError> {
    if let Some(error) = certificates::server_refusal(config, certificates) {
        return Err(StartError::NotServerCertificate(error));
    }
    watch_definitions(config)?;
    build::access_settings(config)?;
    if unix_sockets(config).next().is_some() {
        Permissions::resolve(&config.unix_sockets).map_err(StartError::SocketPermissions)?;
    }
    if !config.disable_keyring_file
        && let Some(path) = &config.data_dir
    {
        agent_gossip::keyring_file::open(&path.join("serf/local.keyring"), None).map_err(StartError::Keyring)?;
    }
    Ok(())
}

/// Checks that the listen addresses could be bound, although the old server still has the ports. The kernel checks the
/// address, and the right to a low port, before it notices that a port is in use.
fn check_addresses(config: &Config) -> Result<(), StartError> {
    let listen = &config.listen;
    let https = if config.tls.has_https_certificate() { listen.https.clone() } else { Vec::new() };
    let of_clients = [&listen.dns, &listen.dns_tls, &listen.dns_https, &listen.http, &https];
    let of_agents = [listen.rpc_bind, listen.serf_lan_bind].into_iter().chain(listen.serf_wan_bind);
    for address in of_clients.into_iter().flatten().copied().chain(of_agents) {
        if let Some(cause) = TcpListener::bind(address).err().filter(|cause| cause.kind() != ErrorKind::AddrInUse) {
            return Err(ListenError { network: "tcp", address, cause }.into());
        }
    }
    Ok(())
}

/// The files and directories that must exist and be writable, with the key that names each.
fn written_paths(config: &Config) -> Vec<(&'static str, PathBuf)> {
    let mut paths = Vec::new();
    if let Some(data_dir) = &config.data_dir {
        let entries = ["raft", "raft/snapshots", "serf", "serf/local.snapshot", "services", "checks"];
        let existing = entries.map(|name| data_dir.join(name)).into_iter().filter(|path| path.exists());
        paths.extend(existing.chain([nearest_existing(data_dir)]).map(|path| ("data_dir", path)));
    }
    let file = |path: &PathBuf| if path.exists() { path.clone() } else { directory_of(path) };
    // Paths below `/dev`, such as `/dev/stdout`, need no check, because the agent writes to its already open
    // descriptors instead.
    let is_stored = |path: &&PathBuf| !path.starts_with("/dev");
    paths.extend(config.log.file.iter().filter(is_stored).map(|path| ("log_file", file(path))));
    // Check the directories of the PID file and the sockets, because the old server removes the files themselves when
    // it stops.
    paths.extend(config.pid_file.iter().map(|path| ("pid_file", directory_of(path))));
    paths.extend(unix_sockets(config).map(|path| ("addresses", directory_of(path))));
    let sinks = config.audit.sinks.iter().map(|sink| &sink.path).filter(is_stored);
    paths.extend(sinks.map(|path| ("audit", nearest_existing(path))));
    paths.extend(config.backup.iter().map(|backup| ("backup", nearest_existing(&backup.settings.directory))));
    paths
}

fn unix_sockets(config: &Config) -> impl Iterator<Item = &PathBuf> {
    config.listen.http_sockets.iter().chain(&config.listen.https_sockets)
}

fn directory_of(file: &Path) -> PathBuf {
    let is_directory = file.as_os_str().as_encoded_bytes().ends_with(b"/");
    let directory = if is_directory { file } else { file.parent().unwrap_or(file) };
    Path::new(".").join(directory)
}

/// Returns the nearest ancestor that exists, for a path whose missing directories the agent would create.
fn nearest_existing(path: &Path) -> PathBuf {
    path.ancestors().find(|it| it.exists()).unwrap_or(Path::new(".")).to_owned()
}
