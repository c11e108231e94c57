//! Tells one process of a server from the next, for a rolling restart.
//!
//! A lost connection or a failed health check is no such sign: the old process may still run, and stop later.

use super::Model;
use crate::cluster::agent::Agent;
use crate::messages::connection::{AgentId, AgentKind, Route};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Process {
    /// The boot ID in the events of one of Quorate's agents.
    Boot(String),
    /// Go's count of allocations in one of HashiCorp's agents.
    Allocations(u64),
}

impl Process {
    /// The running process of this node, if it is known.
    pub fn of(model: &Model, node: &str) -> Option<Self> {
        model.cluster.agents.iter().filter(|agent| shows_process_of(agent, node)).find_map(|agent| {
            if agent.kind == Some(AgentKind::HashiCorp) {
                return agent.allocations.map(Self::Allocations);
            }
            let leader_view =
                agent.leader_view.as_ref().filter(|leader_view| leader_view.is_current(model.cluster.now))?;
            Some(Self::Boot(leader_view.event.as_ref()?.boot.to_string()))
        })
    }

    pub fn replaces(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Allocations(count), Self::Allocations(earlier)) => count < earlier,
            _ => self != earlier,
        }
    }
}

/// Whether this agent's reports are certainly about the process of `node`. HashiCorp's metrics do not name their node,
/// and a proxy may fail over to another one.
fn shows_process_of(agent: &Agent, node: &str) -> bool {
    agent.is_node(node)
        && (agent.kind == Some(AgentKind::Quorate) || (agent.route == Route::Direct && !agent.is_relayed()))
}

/// Whether a restart of this node can be seen.
pub fn is_in_sight(model: &Model, node: &str) -> bool {
    model.cluster.agents.iter().any(|agent| shows_process_of(agent, node))
}

/// The agents whose allocation counts are polled to detect a restart. Each server gets only one, because the responses
/// of two polls could arrive out of order and look like a falling count.
pub fn polled_agents(model: &Model) -> Vec<AgentId> {
    let agent_of = |node: &str| {
        let is_it = |agent: &Agent| agent.kind == Some(AgentKind::HashiCorp) && shows_process_of(agent, node);
        u8::try_from(model.cluster.agents.iter().position(is_it)?).ok().map(AgentId)
    };
    model.cluster.servers.iter().filter_map(|row| agent_of(&row.node)).collect()
}
