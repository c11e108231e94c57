//! Servers that the member list names: which of them have no connection, and how the found ones are connected.

use serde::{Deserialize, Serialize};
use shared::event::MemberStatus;

use super::Model;
use crate::connection::{AgentId, ConnectionState};
use crate::msg::ListedServer;

/// How an agent of the member list is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discovered {
    /// The agent whose settings are used.
    pub like: AgentId,
    /// The operator agreed to send the token there.
    pub with_token: bool,
    /// The client has been asked to connect.
    pub is_requested: bool,
}

/// Running servers whose own agent is not connected, by name.
pub fn unconnected(model: &Model) -> Vec<ListedServer> {
    let is_connected = |node: &str| {
        model.agents.iter().any(|agent| {
            let works = !matches!(agent.connection, ConnectionState::Unobserved { .. });
            works && agent.identity.as_ref().is_some_and(|identity| identity.node == node)
        })
    };
    let members = model.members.lan().filter(|member| {
        let is_up = matches!(member.state.status, MemberStatus::Alive | MemberStatus::Suspect);
        member.is_server() && is_up && !is_connected(&member.state.name)
    });
    let mut servers: Vec<ListedServer> =
        members.map(|m| ListedServer { node: m.state.name.clone(), host: m.state.address.clone() }).collect();
    servers.sort_by(|a, b| a.node.cmp(&b.node));
    servers
}
