//! Adds the other servers of the member list to the agents of this console, and probes the Raft ports of those that
//! stay out of reach.

use shared_api::address;
use shared_cluster::mark::Mark;
use shared_cluster::raft::{Leader, Peer};
use shared_i18n::t;
use shared_time::WallTime;

use crate::cluster::agent::Agent;
use crate::cluster::discovery::{Attempt, Discovered};
use crate::messages::connection::{AgentId, ConnectionError};
use crate::messages::effect::Discover;
use crate::messages::{DiscoveredServer, Effect, ListedServer, RaftPort};
use crate::model::place::StatusMessage;
use crate::model::{Model, discovery};
use crate::observe::{log_entries, public_status};

/// Pauses between two attempts to reach a server, with and without a leader. The first is long because many servers
/// serve HTTP on loopback only.
const SEARCH_PAUSE_US: (u64, u64) = (30_000_000, 3_000_000);
/// The pauses between two probes of the Raft ports, with and without a leader.
const PROBE_PAUSE_US: (u64, u64) = (5_000_000, 500_000);
/// The most servers that are searched for, and probed.
const SERVERS_MAX: usize = 32;
/// The most agents of a session. None is ever removed, since its position is its ID in the history and in recordings.
const AGENTS_MAX: usize = u8::MAX as usize;

/// Starts the search for the servers whose agents are not connected, because the operator has pressed its key.
pub(super) fn begin(model: &mut Model, with_token: bool) -> Vec<Effect> {
    let servers = discovery::without_own_connection(model);
    let text = match servers.as_slice() {
        _ if !model.cluster.members.known => t!("no member list yet").to_owned(),
        [] => t!("all running servers are connected").to_owned(),
        servers => t!("asking {names}", names = names(servers.iter().map(|server| &server.node))),
    };
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text });
    if servers.is_empty() {
        return Vec::new();
    }
    model.cluster.discovery.asked = servers.iter().map(|server| server.node.clone()).collect();
    vec![Effect::Discover { agent: given_agent(model), servers, with_token }]
}

/// The agent whose port, certificates and token are used for discovered servers. This is the agent in use, unless that
/// was discovered without the token; then it is the agent from which that one got its settings.
pub(super) fn given_agent(model: &Model) -> AgentId {
    let discovered = model.cluster.agent().and_then(|agent| agent.discovered);
    let anonymous = discovered.filter(|it| !it.with_token);
    anonymous.map_or(model.cluster.active, |it| it.like)
}

/// The effects of server discovery that are due without a key press: connects, disconnects, searches and probes.
pub(super) fn effects(model: &mut Model) -> Vec<Effect> {
    let mut effects = connect(model);
    let is_ready = model.setup.discover != Discover::Off && !model.cluster.is_loading_snapshot;
    let Some(agent) = model.cluster.agent().filter(|agent| is_ready && !agent.is_remote()) else { return effects };
    // Do not probe Raft ports if the agent is reached by ssh: on this machine's network, the addresses of the servers
    // belong to other hosts, or to none.
    let is_same_network = !address::is_ssh(&agent.address);
    if model.cluster.is_live() {
        effects.extend(disconnect(model));
        effects.extend(search(model));
    }
    if is_same_network && model.has_live_verdict() {
        effects.extend(probe(model));
    }
    effects.extend(public_status::ask(&mut model.cluster));
    effects
}

/// The servers to search for: those that are not among the console's agents. If the console has no agent to fail over
/// to, relayed servers that answer at their own port are searched for again too.
fn sought(model: &Model) -> Vec<ListedServer> {
    let mut servers = discovery::undiscovered(model);
    let is_tls = model.cluster.agent().is_some_and(|agent| agent.address.starts_with("https://"));
    let may_be_admitted = is_tls || model.setup.discover == Discover::WithToken || !model.cluster.has_access_control();
    let answering = model.cluster.discovery.public_status.answering.as_deref().unwrap_or_default();
    if !answering.is_empty() && may_be_admitted && public_status::lacks_standby(&model.cluster) {
        let mut relayed = discovery::without_own_connection(model);
        relayed.retain(|server| answering.contains(&server.node) && !servers.contains(server));
        servers.extend(relayed);
    }
    servers
}

fn is_due(model: &Model, last: WallTime, (with_leader, without): (u64, u64)) -> bool {
    model.cluster.now.micros_since(last) >= if model.cluster.raft.has_leader() { with_leader } else { without }
}

