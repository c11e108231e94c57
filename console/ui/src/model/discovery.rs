//! Servers that the member list names: which of them have no connection, why, and how the found ones are connected.

use std::collections::BTreeMap;

use shared_api::address;
use shared_events::MemberStatus;

use super::Model;
use crate::cluster::agent::Agent;
use crate::messages::ListedServer;
use crate::messages::connection::{ConnectionError, ConnectionState, Route};
use crate::messages::effect::Discover;
use crate::observe::public_status;

impl Model {
    /// Whether the verdict is current, even if it rests only on what the servers tell without a token.
    pub fn has_live_verdict(&self) -> bool {
        self.cluster.is_live() || public_status::is_only_source(&self.cluster)
    }
}

/// The servers whose own agent is not connected, sorted by name. Servers that gossip lists as failed are included,
/// because it may be the active agent that is cut off.
pub fn unconnected(model: &Model) -> Vec<ListedServer> {
    listed(model, |agent| !matches!(agent.connection, ConnectionState::Unobserved { .. }))
}

/// All servers but that of the agent in use, whether they are connected or not.
pub fn others(model: &Model) -> Vec<ListedServer> {
    let is_in_use = |agent: &Agent| model.cluster.agent().is_some_and(|in_use| std::ptr::eq(in_use, agent));
    listed(model, |agent| is_in_use(agent) && !matches!(agent.connection, ConnectionState::Unobserved { .. }))
}

/// The servers whose own agent is not connected, including those that are read only through another agent.
pub fn without_own_connection(model: &Model) -> Vec<ListedServer> {
    listed(model, |agent| !agent.is_relayed() && !matches!(agent.connection, ConnectionState::Unobserved { .. }))
}

/// The servers that are not in the console's list of agents at all, neither as connected nor as unreachable.
pub fn undiscovered(model: &Model) -> Vec<ListedServer> {
    let mut servers = listed(model, |_| true);
    servers.retain(|server| !current_agents(model).any(|agent| is_at(agent, server)));
    servers
}

/// Whether a discovered agent is out of reach, and neither the member list nor Raft has it as a server. One that was
/// read through a former agent in use departs too, so that it is found again through the present one.
pub fn is_departing(model: &Model, agent: &Agent) -> bool {
    let is_followed = agent.discovered.is_some() && !agent.has_departed();
    let is_out_of_reach = matches!(agent.connection, ConnectionState::Unobserved { .. });
    let is_listed = || listed(model, |_| false).iter().any(|it| is_at(agent, it) || agent.is_node(&it.node));
    let is_relay = |other: &Agent| address::gateway(&other.address) == address::gateway(&agent.address);
    let has_former_relay = agent.is_relayed() && !model.cluster.agent().is_some_and(is_relay);
    is_followed && is_out_of_reach && (has_former_relay || !is_listed())
}

/// Whether this agent's address leads to the server. It compares addresses, because an agent that was given by its IP
/// address may not have named itself yet.
fn is_at(agent: &Agent, server: &ListedServer) -> bool {
    match address::node(&agent.address) {
        Some(node) => node == server.node,
        None => agent.route == Route::Direct && address::host(&agent.address) == server.host,
    }
}

fn current_agents(model: &Model) -> impl Iterator<Item = &Agent> {
    model.cluster.agents.iter().filter(|agent| !agent.has_departed())
}

fn listed(model: &Model, counts: impl Fn(&Agent) -> bool) -> Vec<ListedServer> {
    let is_known = |node: &str| current_agents(model).any(|agent| counts(agent) && agent.is_node(node));
    let members = model.cluster.members.lan().filter(|it| it.is_server() && it.state.status != MemberStatus::Left);
    let mut hosts: BTreeMap<&String, &str> = members.map(|it| (&it.state.name, it.state.address.as_str())).collect();
    // Add the Raft peers that are missing from the member list, since the token may hide members.
    for peer in model
        .cluster
        .raft
        .peers
        .iter()
        .filter(|peer| model.cluster.members.find(shared_events::Pool::Lan, &peer.node).is_none())
    {
        if !peer.node.is_empty()
            && let Some((host, _)) = peer.address.rsplit_once(':')
        {
            hosts.insert(&peer.node, host.trim_matches(['[', ']']));
        }
    }
    let hosts = hosts.into_iter().filter(|(node, _)| !is_known(node));
    hosts.map(|(node, host)| ListedServer { node: node.clone(), host: host.to_owned() }).collect()
}

/// Names of the servers that refused the console without a token, joined.
pub fn needing_token(model: &Model) -> Option<String> {
    let refusing = model
        .cluster
        .discovery
        .attempts
        .iter()
        .filter(|(_, it)| it.error.as_ref().is_some_and(ConnectionError::is_denial));
    let names: Vec<&str> = refusing.map(|(node, _)| node.as_str()).collect();
    (!names.is_empty() && model.setup.discover != Discover::WithToken).then(|| names.join(", "))
}
