//! Applies responses of Consul's HTTP API to the model.

use shared::api::agent::AgentMember;
use shared::api::coordinate::CoordinateEntry;
use shared::api::operator::{OperatorHealth, ServerHealth};
use shared::cluster::mark::Mark;
use shared::cluster::raft::{Leader, LeaderInfo, Peer};
use shared::event::{MemberState, MemberStatus, Pool};
use shared::text::t;
use shared::time::WallTime;

use super::server_stats::go_millis;
use super::{catalog, compare, log_entries, member, monitor_log, past_events, raft_configuration, server_stats};
use crate::connection::{AgentId, AgentKind, Identity};
use crate::model::Model;
use crate::model::key_values::Holder;
use crate::model::member::serf_status;
use crate::model::members::Member;
use crate::model::raft_metrics::{AutopilotLimits, LogSyncTimes};
use crate::msg::{PollError, Source};
use crate::polled::{Polled, SessionEntry};

/// Time for which a suspicion from the log is kept although the members endpoint, which has no such status, reports
/// the member as alive.
const SUSPICION_US: u64 = 6_000_000;

pub(super) fn polled(model: &mut Model, agent: AgentId, at: WallTime, polled: Polled) -> bool {
    if let Some(source) = Source::of(&polled) {
        model.poll_errors.remove(&source);
    }
    match polled {
        Polled::Identity(it) => identity(model, agent, it),
        Polled::Leader(address) => leader(model, at, address),
        Polled::Peers(addresses) => peers(model, addresses),
        Polled::RaftConfiguration(configuration) => {
            let leader_id = configuration.servers.iter().find(|server| server.leader).map(|server| server.id.clone());
            let peer = |server: shared::api::operator::RaftServer| Peer {
                id: server.id,
                node: server.node,
                address: server.address,
                voter: Some(server.voter),
            };
            configure(model, at, configuration.servers.into_iter().map(peer).collect());
            // The configuration names the leader by ID, while `/v1/status/leader` gives only an address.
            let is_known = |id: &str| model.raft.peer(id).is_some();
            let is_unknown = match &model.raft.leader {
                Leader::Unknown => true,
                // Keep a known leader: `/v1/status/leader` is more current. Replace one that is no peer any more.
                Leader::Known(LeaderInfo { id, .. }) => id.as_deref().is_none_or(|id| !is_known(id)),
                Leader::None { .. } => false,
            };
            if let Some(id) = leader_id
                && is_unknown
            {
                let same = model.raft.leader_info().filter(|info| info.id.is_none());
                let since = same.and_then(|info| info.since);
                model.raft.set_leader(&id, since);
            }
        }
        Polled::Autopilot(health) => autopilot(model, at, health),
        Polled::Members(members) => take_members(model, at, Pool::Lan, members),
        Polled::WanMembers(members) => take_members(model, at, Pool::Wan, members),
        Polled::Coordinates(rows) => coordinates(model, &rows),
        Polled::Checks(checks) => catalog::checks(model, at, checks),
        Polled::Services(services) => catalog::services(model, services),
        Polled::Instances { service, entries } => catalog::instances(model, &service, entries),
        Polled::Stats(stats) => server_stats::active(model, at, &stats),
        Polled::MonitorLine(text) => return monitor_log::line(model, agent, at, &text),
        Polled::AutopilotConfiguration(it) => {
            let removes_dead = it.cleanup_dead_servers;
            let limits = |contact_ms| AutopilotLimits { contact_ms, trailing: it.max_trailing_logs, removes_dead };
            model.raft.autopilot_limits = go_millis(&it.last_contact_threshold).map(limits);
        }
        Polled::ElectionTimeout(ms) => model.raft.election_timeout_ms = Some(ms),
        Polled::RetryJoin(entries) => {
            if let Some(agent) = model.agent_mut(agent) {
                agent.retry_join = entries;
            }
        }
        Polled::FilteredByAcls { list, is_filtered } => model.set_filtered(agent, list, is_filtered),
        Polled::PastEvents(events) => past_events::received(model, events),
        Polled::LogSyncTimes { mean_ms, max_ms } => {
            let us = |ms: f64| (ms * 1_000.0) as u64;
            model.raft.sync_times = Some(LogSyncTimes { at, mean_us: us(mean_ms), max_us: us(max_ms) });
        }
        Polled::View(view) => return compare::reported(model, agent, at, *view),
        Polled::AgentChecks { node, checks } => catalog::agent_checks(model, &node, &checks),
        Polled::Keys { folder, names } => model.keys.set_names(&folder, names),
        Polled::KeyValue { key, pair } => model.keys.set_value(&key, pair),
        Polled::Session { id, entry } => {
            model.keys.set_holder(id, entry.map(|SessionEntry { name, node }| Holder { name, node }));
        }
        Polled::Unregistered(nodes) => model.members.set_unregistered(nodes.into_iter().map(|node| node.node)),
    }
    true
}