/// Starts the searches that are due, with one request for each server, so that one that hangs does not delay the
/// others.
fn search(model: &mut Model) -> Vec<Effect> {
    let servers = sought(model);
    model.cluster.discovery.attempts.retain(|node, _| servers.iter().any(|server| server.node == *node));
    let agent = given_agent(model);
    let with_token = model.setup.discover == Discover::WithToken;
    let mut effects = Vec::new();
    for server in servers.into_iter().take(SERVERS_MAX) {
        let last = model.cluster.discovery.attempts.get(&server.node);
        // A server that has just joined or returned opens its HTTP port a moment later.
        let member = model.cluster.members.find(shared_events::Pool::Lan, &server.node);
        let has_joined =
            member.and_then(|it| it.since).is_some_and(|at| model.cluster.now.micros_since(at) < SEARCH_PAUSE_US.0);
        let pauses = if has_joined { (SEARCH_PAUSE_US.1, SEARCH_PAUSE_US.1) } else { SEARCH_PAUSE_US };
        if last.is_none_or(|last| !last.is_running && is_due(model, last.at, pauses)) {
            let attempt = model.cluster.discovery.attempts.entry(server.node.clone()).or_default();
            (attempt.at, attempt.is_running) = (model.cluster.now, true);
            effects.push(Effect::Discover { agent, servers: vec![server], with_token });
        }
    }
    effects
}

/// Probes the Raft ports of servers out of reach, if that is due. A closed port tells a stopped server from one behind
/// a partition.
fn probe(model: &mut Model) -> Option<Effect> {
    let raft = &model.cluster.raft;
    let is_wanted = |peer: &&Peer| {
        let is_lost = !raft.has_leader() && raft.leader != Leader::Unknown;
        let is_suspect =
            raft.stopped.contains_key(&peer.id) || model.cluster.discovery.raft_ports.contains_key(&peer.id);
        raft.report_of(peer).is_none() && (is_lost || is_suspect)
    };
    let wanted = raft.peers.iter().filter(is_wanted).take(SERVERS_MAX);
    let ports: Vec<RaftPort> = wanted.map(|it| RaftPort { id: it.id.clone(), address: it.address.clone() }).collect();
    let is_due = model.cluster.discovery.probed_at.is_none_or(|at| is_due(model, at, PROBE_PAUSE_US));
    model.cluster.raft.listening.retain(|id| ports.iter().any(|port| port.id == *id));
    let discovery = &mut model.cluster.discovery;
    discovery.raft_ports.retain(|id, _| ports.iter().any(|port| port.id == *id));
    if ports.is_empty() || discovery.is_probing || !is_due {
        return None;
    }
    (discovery.probed_at, discovery.is_probing) = (Some(model.cluster.now), true);
    Some(Effect::ProbeRaftPorts(ports))
}

/// Applies the result of a probe. Ports in neither list did not answer.
pub(super) fn probed(model: &mut Model, at: WallTime, open: Vec<String>, closed: Vec<String>) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    let before = std::mem::take(&mut model.cluster.discovery.raft_ports);
    let were_listening = std::mem::replace(&mut model.cluster.raft.listening, open.iter().cloned().collect());
    let closed = closed.into_iter().map(|id| (id.clone(), before.get(&id).copied().flatten().or(Some(at))));
    // Keep an open Raft port only for a server whose HTTP port refuses connections, where it shows that the server
    // still runs.
    let refuses = |id: &String| {
        let is_it = |agent: &&Agent| agent.identity.as_ref().is_some_and(|identity| identity.node_id == *id);
        model.cluster.agents.iter().filter(is_it).any(|agent| agent.refused_since.is_some())
    };
    model.cluster.discovery.raft_ports = open.into_iter().filter(refuses).map(|id| (id, None)).chain(closed).collect();
    model.cluster.discovery.is_probing = false;
    model.cluster.discovery.raft_ports != before || model.cluster.raft.listening != were_listening
}

