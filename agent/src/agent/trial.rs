//! A trial start: checks as the service's own user, and within its restrictions, that this server could replace the
//! one that still runs on this host. It joins no pool, and leaves no file.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpListener;

use agent_config::Config;
use agent_http::unix_socket::Permissions;
use agent_tls::Certificates;
use shared_snapshot::trial::{Trial, expected_servers};
use shared_text::error::chain;
use uuid::Uuid;

use super::error::{ListenError, StartError};
use super::file_access::{self, Denied, unix_sockets};
use super::{build, certificates, unset_acls, watch_definitions};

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
    #[error(transparent)]
    Denied(Denied),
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
    results.push(unset_acls::check(config, trial.has_acls).map_err(Obstacle::Start));
    results.push(check_addresses(config).map_err(Obstacle::Start));
    let denied = file_access::denied(config).into_iter().map(Obstacle::Denied);
    results.into_iter().filter_map(Result::err).chain(denied).collect()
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
    let of_agents = [&listen.rpc_bind, &listen.serf_lan_bind].into_iter().chain(&listen.serf_wan_bind);
    for address in of_clients.into_iter().flatten().copied().chain(of_agents.map(|bind| bind.address)) {
        if let Some(cause) = TcpListener::bind(address).err().filter(|cause| cause.kind() != ErrorKind::AddrInUse) {
            return Err(ListenError { network: "tcp", address, cause }.into());
        }
    }
    Ok(())
}