/// Applies what an agent that is not in use reports: its name, its log and its Raft state.
pub(super) fn other_agent_polled(model: &mut Model, id: AgentId, at: WallTime, polled: Polled) -> bool {
    match polled {
        Polled::Identity(identity) => {
            if let Some(agent) = model.agent_mut(id) {
                agent.identity = Some(identity);
            }
            true
        }
        Polled::Stats(stats) => server_stats::other(model, id, at, &stats),
        Polled::MonitorLine(text) => monitor_log::line(model, id, at, &text),
        Polled::View(view) => compare::reported(model, id, at, *view),
        Polled::FilteredByAcls { list, is_filtered } => {
            model.set_filtered(id, list, is_filtered);
            false
        }
        _ => false,
    }
}

/// Stores what an agent says about itself. An agent of another datacenter invalidates the displayed data.
pub(super) fn identity(model: &mut Model, agent: AgentId, identity: Identity) {
    let datacenter = Some(identity.datacenter.clone()).filter(|dc| !dc.is_empty());
    if datacenter.is_some() && model.datacenter.is_some() && model.datacenter != datacenter {
        model.members.clear();
        model.checks.clear();
        model.services.clear();
        model.instances.select_service("");
        model.raft = Default::default();
        model.last_seqs.clear();
    }
    model.datacenter = datacenter.or(model.datacenter.take());
    if let Some(agent) = model.agent_mut(agent) {
        agent.identity = Some(identity);
    }
}

fn leader(model: &mut Model, at: WallTime, address: Option<String>) {
    let Some(address) = address else {
        if model.raft.leader_info().is_some() {
            let reporter = model.agent_node().to_owned();
            log_entries::leader_lost(model, at, &reporter, "");
        }
        return model.raft.set_leaderless(at);
    };
    let is_first = model.raft.leader == Leader::Unknown;
    let outage = model.raft.no_writes_until(at);
    if model.raft.leader_info().is_some_and(|info| info.address.as_deref() == Some(&address)) {
        // As far as known, the leader did not change during the disconnection.
        model.raft.unobserved_since = None;
        return;
    }
    // The start is known only if the change of leader was observed.
    let since = (!is_first).then_some(at);
    let found = server_at(model, &address);
    let (id, node) = found.clone().unzip();
    // The name is hidden from the token.
    let node = node.filter(|node| !node.is_empty());
    if let Leader::Known(info) = &mut model.raft.leader
        && info.node.is_some()
        && info.node == node
    {
        // The log named the leader before its address was known.
        info.id = info.id.take().or(id);
        info.address = Some(address);
        return;
    }
    if let Some(id) = &id {
        model.raft.set_leader(id, since);
    }
    if model.raft.leader_id().is_none() || model.raft.leader_id() != id.as_deref() {
        model.raft.leader = Leader::Known(LeaderInfo { since, ..LeaderInfo::default() });
    }
    if let Leader::Known(info) = &mut model.raft.leader {
        info.address = Some(address);
        info.node = info.node.take().or(node.clone());
    }
    if since.is_some()
        && let Some(name) = model.raft.leader_name().map(str::to_owned)
    {
        model.raft.record_outage(at, outage);
        if let Some(node) = node {
            // This endpoint does not report the term.
            model.raft.timeline.record_leader(&node, 0, at, false);
        }
        let reporter = model.agent_node().to_owned();
        log_entries::raft(model, at, &reporter, Mark::Leader, t!("{name} leads now", name));
    }
}

