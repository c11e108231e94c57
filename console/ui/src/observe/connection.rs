//! Applies connection changes: which agent is active, and since when a connection is lost.

use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;
use shared_time::WallTime;

use super::log_entries::{self, Missing};
use crate::cluster::Cluster;
use crate::cluster::agent::Agent;
use crate::cluster::event_log::{Kind, NewEntry};
use crate::cluster::gaps::Feed;
use crate::messages::connection::{AgentId, AgentKind, ConnectionError, ConnectionState, Route};

/// Handles a new connection state. Returns whether the screen changed.
pub(crate) fn state_changed(cluster: &mut Cluster, id: AgentId, at: WallTime, state: ConnectionState) -> bool {
    cluster.now = cluster.now.max(at);
    let Some(agent) = cluster.agent_mut(id) else { return false };
    let was_live = matches!(agent.connection, ConnectionState::Live { .. });
    let heard_at = agent.last_contact.unwrap_or(at);
    let address = shared_api::address::node(&agent.address).unwrap_or(&agent.address).to_owned();
    let message = log_message(agent, &address, &state);
    match &state {
        ConnectionState::Live { kind } => {
            agent.kind = Some(*kind);
            if *kind == AgentKind::HashiCorp {
                // Forget protection and certificates: only the event stream reports them, and they may have changed at
                // a polled agent.
                (agent.protection, agent.certificates) = (None, Vec::new());
            }
            agent.last_contact = Some(at);
            agent.lost_at = None;
            agent.authorized_at = None;
        }
        ConnectionState::Lost { .. } => agent.lost_at = agent.lost_at.or(Some(at)),
        ConnectionState::Observed { kind } => (agent.kind, agent.lost_at) = (Some(*kind), None),
        ConnectionState::Connecting { .. } | ConnectionState::Idle | ConnectionState::Unobserved { .. } => {}
    }
    if was_live && !matches!(state, ConnectionState::Live { .. }) && id == cluster.active {
        cluster.begin_gap(heard_at);
    }
    let Some(agent) = cluster.agent_mut(id) else { return false };
    let goes_live = matches!(state, ConnectionState::Live { .. });
    let was_source = is_source(agent, at);
    update_leader_view(agent, at, &state);
    agent.connection = state;
    if was_source && !cluster.agents.iter().any(|agent| is_source(agent, at)) {
        cluster.raft.connection_lost(at);
    }
    if let Some((level, mark, text)) = message {
        cluster.event_log.push(NewEntry { at, node: "console".into(), kind: Kind::Console, level, mark, text });
    }
    if goes_live && !was_live {
        let is_same_agent = id == cluster.active;
        if !is_same_agent && !cluster.is_live() {
            cluster.active = id;
            log_entries::console(cluster, at, Mark::Good, t!("now connected to {address}", address));
        }
        if id == cluster.active {
            cluster.poll_errors.clear();
            cluster.is_loading_snapshot = false;
            log_gap(cluster, at, is_same_agent);
        }
    }
    true
}

/// Logs what the agent in use cannot tell of the time without a connection. A Quorate agent resumes its stream, or else
/// begins a snapshot, which logs the gap. It relays the leader's sessions and locks only while somebody reads them.
fn log_gap(cluster: &mut Cluster, at: WallTime, is_same_agent: bool) {
    let Some(start) = cluster.gaps.end(Feed::Agent) else { return };
    let is_only_server = cluster.raft.peers.len() == 1 && cluster.identity().is_some_and(|identity| identity.server);
    if cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::HashiCorp) {
        log_entries::gap(cluster, start, at, Missing::Events);
    } else if is_same_agent && !is_only_server {
        log_entries::gap(cluster, start, at, Missing::Locks);
    }
}

/// The entry of the event log about a new connection state, if it deserves one. `agent` still has the old state.
fn log_message(agent: &Agent, address: &str, state: &ConnectionState) -> Option<(Level, Mark, String)> {
    let was_live = matches!(agent.connection, ConnectionState::Live { .. });
    let was_lost = agent.lost_at.is_some();
    let had_contact = agent.last_contact.is_some();
    let was_unobserved = matches!(agent.connection, ConnectionState::Unobserved { .. });
    match state {
        ConnectionState::Live { .. } if was_lost => {
            let text = if had_contact {
                t!("connected again to {address}", address)
            } else {
                t!("connected to {address}", address)
            };
            Some((Level::Info, Mark::Good, text))
        }
        ConnectionState::Lost { error, .. } if was_live || !was_lost => {
            Some((Level::Error, Mark::Failed, format!("{address} {}", error.text())))
        }
        ConnectionState::Observed { .. } if was_unobserved => {
            Some((Level::Info, Mark::Good, t!("reads the elections of {address} again", address)))
        }
        // Only a refusal is known to come from a relayed server. Any other failure may be that of the relay.
        ConnectionState::Unobserved { error } if !was_unobserved && agent.is_relayed() && !is_refusal(error) => {
            let relay = shared_api::address::gateway(&agent.address);
            Some((Level::Info, Mark::Quiet, t!("{relay} no longer relays the elections of {address}", relay, address)))
        }
        ConnectionState::Unobserved { error } if !was_unobserved => {
            let text = t!("cannot read the elections of {address}: it {error}", address, error = error.text());
            Some((Level::Warn, Mark::Warning, text))
        }
        _ => None,
    }
}

fn is_refusal(error: &ConnectionError) -> bool {
    *error == ConnectionError::Refused || error.is_denial()
}

/// Whether this agent currently tells the console what happens in the cluster.
fn is_source(agent: &Agent, at: WallTime) -> bool {
    match agent.connection {
        ConnectionState::Live { .. } | ConnectionState::Observed { .. } => true,
        ConnectionState::Connecting { .. } => {
            agent.leader_view.as_ref().is_some_and(|leader_view| leader_view.is_current(at))
        }
        ConnectionState::Idle | ConnectionState::Lost { .. } | ConnectionState::Unobserved { .. } => false,
    }
}

fn update_leader_view(agent: &mut Agent, at: WallTime, state: &ConnectionState) {
    match state {
        ConnectionState::Live { .. } | ConnectionState::Observed { .. } => {
            agent.leader_view = agent.leader_view.take().and_then(|leader_view| leader_view.reconnect(at));
            agent.refused_since = None;
        }
        ConnectionState::Idle | ConnectionState::Connecting { .. } => {
            agent.leader_view.iter_mut().for_each(|leader_view| leader_view.hand_over(at));
        }
        ConnectionState::Lost { error, .. } | ConnectionState::Unobserved { error } => {
            agent.leader_view.iter_mut().for_each(|leader_view| leader_view.disconnect(at));
            // A connection that a tunnel or a balancer refuses does not show that the node behind it has stopped.
            let is_of_node = agent.route == Route::Direct || agent.is_relayed();
            let has_refused = is_of_node && *error == ConnectionError::Refused;
            agent.refused_since = if has_refused { agent.refused_since.or(Some(at)) } else { None };
        }
    }
}

pub(crate) fn route_found(cluster: &mut Cluster, id: AgentId, route: Route) -> bool {
    let Some(agent) = cluster.agent_mut(id) else { return false };
    agent.route = route;
    true
}

pub(crate) fn contact(cluster: &mut Cluster, id: AgentId, at: WallTime, rtt_us: Option<u64>) -> bool {
    cluster.now = cluster.now.max(at);
    let Some(agent) = cluster.agent_mut(id) else { return false };
    agent.last_contact = Some(at);
    // No redraw is needed, because the header shows the new round trip with the next tick.
    agent.rtt_us = rtt_us.or(agent.rtt_us);
    false
}
