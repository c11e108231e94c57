//! Applies responses of Consul's HTTP API to the cluster.

use std::sync::Arc;

use shared_api::agent::AgentMember;
use shared_api::coordinate::CoordinateEntry;
use shared_api::operator::{OperatorHealth, RaftConfiguration, RaftServer, ServerHealth};
use shared_cluster::mark::Mark;
use shared_cluster::raft::{LeaderInfo, Peer, ServerProgress};
use shared_events::{MemberState, MemberStatus, Pool};
use shared_i18n::t;
use shared_time::WallTime;

use super::log_entries::Missing;
use super::members::MemberPoll;
use super::server_names::{leader_at, member_at};
use super::server_stats::{self, go_millis};
use super::{
    catalog, compare, health_changes, leadership, log_entries, members, monitor_log, past_events, raft_configuration,
};
use crate::cluster::event_log::Entry;
use crate::cluster::gaps::{Feed, Gaps};
use crate::cluster::keys::Holder;
use crate::cluster::member::serf_status;
use crate::cluster::metrics::INTERVAL_S;
use crate::cluster::raft::raft_metrics::{AutopilotLimits, LogSyncTimes};
use crate::cluster::{Cluster, locks};
use crate::messages::KindId;
use crate::messages::changes::Report;
use crate::messages::connection::{AgentId, AgentKind, Identity};
use crate::messages::polled::{CheckRow, Polled, Sample, SessionEntry};
use crate::messages::{PollError, Source};

/// Time for which a suspicion from the log is kept although the members endpoint, which has no such status, reports
/// the member as alive.
const SUSPICION_US: u64 = 6_000_000;

/// Autopilot asks the servers every two seconds. Figures that stay the same for longer than this are old ones.
const AUTOPILOT_REPEATS_US: u64 = 3_500_000;

