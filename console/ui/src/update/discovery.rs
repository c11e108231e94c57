//! Adds the other servers of the member list to the agents of this console, so that their elections are read too.

use shared::cluster::mark::Mark;
use shared::text::t;
use shared::time::WallTime;

use super::log_entries;
use crate::connection::{AgentId, ConnectionError};
use crate::model::discovery::{self, Discovered};
use crate::model::{Agent, Model, StatusMessage};
use crate::msg::{DiscoveredServer, Effect};

/// Asks the servers whose agents are not connected for their HTTP addresses.
pub(super) fn begin(model: &mut Model, with_token: bool) -> Vec<Effect> {
    let servers = discovery::unconnected(model);
    let text = match servers.as_slice() {
        _ if !model.members.known => t!("no member list yet").to_owned(),
        [] => t!("all running servers are connected").to_owned(),
        servers => t!("asking {names}", names = names(servers.iter().map(|server| &server.node))),
    };
    model.status_message = Some(StatusMessage { at: model.now, mark: Mark::Unknown, text });
    if servers.is_empty() {
        return Vec::new();
    }
    vec![Effect::Discover { agent: model.active, servers, with_token }]
}

/// Adds the servers that answered, and reports the others.
pub(super) fn found(model: &mut Model, at: WallTime, with_token: bool, servers: Vec<DiscoveredServer>) -> bool {
    model.now = model.now.max(at);
    let like = model.active;
    let (mut connected, mut refused, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for DiscoveredServer { node, address, error } in servers {
        match error {
            None => {
                add(model, &address, Discovered { like, with_token, is_requested: false });
                connected.push(node);
            }
            Some(ConnectionError::Forbidden) if !with_token => refused.push(node),
            Some(error) => failed.push(format!("{node}: {address} {}", error.text())),
        }
    }
    let mut texts = Vec::new();
    if !connected.is_empty() {
        texts.push(t!("connected to {names}", names = names(connected.iter())));
    }
    if !refused.is_empty() {
        texts.push(t!("{names}: needs a token, D sends this console's", names = names(refused.iter())));
    }
    texts.append(&mut failed);
    let mark = if texts.len() == 1 && !connected.is_empty() { Mark::Good } else { Mark::Warning };
    for text in &texts {
        log_entries::console(model, at, mark, text.clone());
    }
    model.status_message = Some(StatusMessage { at, mark, text: texts.join("; ") });
    true
}

fn add(model: &mut Model, address: &str, discovered: Discovered) {
    let is_full = model.agents.len() >= usize::from(u8::MAX);
    if !is_full && !model.agents.iter().any(|agent| agent.address == address) {
        model.agents.push(Agent { address: address.to_owned(), discovered: Some(discovered), ..Agent::default() });
    }
}

/// The requests to connect to agents that were added since the last call.
pub(super) fn connect(model: &mut Model) -> Vec<Effect> {
    let mut effects = Vec::new();
    for (id, agent) in (0..=u8::MAX).zip(&mut model.agents) {
        if let Some(Discovered { like, with_token, is_requested }) = &mut agent.discovered
            && !std::mem::replace(is_requested, true)
        {
            let (like, with_token, address) = (*like, *with_token, agent.address.clone());
            effects.push(Effect::Connect { agent: AgentId(id), like, address, with_token });
        }
    }
    effects
}

fn names<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(String::as_str).collect::<Vec<_>>().join(", ")
}