/// Adds the servers that answered, and reports the others.
pub(crate) fn found(model: &mut Model, at: WallTime, with_token: bool, servers: Vec<DiscoveredServer>) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    let like = given_agent(model);
    let is_asked = servers.iter().filter(|server| model.cluster.discovery.asked.remove(&server.node)).count() > 0;
    let mut connected = Vec::new();
    let mut refused = Vec::new();
    let mut failed = Vec::new();
    for DiscoveredServer { node, address, error, proven_name } in servers {
        let error = error.or_else(|| lack_of_room(model, &address));
        let before = model
            .cluster
            .discovery
            .attempts
            .insert(node.clone(), Attempt { at, is_running: false, error: error.clone() });
        if error.is_none() {
            let with_token = with_token || proven_name.is_some();
            add(
                model,
                &address,
                Discovered { like, with_token, is_requested: false, has_departed: false },
                proven_name,
            );
        }
        match error {
            _ if !is_asked && before.is_some_and(|before| before.error == error) => {}
            None => connected.push(node),
            Some(error) if error.is_denial() && !with_token => refused.push(node),
            // A server out of reach is no fault, because HTTP listens only on loopback by default.
            Some(_) if !is_asked => failed.push(t!("{node} is not connected: d tries again and says why", node)),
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
    let failure = if is_asked { Mark::Warning } else { Mark::Quiet };
    let mark = if texts.len() == 1 && !connected.is_empty() { Mark::Good } else { failure };
    for text in &texts {
        log_entries::console(&mut model.cluster, at, mark, text.clone());
    }
    if is_asked {
        model.place.status_message = Some(StatusMessage { at, mark, text: texts.join("; ") });
    }
    true
}

fn lack_of_room(model: &Model, address: &str) -> Option<ConnectionError> {
    let agents = &model.cluster.agents;
    let lacks_room = agents.len() >= AGENTS_MAX && agents.iter().all(|agent| agent.address != address);
    let text = || t!("exceeds the {count} agents of a session: start the console again", count = AGENTS_MAX);
    lacks_room.then(|| ConnectionError::Other(text()))
}

fn add(model: &mut Model, address: &str, discovered: Discovered, proven_name: Option<String>) {
    let new = Agent { address: address.to_owned(), discovered: Some(discovered), proven_name, ..Agent::default() };
    match model.cluster.agents.iter_mut().find(|agent| agent.address == address) {
        Some(agent) if agent.has_departed() => *agent = new,
        Some(_) => {}
        None => model.cluster.agents.push(new),
    }
}

/// The requests to give up former servers, each of which would keep a connection and repeat its requests for ever.
fn disconnect(model: &mut Model) -> Vec<Effect> {
    let cluster = &model.cluster;
    if !cluster.members.known || !cluster.raft.peers_known {
        return Vec::new();
    }
    let others = (0..=u8::MAX).map(AgentId).zip(&cluster.agents).filter(|(id, _)| *id != cluster.active);
    let departing: Vec<AgentId> =
        others.filter(|(_, agent)| discovery::is_departing(model, agent)).map(|(id, _)| id).collect();
    for id in &departing {
        if let Some(discovered) = model.cluster.agent_mut(*id).and_then(|agent| agent.discovered.as_mut()) {
            discovered.has_departed = true;
        }
    }
    departing.into_iter().map(Effect::Disconnect).collect()
}

/// The requests to connect to agents that were added since the last call.
fn connect(model: &mut Model) -> Vec<Effect> {
    let mut effects = Vec::new();
    for (id, agent) in (0..=u8::MAX).zip(&mut model.cluster.agents) {
        if let Some(Discovered { like, with_token, is_requested, .. }) = &mut agent.discovered
            && !std::mem::replace(is_requested, true)
        {
            let like = *like;
            let proven_name = agent.proven_name.clone();
            // Do not pass `with_token` for a server that has proven its name by TLS. That flag would send it the token
            // even over a connection without the proof.
            let with_token = *with_token && proven_name.is_none();
            let address = agent.address.clone();
            effects.push(Effect::Connect { agent: AgentId(id), like, address, with_token, proven_name });
        }
    }
    effects
}

fn names<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(String::as_str).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Setup;

    #[test]
    fn a_server_beyond_the_limit_of_agents_is_reported_with_the_next_step() {
        let addresses = (1..=AGENTS_MAX).map(|port| format!("127.0.0.1:{port}")).collect();
        let mut model = Model::new(Setup { addresses, ..Setup::default() });
        model.cluster.discovery.asked.insert("new".into());
        let server =
            DiscoveredServer { node: "new".into(), address: "new:8500".into(), error: None, proven_name: None };
        found(&mut model, WallTime::default(), false, vec![server]);
        let text = model.place.status_message.map(|message| message.text);
        assert_eq!(text.as_deref(), Some("new: new:8500 exceeds the 255 agents of a session: start the console again"));
    }
}
