//! Finds the servers, and refuses a cluster that cannot be migrated safely. It only reads.

use std::net::SocketAddr;

use console_client::base::settings::REQUEST_TIMEOUT;
use console_client::reach::{discovery, own_agent};
use console_client::session::headless::Target;
use console_rehearsal::succession::{self, Unfit};
use console_ui::messages::effect::Discover;
use console_ui::model::rollout::PlanError;
use futures_util::future::try_join_all;
use serde_json::Value;
use shared_api::address;
use shared_api::agent::AgentMember;
use shared_api::operator::{RaftConfiguration, RaftServer};
use shared_client::{Client, Settings};
use shared_cluster::debug_config::DebugConfig;
use shared_cluster::shell::is_plain;
use shared_snapshot::trial::Trial;

use crate::hosts::probe;
use crate::journal::Server;
use crate::{Error, Program};

/// Returns the servers, with the leader last, and on the way to Quorate the file for a trial start.
pub(crate) async fn servers(
    target: &Target,
    given: &Settings,
    to: Program,
) -> Result<(Vec<Server>, Option<Trial>), Error> {
    if address::datacenter(&given.address).is_some() {
        return Err(PlanError::OtherDatacenter.into());
    }
    let client = Client::new(given)?;
    let RaftConfiguration { servers: mut peers, .. } = client.get("/v1/operator/raft/configuration").json().await?;
    if peers.len() < 2 {
        return Err(Error::SingleServer);
    }
    peers.sort_by_key(|peer| (peer.leader, peer.node.clone()));
    let surveys = peers.iter().map(|peer| async {
        let server = locate(target, given, peer).await?;
        examine(&Client::new(&given.accepted_at(&server.http_address))?, peer, to).await?;
        Ok::<_, Error>(server)
    });
    let servers = try_join_all(surveys).await?;
    // Consul needs no file for a trial start, because it gets its peers with the snapshot.
    if to == Program::Consul {
        return Ok((servers, None));
    }
    let members: Vec<AgentMember> = client.get("/v1/agent/members").json().await?;
    Ok((servers, Some(succession::plan(&peers, &members)?)))
}

/// Finds an HTTP address that belongs to the server itself, since only there does a refused connection show that the
/// server has stopped.
async fn locate(target: &Target, given: &Settings, peer: &RaftServer) -> Result<Server, Error> {
    let node = peer.node.clone();
    let raft_address = match peer.address.parse::<SocketAddr>() {
        Ok(address) if is_plain(&node) => address,
        _ => return Err(PlanError::UnsafeName(node).into()),
    };
    let ip = raft_address.ip().to_string();
    let may_discover = target.discover == Discover::WithToken;
    let discovered = if may_discover { discovery::settings_at_host(given, &ip, true).ok() } else { None };
    let mut first_cause = None;
    for settings in discovered.iter().chain(&target.agents) {
        match own_agent::check_direct(settings, &node).await {
            Ok(()) => return Ok(Server { node, ip, http_address: settings.address.clone() }),
            Err(uncertain) => first_cause.get_or_insert(uncertain.text(address::host(&settings.address), &node)),
        };
    }
    Err(Error::OutOfSight { node, cause: first_cause.unwrap_or_default() })
}

async fn examine(client: &Client, peer: &RaftServer, to: Program) -> Result<(), Error> {
    let node = peer.node.clone();
    let running = probe(client, REQUEST_TIMEOUT).await?;
    if running.program == Program::Consul && has_event_stream(client).await? {
        return Err(Error::EarlierVersion(node));
    }
    if running.program == to {
        return Err(Error::AlreadyThere(to));
    }
    if !peer.voter || !running.has_leader {
        return Err(Unfit::Unhealthy(node).into());
    }
    let itself: Value = client.get("/v1/agent/self").within(REQUEST_TIMEOUT).json().await?;
    if DebugConfig::of(&itself).leaves_on_terminate {
        return Err(Unfit::LeavesOnTerminate(node).into());
    }
    Ok(())
}

async fn has_event_stream(client: &Client) -> Result<bool, Error> {
    Ok(client.get("/v1/agent/events").within(REQUEST_TIMEOUT).send_any().await?.status() == 200)
}