/// ID and node name of the only server with this Raft address, from configuration or gossip.
fn server_at(model: &Model, address: &str) -> Option<(String, String)> {
    if let Some(peer) = model.raft.peer_at(address) {
        return Some((peer.id.clone(), peer.node.clone()));
    }
    let member = member_at(model, address)?;
    Some((member.id()?.to_owned(), member.state.name.clone()))
}

/// The only server member with this Raft address, or none if several share it (hashicorp/consul #9539).
fn member_at<'a>(model: &'a Model, address: &str) -> Option<&'a Member> {
    let (host, port) = address.rsplit_once(':')?;
    let mut found = model.members.lan().filter(|member| {
        member.is_server()
            && member.state.address == host
            && member.state.tags.get("port").is_some_and(|tag| tag == port)
    });
    found.next().filter(|_| found.next().is_none())
}

/// Uses the plain address list while the configuration is inaccessible.
fn peers(model: &mut Model, addresses: Vec<String>) {
    let is_hidden = model.poll_errors.contains_key(&Source::RaftConfiguration);
    if model.raft.peers_known && !is_hidden {
        return;
    }
    let peers = addresses
        .into_iter()
        .map(|address| {
            let member = member_at(model, &address);
            Peer {
                id: member.and_then(|m| m.id()).unwrap_or(&address).to_owned(),
                node: member.map(|m| m.state.name.clone()).unwrap_or_default(),
                address,
                voter: None,
            }
        })
        .collect();
    model.raft.configure(peers);
}

/// Applies a configuration and logs its changes. Peers known by address alone, after a refusal, are no configuration to
/// compare with.
fn configure(model: &mut Model, at: WallTime, peers: Vec<Peer>) {
    if model.raft.is_other_cluster(&peers) {
        log_entries::other_cluster(model, at, &peers);
    }
    if model.raft.peers_known && model.raft.peers.iter().all(|peer| peer.id != peer.address) {
        let before = std::mem::take(&mut model.raft.peers);
        let reporter = model.agent_node().to_owned();
        for peer in peers.iter().filter(|peer| !before.iter().any(|old| old.id == peer.id)) {
            let role = if peer.voter == Some(true) { "voter" } else { "learner" };
            let Peer { node, id, .. } = peer;
            let text = match before.iter().any(|old| old.node == *node) {
                true => t!("{node} has a new ID, {id}: a {role} of the Raft configuration", node, id, role),
                false => t!("{node} is a {role} of the Raft configuration", node, role),
            };
            log_entries::raft(model, at, &reporter, Mark::Good, text);
        }
        let gone = |old: &&Peer| !peers.iter().any(|new| new.id == old.id || new.node == old.node);
        for peer in before.iter().filter(gone) {
            let text = t!("{node} left the Raft configuration", node = peer.node);
            log_entries::raft(model, at, &reporter, Mark::Quiet, text);
        }
        model.raft.peers = before;
    }
    raft_configuration::configure(model, at, peers);
}

