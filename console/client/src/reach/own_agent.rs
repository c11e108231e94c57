//! Finds a node's own agent for every action and view, and makes sure that the right agent gets a change that acts on
//! the receiving agent itself: leave, join, maintenance, deregistration.
//!
//! A Quorate agent refuses a request for another node. HashiCorp's do not, so they get it only at their own address.

use std::time::Duration;

use console_ui::messages::connection::{ConnectionError, Identity, Route};
use console_ui::messages::node_agent::{Attempt, NodeAgent, Purpose, Way, WayError};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use shared_api::address;
use shared_client::{Client, Settings};
use tokio::time::timeout;

use super::route::{self, Sample};
use crate::base::request_error::classify;
use crate::base::settings::REQUEST_TIMEOUT;

/// The time that a way has before the next one is tried too, since a firewall drops packets without an answer.
const HEAD_START: Duration = Duration::from_secs(2);
/// The time for a login by ssh, which may take longer than a request, for example through a jump host.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// A node's agent that has answered.
pub(crate) struct Found {
    pub(crate) client: Client,
    /// The address of the way.
    pub(crate) address: String,
}

/// Tries the ways in order, and returns the first that leads to the node's agent. `settings` must trust the accepted
/// ways already.
pub(crate) fn find<'a>(settings: &'a Settings, target: &'a NodeAgent) -> BoxFuture<'a, Result<Found, Vec<Attempt>>> {
    async move {
        let mut waiting = target.ways.iter();
        let mut running = FuturesUnordered::new();
        let mut failed: Vec<Attempt> = Vec::new();
        loop {
            if let Some(way) = waiting.next() {
                running.push(try_way(settings, target, way));
            }
            match timeout(HEAD_START, running.next()).await {
                Ok(Some(Ok(found))) => return Ok(found),
                Ok(Some(Err(attempt))) => failed.push(attempt),
                Ok(None) => break,
                Err(_) => {}
            }
        }
        failed.sort_by_key(|attempt| target.ways.iter().position(|way| way.address == attempt.address));
        Err(failed)
    }
    .boxed()
}

async fn try_way(settings: &Settings, target: &NodeAgent, way: &Way) -> Result<Found, Attempt> {
    let address = way.address.clone();
    let failed = |error| Attempt { address: way.address.clone(), error };
    let settings = settings.at(&address);
    // An answer without the token says nothing about a change with it.
    let needs_secrets = target.purpose == Purpose::Change || address::is_ssh(&address);
    if needs_secrets && settings.withholds_secrets() {
        return Err(failed(WayError::Withheld));
    }
    let reached = match target.purpose {
        Purpose::Change => reach(&settings, &target.node).await,
        Purpose::Read => reach_to_read(&settings, &target.node).await,
    };
    let (client, identity) = reached.map_err(failed)?;
    check(target, &identity).map_err(failed)?;
    Ok(Found { client, address })
}

/// Fails unless this is the identity of the wanted agent.
pub(crate) fn check(target: &NodeAgent, Identity { node, datacenter, .. }: &Identity) -> Result<(), WayError> {
    if target.datacenter.as_ref().is_some_and(|wanted| wanted != datacenter) {
        return Err(WayError::OtherAgent(format!("{node}.{datacenter}")));
    }
    if *node == target.node { Ok(()) } else { Err(WayError::OtherAgent(node.clone())) }
}

pub(crate) fn way_error(error: ConnectionError) -> WayError {
    if error == ConnectionError::Withheld { WayError::Withheld } else { WayError::Unreachable(error) }
}

fn client(settings: &Settings) -> Result<Client, WayError> {
    Client::new(settings).map_err(|error| way_error(classify(&error)))
}

/// Like [`route::find`], but waits for a slow login.
async fn find_route(client: &Client) -> Result<(Route, Sample), WayError> {
    client.wait_for_login(LOGIN_TIMEOUT).await.map_err(|error| way_error(classify(&error)))?;
    route::find(client).await.map_err(way_error)
}

/// Returns a client whose reads below `/v1/agent` one agent answers, and the identity of that agent.
async fn reach_to_read(settings: &Settings, node: &str) -> Result<(Client, Identity), WayError> {
    let mut client = client(settings)?;
    if address::node(&settings.address).is_none() {
        match find_route(&client).await? {
            (Route::Direct | Route::Proxy, first) => return Ok((client, first.identity)),
            (Route::Balancer(_), first) => {
                if !route::takes_node_names(&client, &first.identity.node).await.map_err(way_error)? {
                    return Err(WayError::Proxy);
                }
                client = client.for_node(node);
            }
        }
    }
    let identity = route::sample(&client, REQUEST_TIMEOUT).await.map_err(way_error)?.identity;
    Ok((client, identity))
}

/// Returns a client whose requests below `/v1/agent` reach either the agent of `node` or no agent at all, and the
/// identity of that agent.
pub(crate) fn reach<'a>(settings: &'a Settings, node: &'a str) -> BoxFuture<'a, Result<(Client, Identity), WayError>> {
    async move {
        let mut client = client(settings)?;
        if address::node(&settings.address).is_some() {
            // An agent relays only reads, so the change must go to the address itself, without a node name.
            client = client.gateway();
        }
        let (route, first) = find_route(&client).await?;
        let is_balancer = matches!(route, Route::Balancer(_));
        if !is_balancer && first.identity.node != node {
            return Err(WayError::OtherAgent(first.identity.node));
        }
        if route::takes_node_names(&client, &first.identity.node).await.map_err(way_error)? {
            let own = if is_balancer { route::sample_node(&client, node).await } else { Ok(first) };
            return Ok((client.for_balanced_node(node), own.map_err(way_error)?.identity));
        }
        if route != Route::Direct {
            return Err(WayError::Proxy);
        }
        // Pin the client to the IP address that has answered, because the next lookup of a name may give another host.
        let pinned = Client::pinned(settings, first.peer).map_err(|error| way_error(classify(&error)))?;
        Ok((pinned.gateway(), first.identity))
    }
    .boxed()
}

/// Fails unless the address is the listener of the agent of `node`, with no proxy before it.
pub fn check_direct<'a>(settings: &'a Settings, node: &'a str) -> BoxFuture<'a, Result<(), WayError>> {
    async move {
        let client = client(settings)?;
        let (route, first) = route::find(&client.gateway()).await.map_err(way_error)?;
        if route != Route::Direct {
            return Err(WayError::Proxy);
        }
        if first.identity.node == node { Ok(()) } else { Err(WayError::OtherAgent(first.identity.node)) }
    }
    .boxed()
}
