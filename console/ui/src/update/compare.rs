//! Chooses the agents that the Network screen compares.

use shared_cluster::mark::Mark;
use shared_cluster::server::ServerRole;
use shared_i18n::t;

use crate::messages::connection::AgentId;
use crate::messages::node_agent::{NodeAgent, Purpose, Reached};
use crate::messages::{DiscoveredServer, Effect, Screen};
use crate::model::place::StatusMessage;
use crate::model::{Model, node_agent};
use crate::subjects::compare::kind::COMPARE;
use crate::update::discovery;

/// Handles the key `v`: compares the agent in use with the agent of the selected node, or with the next agent if the
/// comparison has the focus.
pub(crate) fn choose(model: &mut Model) -> Vec<Effect> {
    model.cluster.compare.attempts.clear();
    if model.focused() == &COMPARE {
        model.cluster.compare.other = next(model);
        return Vec::new();
    }
    let node = model.selected_node().filter(|node| *node != model.cluster.agent_node());
    show(model);
    let Some(node) = node else { return Vec::new() };
    if let Some(agent) = agent_of(model, &node) {
        model.cluster.compare.other = Some(agent);
        return Vec::new();
    }
    model.cluster.compare.awaited = Some(node);
    search(model)
}

/// Searches for the agent of the awaited node.
pub(crate) fn search(model: &mut Model) -> Vec<Effect> {
    model.cluster.compare.attempts.clear();
    let Some(node) = model.cluster.compare.awaited.clone() else { return Vec::new() };
    let Some(host) = node_agent::host(model, &node) else { return Vec::new() };
    let text = t!("asking {node} at {host}", node, host);
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text });
    vec![Effect::Reach(vec![NodeAgent::of(model, &node, Purpose::Read)])]
}

/// Connects to the agent of the awaited node, or reports why that is impossible.
pub(crate) fn reached(model: &mut Model, target: &NodeAgent, result: Reached) {
    if target.purpose != Purpose::Read || model.cluster.compare.awaited.as_ref() != Some(&target.node) {
        return;
    }
    match result {
        Ok(address) => {
            let with_token = target.ways.iter().any(|way| way.address == address && way.is_accepted);
            let found = DiscoveredServer { node: target.node.clone(), address, error: None, proven_name: None };
            discovery::found(model, model.cluster.now, with_token, vec![found]);
        }
        Err(attempts) => {
            let texts: Vec<String> = attempts.iter().map(|it| it.error.text(&it.address, &target.node)).collect();
            model.place.status_message =
                Some(StatusMessage { at: model.cluster.now, mark: Mark::Warning, text: texts.join("; ") });
            model.cluster.compare.attempts = attempts;
        }
    }
}

/// Opens the Network screen with the focus on the comparison.
pub(crate) fn show(model: &mut Model) {
    model.place.focus.insert(Screen::Network, &COMPARE);
    model.place.screen = Screen::Network;
    model.place.trail.clear();
    model.place.zoomed = false;
}

/// An agent on the other side of a network split: a server that is cut off, or the leader if the agent in use is the
/// one that is cut off.
fn across_the_split(model: &Model) -> Option<AgentId> {
    let role = if model.cluster.raft.is_view_partial() { ServerRole::Leader } else { ServerRole::CutOff };
    let servers = model.cluster.servers.iter().filter(|row| row.role == role);
    servers.filter_map(|row| agent_of(model, &row.node)).find(|agent| *agent != model.cluster.active)
}

fn agents(model: &Model) -> impl Iterator<Item = AgentId> {
    (0..=u8::MAX).take(model.cluster.agents.len()).map(AgentId)
}

fn agent_of(model: &Model, node: &str) -> Option<AgentId> {
    agents(model).find(|agent| model.cluster.node_of(*agent) == node)
}

/// The next agent to compare with, in a cycle through all agents except the one in use.
fn next(model: &Model) -> Option<AgentId> {
    let others: Vec<AgentId> = agents(model).filter(|agent| *agent != model.cluster.active).collect();
    let after = others.iter().find(|agent| Some(**agent) > model.cluster.compare.other);
    after.or(others.first()).copied()
}

/// Requests the views of the compared agents while the Network screen is open, and stops the requests when it closes.
pub(crate) fn watch(model: &mut Model) -> Vec<Effect> {
    if let Some(agent) = model.cluster.compare.awaited.as_deref().and_then(|node| agent_of(model, node)) {
        (model.cluster.compare.other, model.cluster.compare.awaited) = (Some(agent), None);
    }
    if model.focused() != &COMPARE {
        model.cluster.compare.attempts.clear();
        model.cluster.compare.other = across_the_split(model).or(model.cluster.compare.other);
    }
    // Choose another agent if there is none, or if the compared one has become the agent in use.
    if model.cluster.compare.other.is_none_or(|other| other == model.cluster.active) {
        model.cluster.compare.other = next(model);
    }
    let wanted = match (model.place.screen, model.cluster.compare.other) {
        (Screen::Network, Some(other)) => vec![model.cluster.active, other],
        (Screen::Network, None) => vec![model.cluster.active],
        _ => Vec::new(),
    };
    if wanted == model.cluster.compare.requested {
        return Vec::new();
    }
    model.cluster.compare.requested.clone_from(&wanted);
    // Forget the old views, which would show differences that do not exist.
    model.cluster.compare.views.clear();
    vec![Effect::Compare(wanted)]
}
