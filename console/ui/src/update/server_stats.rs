//! Applies `Stats.raft` of `/v1/agent/self`: what a HashiCorp server says about its own Raft node.

use std::collections::BTreeMap;

use shared::cluster::election::Outcome;
use shared::cluster::raft::Leader;
use shared::event::Role;
use shared::time::WallTime;

use super::log_entries;
use crate::connection::{AgentId, AgentKind};
use crate::model::Model;

/// Autopilot reports the last log of all servers at one moment, which makes them comparable. Newer reports of one
/// server replace it only after this time.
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

/// Applies the state of the agent in use. Quorate's agents stream theirs: this answer may be older than the stream, and
/// its lower term must not be taken for lost data.
pub(super) fn active(model: &mut Model, at: WallTime, stats: &Stats) {
    if model.agent().is_some_and(|agent| agent.kind == Some(AgentKind::Quorate)) {
        return;
    }
    let (node, term) = (model.agent_node().to_owned(), number(stats, "term"));
    if term.is_some_and(|term| model.raft.has_term_regressed(&node, term)) {
        let peers = std::mem::take(&mut model.raft.peers);
        log_entries::other_cluster(model, at, &peers);
        model.raft.configure(peers);
    }
    let local = &mut model.raft.local;
    (local.node, local.term) = (node, term);
    local.contact_ms = silence_ms(stats);
    local.last_log = number(stats, "last_log_index");
    local.commit = number(stats, "commit_index");
    local.applied = number(stats, "applied_index");
    local.snapshot = number(stats, "last_snapshot_index");
    local.role = role(stats);
    if let Some(term) = term {
        model.raft.observe_term(term);
        leader_term(model, term, stats);
    }
    leader_contact(model, at, stats);
}

/// Applies the state of a server that is not in use.
pub(super) fn other(model: &mut Model, agent: AgentId, at: WallTime, stats: &Stats) -> bool {
    let node = model.node_of(agent).to_owned();
    let Some(id) = model.raft.peers.iter().find(|peer| peer.node == node).map(|peer| peer.id.clone()) else {
        return false;
    };
    leader_contact(model, at, stats);
    let known = model.raft.progress.get(&id).map(|progress| progress.seen);
    let is_current = known.is_some_and(|seen| at.micros_since(seen) < AUTOPILOT_US);
    let progress = model.raft.progress_mut(&id, known.filter(|_| is_current).unwrap_or(at));
    if !is_current {
        progress.term = number(stats, "term");
        progress.last_log = number(stats, "last_log_index");
    }
    progress.role = role(stats);
    progress.commit = number(stats, "commit_index");
    progress.applied = number(stats, "applied_index");
    true
}

/// Converts a Go duration to milliseconds. `None` for negative values and `never`.
pub(super) fn go_millis(text: &str) -> Option<u64> {
    u64::try_from(shared::duration::parse(text).ok()?.as_millis()).ok()
}

/// Time since the server's last contact with its leader. Consul: a leader reports `0`, and the others a unit, too.
fn silence_ms(stats: &Stats) -> Option<u64> {
    stats.get("last_contact").filter(|text| *text != "0").and_then(|text| go_millis(text))
}

/// Records when this server last heard from a leader.
fn leader_contact(model: &mut Model, at: WallTime, stats: &Stats) {
    let Some(silent_ms) = silence_ms(stats) else { return };
    let silent_us = i64::try_from(silent_ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
    model.raft.leader_contact.record(WallTime::from_micros(at.micros().saturating_sub(silent_us)));
}

/// Completes an observed change of leader with its term. If the winner's log is not read, the election has no votes.
fn leader_term(model: &mut Model, term: u64, stats: &Stats) {
    let raft = &mut model.raft;
    let followed = stats.get("leader_addr").filter(|address| !address.is_empty());
    let Leader::Known(info) = &mut raft.leader else { return };
    // The leader may have changed since it was polled.
    if followed.is_none() || info.address.as_ref() != followed || info.term == Some(term) {
        return;
    }
    info.term = Some(term);
    let (Some(since), Some(leader)) = (info.since, info.node.clone()) else { return };
    if raft.elections.find(term, &leader).is_none() {
        let outage = raft.last_outage;
        let election = raft.elections.entry(term, &leader, since);
        (election.outcome, election.outage) = (Outcome::Won, outage);
    }
}
