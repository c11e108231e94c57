//! Finds the HTTP addresses of servers that only the member list names.
//!
//! The list has no HTTP port, so the port of the agent in use is tried. An address of the list may be anybody's: it
//! gets the token only if the operator agreed to that, or if TLS proves a server. A server that does not answer there
//! is asked through the agent in use: Quorate's agents relay reads, and a balancer leads to each server in turn.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use console_platform::clock;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::{DiscoveredServer, ListedServer, Msg, RaftPort};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all, select_ok};
use shared_api::address::{self, at_host};
use shared_client::{Client, Settings};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::route::{self, Sample};
use super::server_proof;
use crate::base::request_error::classify;
use crate::base::settings::REQUEST_TIMEOUT;

/// The most servers that one search asks.
pub(crate) const SERVERS_MAX: usize = 32;
/// The timeout of a probe of a Raft port. A reachable host accepts or refuses a connection within this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Finds an HTTP address for each server, starting from the agent with these settings.
pub fn find(agent: &Settings, servers: Vec<ListedServer>, with_token: bool) -> BoxFuture<'_, Vec<DiscoveredServer>> {
    async move { join_all(servers.iter().take(SERVERS_MAX).map(|server| find_one(agent, server, with_token))).await }
        .boxed()
}

/// Finds an HTTP address for one server. Its own address is preferred to a relay, because it still works when the agent
/// in use has failed.
async fn find_one(agent: &Settings, server: &ListedServer, with_token: bool) -> DiscoveredServer {
    let ListedServer { node, host } = server;
    let mut direct = pin!(ask_directly(agent, server, with_token));
    let through = ask_through(agent, node).map(|sample| sample.map(Arc::new)).shared();
    let (direct, is_relayed) = tokio::select! {
        direct = &mut direct => {
            let is_relayed = direct.is_err() && through.clone().await.is_some();
            (direct, is_relayed)
        }
        Some(sample) = through.clone() => {
            let direct_timeout = if address::is_ssh(&agent.address) {
                REQUEST_TIMEOUT
            } else if host.parse().is_ok_and(|ip| sample.listens_at(ip)) {
                PROBE_TIMEOUT
            } else {
                Duration::ZERO
            };
            let direct = timeout(direct_timeout, direct).await.unwrap_or(Err(ConnectionError::TimedOut));
            let is_relayed = direct.is_err();
            (direct, is_relayed)
        }
    };
    let node = node.clone();
    if is_relayed {
        let address = address::with_node(&agent.address, &node);
        return DiscoveredServer { node, address, error: None, proven_name: None };
    }
    let address = at_host(&agent.address, host);
    DiscoveredServer { node, address, error: direct.clone().err(), proven_name: direct.ok().flatten() }
}

/// Connects to each Raft port and closes the connection without a byte, which no server logs.
pub(crate) async fn probe(ports: Vec<RaftPort>) -> Msg {
    let tries = ports.into_iter().map(|RaftPort { id, address }| async move {
        (id, timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await.map(|result| result.map(drop)))
    });
    let mut open = Vec::new();
    let mut closed = Vec::new();
    for (id, result) in join_all(tries).await {
        match result {
            Ok(Ok(())) => open.push(id),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => closed.push(id),
            _ => {}
        }
    }
    Msg::RaftPorts { at: clock::now(), open, closed }
}

/// The settings for the agent on another host. `is_accepted` is the operator's consent to the addresses of members.
pub fn settings_at_host(agent: &Settings, host: &str, is_accepted: bool) -> Result<Settings, ConnectionError> {
    if host.parse::<IpAddr>().is_err() {
        return Err(ConnectionError::Other("is no IP address".to_owned()));
    }
    let address = at_host(&agent.address, host);
    Ok(if is_accepted { agent.accepted_at(&address) } else { agent.at(address) })
}

/// Asks a server at its own address. If the server got the token because its certificate proves a name, that name is
/// returned too.
async fn ask_directly(
    agent: &Settings,
    server: &ListedServer,
    with_token: bool,
) -> Result<Option<String>, ConnectionError> {
    let settings = settings_at_host(agent, &server.host, with_token)?;
    if !with_token && let Some(name) = server_proof::server_name(agent).await {
        let mut proving = settings.clone();
        proving.demand_proof(&settings.address, &name);
        match identify(&proving, server).await {
            Err(ConnectionError::TlsFailed(_)) => {}
            result => return result.map(|()| Some(name)),
        }
    }
    identify(&settings, server).await.map(|()| None)
}

async fn identify(settings: &Settings, server: &ListedServer) -> Result<(), ConnectionError> {
    let client = Client::new(settings).map_err(|error| classify(&error))?;
    let found = route::sample(&client, REQUEST_TIMEOUT).await?.identity.node;
    if found == server.node { Ok(()) } else { Err(ConnectionError::Other(format!("is the agent of {found}"))) }
}

async fn ask_through(agent: &Settings, node: &str) -> Option<Sample> {
    // Do not relay for another datacenter: a node of the same name in the agent's own datacenter would answer instead.
    if address::datacenter(&agent.address).is_some() {
        return None;
    }
    let client = Client::new(agent).ok()?.gateway();
    let ways = [client.for_node(node), client.for_balanced_node(node)];
    let samples = ways.iter().map(|way| route::sample(way, REQUEST_TIMEOUT).boxed());
    match select_ok(samples).await.map(|(sample, _)| sample) {
        Ok(sample) => Some(sample).filter(|sample| sample.identity.node == node),
        Err(ConnectionError::Refused | ConnectionError::TimedOut) => None,
        Err(_) => route::sample_node(&client, node).await.ok(),
    }
}