pub(crate) fn polled(cluster: &mut Cluster, agent: AgentId, at: WallTime, polled: Polled) -> bool {
    let had_failed = Source::of(&polled).is_some_and(|source| cluster.poll_errors.remove(&source).is_some());
    match polled {
        Polled::Identity(it) => identity(cluster, agent, it),
        Polled::Leader(address) => leader(cluster, agent, at, address, had_failed),
        Polled::Peers(_) | Polled::RaftConfiguration(_) if cluster.raft.is_configured_remotely => {}
        Polled::Peers(addresses) => peers(cluster, addresses),
        Polled::RaftConfiguration(configuration) => raft_configuration(cluster, agent, at, configuration),
        Polled::Autopilot(health) => autopilot(cluster, at, health),
        Polled::Members(members) => take_members(cluster, at, Pool::Lan, members),
        Polled::WanMembers(members) => take_members(cluster, at, Pool::Wan, members),
        Polled::Coordinates(rows) => coordinates(cluster, &rows),
        Polled::Checks(checks) => return self::polled(cluster, agent, at, Polled::check_rows(checks)),
        Polled::ChecksOfNodes { nodes, rows } => {
            let diff = catalog::check_diff(cluster, &nodes, rows);
            return self::polled(cluster, agent, at, diff);
        }
        Polled::CheckRows(rows) => catalog::checks(cluster, at, rows),
        Polled::CheckDiff { changed, removed, .. } => catalog::apply_check_diff(cluster, at, changed, &removed),
        Polled::CheckChanges { changed, removed } => {
            catalog::apply_check_diff(
                cluster,
                at,
                changed.into_iter().map(|row| CheckRow::from(row).0).collect(),
                &removed,
            );
        }
        Polled::CheckAges(ages) => catalog::check_ages(cluster, &ages),
        Polled::Conditions(conditions) => cluster.last_conditions = Some((agent, conditions.into())),
        Polled::Services(services) => {
            if let Some(agent) = cluster.agent_mut(agent) {
                agent.filtered.retain(|list| !list.is_of_removed_service(&services));
            }
            catalog::services(cluster, services);
        }
        Polled::Instances { service, entries } => {
            catalog::instances(cluster, &service, catalog::instance_rows(entries))
        }
        Polled::InstanceRows { service, rows } => catalog::instances(cluster, &service, rows),
        Polled::AllInstances(all) => {
            return self::polled(cluster, agent, at, Polled::InstanceDiff(cluster.services.diff(all)));
        }
        Polled::InstanceDiff(changed) => {
            changed.into_iter().for_each(|(service, rows)| cluster.services.set_registrations(&service, rows));
        }
        Polled::Stats(stats) => server_stats::active(cluster, agent, at, &stats),
        Polled::MonitorLine(text) => return monitor_log::line(cluster, agent, at, &text),
        Polled::AutopilotConfiguration(it) => {
            let removes_dead = it.cleanup_dead_servers;
            let limits = |contact_ms| AutopilotLimits { contact_ms, trailing: it.max_trailing_logs, removes_dead };
            cluster.raft.autopilot_limits = go_millis(&it.last_contact_threshold).map(limits);
        }
        Polled::ElectionTimeout(ms) => cluster.raft.election_timeout_ms = Some(ms),
        Polled::RetryJoin(entries) => {
            if let Some(agent) = cluster.agent_mut(agent) {
                agent.retry_join = entries;
            }
        }
        Polled::FilteredByAcls { list, is_filtered } => cluster.set_filtered(agent, list, is_filtered),
        Polled::HealthChanges(list) => health_changes::received(cluster, at, list.as_ref()),
        Polled::PastEvents(events) => past_events::received(cluster, events),
        Polled::LogSyncTimes { mean_ms, max_ms } => {
            cluster.raft.sync_times = Some(LogSyncTimes::new(at, mean_ms, max_ms))
        }
        Polled::Metrics(sample) => {
            let times = sample.sync_ms.zip(sample.sync_max_ms).map(|(mean, max)| LogSyncTimes::new(at, mean, max));
            cluster.raft.sync_times = times.or(cluster.raft.sync_times);
            metrics(cluster, agent, at, sample);
        }
        Polled::Changes(report) => changes(cluster, at, report),
        Polled::List(response) => {
            // A filter of services can select among all instances.
            if response.kind == KindId::AllInstances {
                cluster.services.table.invalidate();
            }
            // Members have their metadata from the catalog.
            if response.kind == KindId::CatalogNodes {
                cluster.members.table.invalidate();
            }
            let has_locks = response.kind == KindId::Locks;
            cluster.resources.set(response);
            if has_locks {
                locks::list_free(cluster);
            }
        }
        Polled::View(view) => compare::reported(cluster, agent, at, *view),
        Polled::AgentChecks { node, checks } => catalog::agent_checks(cluster, &node, &checks),
        Polled::Keys { folder, names } => cluster.private.keys.set_names(&folder, names),
        Polled::KeyValue { key, pair } => cluster.private.keys.set_value(&key, pair),
        Polled::Session { id, entry } => {
            cluster.private.keys.set_holder(id, entry.map(|SessionEntry { name, node }| Holder { name, node }));
        }
        Polled::Unregistered(nodes) => cluster.members.set_unregistered(nodes.into_iter().map(|node| node.node)),
    }
    true
}

fn changes(cluster: &mut Cluster, at: WallTime, report: Report) {
    if let Some(start) = cluster.private.changes.find_gap(&report, at) {
        log_entries::gap(cluster, start, at, Missing::Changes);
    }
    let known_locks = Arc::clone(&cluster.private.changes.locks);
    cluster.event_log.add_changes(cluster.private.changes.apply(report, at));
    if known_locks != cluster.private.changes.locks {
        locks::list_free(cluster);
    }
}

fn raft_configuration(cluster: &mut Cluster, agent: AgentId, at: WallTime, configuration: RaftConfiguration) {
    let leader_id = configuration.servers.iter().find(|server| server.leader).map(|server| server.id.clone());
    let peer = |server: RaftServer| Peer {
        id: server.id,
        node: server.node,
        address: server.address,
        voter: Some(server.voter),
    };
    configure(cluster, at, configuration.servers.into_iter().map(peer).collect());
    // The configuration names the leader by ID, while `/v1/status/leader` gives only an address.
    let peer = leader_id.and_then(|id| cluster.raft.peer(&id)).cloned();
    let leader_view = cluster.agent_mut(agent).and_then(|agent| agent.leader_view.as_mut());
    if let Some((peer, leader)) = peer.zip(leader_view.and_then(|leader_view| leader_view.report.leader.as_mut()))
        && leader.address.as_ref() == Some(&peer.address)
    {
        leader.id = Some(peer.id);
    }
}