fn autopilot(model: &mut Model, at: WallTime, health: OperatorHealth) {
    // The event stream of Quorate agents has newer and more complete log positions.
    let is_pushed = model.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate);
    clear_health(model);
    for server in health.servers {
        let ServerHealth {
            id, serf_status, leader, last_contact, last_term, last_index, healthy, stable_since, ..
        } = server;
        let seen = model.raft.progress.get(&id).filter(|_| is_pushed).map_or(at, |known| known.seen);
        let progress = model.raft.progress_mut(&id, seen);
        if !is_pushed {
            progress.term = Some(last_term).filter(|term| *term > 0);
            progress.last_log = Some(last_index).filter(|index| *index > 0);
            // Consul: a negative time means that the server did not answer the leader.
            let silent_ms = progress.answered_at.map(|answered_at| at.micros_since(answered_at) / 1_000);
            let contact_ms = go_millis(&last_contact).or(silent_ms).filter(|_| !leader);
            let contact_us = i64::try_from(contact_ms.unwrap_or(0)).unwrap_or(0).saturating_mul(1_000);
            progress.contact_ms = contact_ms;
            progress.answered_at = (!leader).then(|| WallTime::from_micros(at.micros().saturating_sub(contact_us)));
            progress.serf_alive = Some(serf_status == "alive");
        }
        progress.healthy = Some(healthy);
        let since = stable_since.parse::<jiff::Timestamp>().ok().map(|t| t.as_microsecond());
        // Go's zero time means unknown.
        progress.stable_since = since.filter(|micros| *micros > 0).map(WallTime::from_micros);
    }
}

/// Clears health values of an earlier response.
fn clear_health(model: &mut Model) {
    for progress in model.raft.progress.values_mut() {
        (progress.healthy, progress.stable_since) = (None, None);
    }
}

/// Estimates the round-trip time from the active agent to each node.
fn coordinates(model: &mut Model, rows: &[CoordinateEntry]) {
    let origin = rows.iter().find(|row| row.node == model.agent_node()).map(|row| &row.coord);
    let rtt = |row: &CoordinateEntry| {
        let seconds = origin?.distance_to(&row.coord);
        Some((row.node.clone(), (seconds * 1e6).round() as u64))
    };
    let rtts_us = rows.iter().filter_map(rtt).collect();
    model.members.set_rtts(rtts_us);
    model.network.set_coordinates(rows.iter().map(|row| (row.node.clone(), row.coord)));
}

fn take_members(model: &mut Model, at: WallTime, pool: Pool, members: Vec<AgentMember>) {
    let was_known = model.members.known && (pool == Pool::Lan || model.members.count(pool) > 0);
    model.members.begin_snapshot(Some(pool));
    for row in members {
        let Some(mut status) = serf_status(row.status) else { continue };
        let known = model.members.find(pool, &row.name);
        if let Some(known) = known
            && known.state.status == MemberStatus::Suspect
            && status == MemberStatus::Alive
            && known.since.is_some_and(|since| at.micros_since(since) < SUSPICION_US)
        {
            status = MemberStatus::Suspect;
        }
        let state = MemberState {
            pool,
            name: row.name,
            address: row.addr,
            port: row.port,
            status,
            // Not available from this endpoint.
            incarnation: 0,
            protocol: row.protocol_cur,
            versions: [
                row.protocol_min,
                row.protocol_max,
                row.protocol_cur,
                row.delegate_min,
                row.delegate_max,
                row.delegate_cur,
            ],
            tags: row.tags,
        };
        let before = known.map(|known| known.state.status);
        if was_known && before != Some(status) {
            let name = state.name.clone();
            model.members.put(state, Some(at));
            member::status_polled(model, at, pool, &name, before);
        } else {
            model.members.put(state, was_known.then_some(at));
        }
    }
    let gone = model.members.end_snapshot();
    if was_known {
        for old in gone {
            member::unlisted(model, at, &old);
        }
    }
}

/// Records the failure of one endpoint.
pub(super) fn poll_failed(model: &mut Model, source: Source, denial: PollError) -> bool {
    if source == Source::RaftConfiguration && denial == PollError::Forbidden {
        // Votes may have changed since the configuration was last readable.
        model.raft.peers.iter_mut().for_each(|peer| peer.voter = None);
        model.raft.peers_known = true;
    }
    if source == Source::Autopilot {
        clear_health(model);
    }
    model.poll_errors.insert(source, denial) != Some(denial)
}
