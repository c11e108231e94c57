//! Applies `Stats.raft` of `/v1/agent/self`: what a HashiCorp server says about its own Raft node.

use std::collections::BTreeMap;

use shared_cluster::election::Outcome;
use shared_cluster::raft::{LeaderInfo, Peer};
use shared_events::Role;
use shared_time::WallTime;

use super::{leadership, log_entries, server_names};
use crate::cluster::Cluster;
use crate::cluster::raft::leader_view::LeaderView;
use crate::messages::connection::{AgentId, AgentKind};

/// For this long, a server's log position from autopilot is preferred to the server's own newer reports. Autopilot
/// reads the positions of all servers at one moment, which makes them comparable.
const AUTOPILOT_US: u64 = 5_000_000;

type Stats = BTreeMap<String, String>;

fn number(stats: &Stats, key: &str) -> Option<u64> {
    stats.get(key)?.parse().ok()
}

fn role(stats: &Stats) -> Option<Role> {
    match stats.get("state").map(String::as_str) {
        Some("Leader") => Some(Role::Leader),
        Some("Follower") => Some(Role::Follower),
        Some("Candidate") => Some(Role::Candidate),
        Some("Shutdown") => Some(Role::Shutdown),
        _ => None,
    }
}

/// Applies the Raft state of the agent in use, unless it is a Quorate agent. These stream their state; the polled
/// answer may be older than the stream, and its lower term must not be taken for lost data.
pub(crate) fn active(cluster: &mut Cluster, agent: AgentId, at: WallTime, stats: &Stats) {
    if cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::Quorate)) {
        return;
    }
    let node = cluster.agent_node().to_owned();
    let term = number(stats, "term");
    if term.is_some_and(|term| cluster.raft.has_term_regressed(&node, term)) {
        let peers = std::mem::take(&mut cluster.raft.peers);
        log_entries::other_cluster(cluster, at, &peers);
        cluster.raft.configure(peers);
    }
    let local = &mut cluster.raft.local;
    (local.node, local.term) = (node, term);
    local.last_log = number(stats, "last_log_index");
    local.commit = number(stats, "commit_index");
    local.applied = number(stats, "applied_index");
    local.snapshot = number(stats, "last_snapshot_index");
    local.role = role(stats);
    report(cluster, agent, at, stats);
}

/// Applies the state of a server that is not in use.
pub(crate) fn other(cluster: &mut Cluster, agent: AgentId, at: WallTime, stats: &Stats) -> bool {
    report(cluster, agent, at, stats);
    let node = cluster.node_of(agent).to_owned();
    let Some(id) = cluster.raft.peers.iter().find(|peer| peer.node == node).map(|peer| peer.id.clone()) else {
        return true;
    };
    let known = cluster.raft.progress.get(&id).map(|progress| progress.seen);
    let is_current = known.is_some_and(|seen| at.micros_since(seen) < AUTOPILOT_US);
    let seen = if is_current { known.unwrap_or(at) } else { at };
    let progress = cluster.raft.progress_mut(&id, seen);
    if !is_current {
        progress.term = number(stats, "term");
        progress.last_log = number(stats, "last_log_index");
    }
    progress.commit = number(stats, "commit_index");
    progress.applied = number(stats, "applied_index");
    true
}

/// Converts a Go duration to milliseconds. `None` for negative values and `never`.
pub(crate) fn go_millis(text: &str) -> Option<u64> {
    u64::try_from(shared_go::duration::parse(text).ok()?.as_millis()).ok()
}

/// The time since the server's last contact with its leader; `None` for the leader itself. Consul: a leader reports a
/// bare `0`, while other servers report a duration with a unit.
fn silence_ms(stats: &Stats) -> Option<u64> {
    stats.get("last_contact").filter(|text| *text != "0").and_then(|text| go_millis(text))
}

/// Updates the server's report about its leader from its Raft state.
fn report(cluster: &mut Cluster, agent: AgentId, at: WallTime, stats: &Stats) {
    let term = number(stats, "term");
    let address = stats.get("leader_addr");
    if let Some(address) = address {
        let leader =
            (!address.is_empty()).then(|| LeaderInfo { term, ..server_names::leader_at(cluster, address.clone()) });
        leadership::named(cluster, agent, at, leader);
    }
    // Update the rest of the report, and keep its leader: a state that does not mention the leader does not say that
    // there is none.
    if let Some(LeaderView { report, .. }) = cluster.agent_mut(agent).and_then(|agent| agent.leader_view.as_mut()) {
        (report.term, report.role, report.contact_ms) = (term, role(stats), silence_ms(stats));
        report.peers = stats.get("latest_configuration").map_or_else(Vec::new, |text| configuration(text));
    }
    if !cluster.knows_node(cluster.node_of(agent)) && agent != cluster.active {
        return;
    }
    term.into_iter().for_each(|term| cluster.raft.observe_term(term));
    // Consul: a vote, or the end of a server's own leadership, also counts as contact. So the contact time of a server
    // without a leader is used only if no other is known.
    if address.is_none_or(|address| !address.is_empty()) || cluster.raft.leader_contact.latest().is_none() {
        leader_contact(cluster, at, stats);
    }
    leadership::settle(cluster);
    unlogged_election(cluster);
}

/// Parses the Raft configuration as Consul prints it: `[{Suffrage:Voter ID:… Address:…} …]`.
fn configuration(text: &str) -> Vec<Peer> {
    let peer = |entry: &str| {
        let field = |name| entry.split(' ').find_map(|word| word.strip_prefix(name));
        let id = field("ID:")?.to_owned();
        let address = field("Address:")?.to_owned();
        Some(Peer { id, node: String::new(), address, voter: Some(field("Suffrage:")? == "Voter") })
    };
    text.split(['{', '}']).filter_map(peer).collect()
}

/// Records when this server last heard from a leader.
fn leader_contact(cluster: &mut Cluster, at: WallTime, stats: &Stats) {
    let Some(silent_ms) = silence_ms(stats) else { return };
    let silent_us = i64::try_from(silent_ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
    cluster.raft.leader_contact.record(WallTime::from_micros(at.micros().saturating_sub(silent_us)));
}

/// Adds an election for an observed change of leader that has none, as when the winner's log is not read. The votes of
/// such an election are unknown.
fn unlogged_election(cluster: &mut Cluster) {
    let raft = &mut cluster.raft;
    let Some(LeaderInfo { term: Some(term), since: Some(since), node: Some(leader), .. }) = raft.leader_info().cloned()
    else {
        return;
    };
    if raft.elections.find(term, &leader).is_none() {
        let outage = raft.last_outage;
        let election = raft.elections.entry(term, &leader, since);
        (election.outcome, election.outage) = (Outcome::Won, outage);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_in_a_servers_state_has_ids_addresses_and_votes() {
        let text = "[{Suffrage:Voter ID:a1 Address:10.0.0.1:8300} {Suffrage:Nonvoter ID:b2 Address:[fd00::2]:8300}]";
        let found: Vec<_> = configuration(text).into_iter().map(|it| (it.id, it.address, it.voter)).collect();
        let peer = |id: &str, address: &str, voter| (id.to_owned(), address.to_owned(), Some(voter));
        assert_eq!(found, [peer("a1", "10.0.0.1:8300", true), peer("b2", "[fd00::2]:8300", false)]);
        assert_eq!(configuration("[]"), []);
    }
}