/// Applies what an agent that is not in use reports: its name, its log and its Raft state.
pub(crate) fn other_agent_polled(cluster: &mut Cluster, id: AgentId, at: WallTime, polled: Polled) -> bool {
    match polled {
        Polled::Identity(identity) => {
            if let Some(agent) = cluster.agent_mut(id) {
                agent.identity = Some(identity);
            }
            true
        }
        Polled::Metrics(sample) => metrics(cluster, id, at, sample),
        Polled::Stats(stats) => server_stats::other(cluster, id, at, &stats),
        Polled::MonitorLine(text) => monitor_log::line(cluster, id, at, &text),
        Polled::View(view) => {
            compare::reported(cluster, id, at, *view);
            true
        }
        Polled::FilteredByAcls { list, is_filtered } => {
            cluster.set_filtered(id, list, is_filtered);
            false
        }
        _ => false,
    }
}

fn metrics(cluster: &mut Cluster, agent: AgentId, at: WallTime, mut sample: Sample) -> bool {
    let node = cluster.node_of(agent).to_owned();
    let raft = &cluster.raft;
    let has_led = sample.writes_per_s > 0.0 || raft.leader_name() == Some(&node);
    // A follower counts no writes, so its commit rate stands in: each write is one entry of the log, which the
    // followers commit too.
    sample.cluster_writes_per_s = if has_led { Some(sample.writes_per_s) } else { raft.commit_rate(INTERVAL_S) };
    if agent == cluster.active || cluster.knows_node(&node) {
        cluster.metrics.add(node, at, sample);
    }
    true
}

/// Stores what an agent says about itself. An agent of another datacenter invalidates the displayed data.
pub(super) fn identity(cluster: &mut Cluster, agent: AgentId, identity: Identity) {
    let datacenter = Some(identity.datacenter.clone()).filter(|dc| !dc.is_empty());
    if datacenter.is_some() && cluster.datacenter.is_some() && cluster.datacenter != datacenter {
        cluster.members.clear();
        cluster.checks.clear();
        cluster.last_conditions = None;
        cluster.services.clear();
        cluster.instances.select_service("");
        (cluster.metrics, cluster.resources) = Default::default();
        cluster.raft = Default::default();
        cluster.private.changes = Default::default();
        cluster.has_past_health = false;
        cluster.gaps = Gaps::default();
        cluster.private.keys.forget_undo();
        cluster.last_seqs.clear();
        cluster.discovery = Default::default();
    }
    cluster.datacenter = datacenter.or(cluster.datacenter.take());
    if let Some(agent) = cluster.agent_mut(agent) {
        agent.identity = Some(identity);
    }
}

fn leader(cluster: &mut Cluster, agent: AgentId, at: WallTime, address: Option<String>, had_failed: bool) {
    let known =
        cluster.agents.get(usize::from(agent.0)).and_then(|agent| agent.leader_view.as_ref()?.report.leader.clone());
    let leader = address.map(|address| leader_at(cluster, address));
    let gap_start = cluster.gaps.end(Feed::Leader);
    if !leadership::named(cluster, agent, at, leader.clone()) {
        return;
    }
    let reporter = cluster.agent_node().to_owned();
    let name = |leader: LeaderInfo| cluster.raft.completed(leader).name().map(str::to_owned);
    let entry = match (leader.and_then(name), known.and_then(name)) {
        // Log nothing if the same leader is named after a failed request. That was no loss of the leader, and followers
        // name a dead one for a while.
        (Some(name), _) if had_failed && cluster.raft.elections.last_leader.as_ref() == Some(&name) => return,
        (Some(name), _) => log_entries::leads_now(at, &reporter, &name),
        (None, Some(name)) => log_entries::leader_lost(at, &reporter, &name, ""),
        (None, None) => return,
    };
    log_entries::push_raft(cluster, entry.polled(gap_start));
}

/// Sets the Raft peers from the plain address list of `/v1/status/peers`, while the Raft configuration cannot be read.
fn peers(cluster: &mut Cluster, addresses: Vec<String>) {
    let is_hidden = cluster.poll_errors.contains_key(&Source::RaftConfiguration);
    if cluster.raft.peers_known && !is_hidden {
        return;
    }
    let peers = addresses
        .into_iter()
        .map(|address| {
            let member = member_at(cluster, &address);
            Peer {
                id: member.and_then(|m| m.id()).unwrap_or(&address).to_owned(),
                node: member.map(|m| m.state.name.clone()).unwrap_or_default(),
                address,
                voter: None,
            }
        })
        .collect();
    cluster.raft.configure(peers);
}

/// Applies a Raft configuration and logs how it differs from the previous one. Nothing is logged if previous peers were
/// known only by their addresses, as happens while the configuration may not be read.
fn configure(cluster: &mut Cluster, at: WallTime, peers: Vec<Peer>) {
    if cluster.raft.is_other_cluster(&peers) {
        log_entries::other_cluster(cluster, at, &peers);
    }
    let gap_start = cluster.gaps.end(Feed::RaftConfiguration);
    if cluster.raft.peers_known && cluster.raft.peers.iter().all(|peer| peer.id != peer.address) {
        let before = std::mem::take(&mut cluster.raft.peers);
        let reporter = cluster.agent_node().to_owned();
        let entry = |mark, text| Entry::from(log_entries::raft_entry(at, &reporter, mark, text)).polled(gap_start);
        for peer in peers.iter().filter(|peer| !before.iter().any(|old| old.id == peer.id)) {
            let role = if peer.voter == Some(true) { "voter" } else { "learner" };
            let Peer { node, id, .. } = peer;
            let text = if before.iter().any(|old| old.node == *node) {
                t!("{node} has a new ID, {id}: a {role} of the Raft configuration", node, id, role)
            } else {
                t!("{node} is a {role} of the Raft configuration", node, role)
            };
            cluster.event_log.push(entry(Mark::Good, text));
        }
        let gone = |old: &&Peer| !peers.iter().any(|new| new.id == old.id || new.node == old.node);
        for peer in before.iter().filter(gone) {
            let text = t!("{node} left the Raft configuration", node = peer.node);
            cluster.event_log.push(entry(Mark::Quiet, text));
        }
        cluster.raft.peers = before;
    }
    raft_configuration::configure(cluster, at, peers);
}

fn autopilot(cluster: &mut Cluster, at: WallTime, health: OperatorHealth) {
    // The event stream of Quorate agents has newer and more complete log positions.
    let is_pushed = cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate);
    clear_health(cluster);
    // Consul: from 1.9 on, autopilot repeats the last figures of a server that it cannot ask.
    let repeats = health.servers.iter().any(|server| server.leader && !server.version.starts_with("1.8."));
    for server in health.servers {
        let ServerHealth {
            id, serf_status, leader, last_contact, last_term, last_index, healthy, stable_since, ..
        } = server;
        let seen = match cluster.raft.progress.get(&id) {
            Some(known) if is_pushed => known.seen,
            _ => at,
        };
        let progress = cluster.raft.progress_mut(&id, seen);
        if !is_pushed {
            progress.term = Some(last_term).filter(|term| *term > 0);
            progress.last_log = Some(last_index).filter(|index| *index > 0);
            if leader {
                (progress.contact_ms, progress.answered_at, progress.polled_contact) = (None, None, None)
            } else {
                autopilot_contact(progress, at, last_contact, repeats)
            }
            progress.serf_alive = Some(serf_status == "alive");
        }
        progress.healthy = Some(healthy);
        let since = stable_since.parse::<jiff::Timestamp>().ok().map(|t| t.as_microsecond());
        // Go's zero time means that the time is unknown.
        progress.stable_since = since.filter(|micros| *micros > 0).map(WallTime::from_micros);
    }
}

/// Applies autopilot's last contact with a follower. Two real measurements never have the same nanoseconds.
fn autopilot_contact(progress: &mut ServerProgress, at: WallTime, text: String, repeats: bool) {
    let measured = go_millis(&text);
    let first_polled = progress.polled_contact.as_ref().filter(|(known, _)| *known == text).map(|(_, at)| *at);
    let silent_ms = progress.answered_at.map(|answered_at| at.micros_since(answered_at) / 1_000);
    let is_repeated = first_polled.is_some_and(|first| at.micros_since(first) > AUTOPILOT_REPEATS_US);
    if first_polled.is_none() || !repeats {
        progress.may_be_repeated = repeats && progress.polled_contact.is_none();
        progress.polled_contact = Some((text, at));
    } else if is_repeated {
        (progress.contact_ms, progress.may_be_repeated) = (silent_ms, true);
        return;
    } else {
        return;
    }
    // Consul: up to 1.8, a negative time means that the server did not answer the leader.
    progress.contact_ms = measured.or(silent_ms);
    let contact_us = i64::try_from(progress.contact_ms.unwrap_or(0)).unwrap_or(0).saturating_mul(1_000);
    progress.answered_at = Some(WallTime::from_micros(at.micros().saturating_sub(contact_us)));
}

/// Clears health values of an earlier response.
fn clear_health(cluster: &mut Cluster) {
    for progress in cluster.raft.progress.values_mut() {
        (progress.healthy, progress.stable_since) = (None, None);
    }
}

/// Estimates the round-trip time from the active agent to each node.
fn coordinates(cluster: &mut Cluster, rows: &[CoordinateEntry]) {
    let origin = rows.iter().find(|row| row.node == cluster.agent_node()).map(|row| &row.coord);
    let rtt = |row: &CoordinateEntry| {
        let seconds = origin?.distance_to(&row.coord);
        Some((row.node.clone(), (seconds * 1e6).round() as u64))
    };
    let rtts_us = rows.iter().filter_map(rtt).collect();
    cluster.members.set_rtts(rtts_us);
    cluster.network.set_coordinates(rows.iter().map(|row| (row.node.clone(), row.coord)));
}

fn take_members(cluster: &mut Cluster, at: WallTime, pool: Pool, members: Vec<AgentMember>) {
    let was_known = cluster.members.known && (pool == Pool::Lan || cluster.members.count(pool) > 0);
    let poll = MemberPoll { at, pool, gap_start: cluster.gaps.end(Feed::Members(pool)) };
    cluster.members.begin_snapshot(Some(pool));
    for row in members {
        let Some(mut status) = serf_status(row.status) else { continue };
        let known = cluster.members.find(pool, &row.name);
        if let Some(known) = known {
            let is_still_suspect = known.state.status == MemberStatus::Suspect
                && status == MemberStatus::Alive
                && known.since.is_some_and(|since| at.micros_since(since) < SUSPICION_US);
            if is_still_suspect || (known.is_ahead_of_poll && poll.gap_start.is_none()) {
                status = known.state.status;
            }
        }
        let state = MemberState {
            pool,
            name: row.name,
            address: row.addr,
            port: row.port,
            status,
            // `/v1/agent/members` does not report incarnations.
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
        let name = state.name.clone();
        if was_known && poll.gap_start.is_none() {
            cluster.members.put(state, Some(at));
        } else {
            cluster.members.put_found(state, at);
        }
        if was_known && before != Some(status) {
            members::status_polled(cluster, poll, &name, before);
        }
    }
    let gone = cluster.members.end_snapshot();
    if was_known {
        for old in gone {
            members::unlisted(cluster, poll, &old);
        }
    }
}

/// Records the failure of one endpoint.
pub(crate) fn poll_failed(cluster: &mut Cluster, at: WallTime, source: Source, denial: PollError) -> bool {
    if source == Source::Leader {
        // A client agent fails the request for the leader when it reaches no server, so the failure counts as a report
        // that it has no leader.
        leadership::named(cluster, cluster.active, at, None);
    }
    if source == Source::RaftConfiguration && denial == PollError::Forbidden && !cluster.raft.is_configured_remotely {
        // Votes may have changed since the configuration was last readable.
        cluster.raft.peers.iter_mut().for_each(|peer| peer.voter = None);
        cluster.raft.peers_known = true;
    }
    if source == Source::Checks && cluster.checks.known {
        cluster.checks.gaps.begin(at);
    }
    if source == Source::Autopilot {
        clear_health(cluster);
    }
    cluster.poll_errors.insert(source, denial) != Some(denial)
}
