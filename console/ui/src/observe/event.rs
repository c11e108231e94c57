//! Applies the event stream of Quorate agents to the cluster.

use shared_cluster::election::{Outcome, Vote};
use shared_cluster::mark::Mark;
use shared_cluster::raft::Peer;
use shared_cluster::timeline::Phase;
use shared_cluster::wording::{election_text, event_text};
use shared_events::{
    AgentEvent, Body, ElectionEvent, ElectionRecord, ElectionResult, Event, Pool, RaftEvent, RaftPeer, RaftState,
    ReplicationEvent,
};
use shared_i18n::t;
use shared_time::WallTime;

use super::log_entries::Missing;
use super::{catalog, leadership, log_entries, members, polled, raft_configuration, server_names, stream_entries};
use crate::cluster::Cluster;
use crate::cluster::event_log::{Kind, NewEntry};
use crate::messages::StreamFrame;
use crate::messages::connection::{AgentId, Identity};

/// Event origins remembered to detect duplicates. When the limit is reached, all are forgotten.
const ORIGINS_MAX: usize = 1_000;

/// Maximum number of events held back. Further ones are applied at once or dropped.
const HELD_MAX: usize = 2_000;

pub(crate) fn frame(cluster: &mut Cluster, at: WallTime, frame: StreamFrame) -> bool {
    match frame {
        StreamFrame::SnapshotBegin => {
            begin_snapshot(cluster, at);
            cluster.reset_reason = None;
        }
        StreamFrame::SnapshotEnd => {
            let was_loading = std::mem::take(&mut cluster.is_loading_snapshot);
            if was_loading {
                cluster.members.end_snapshot();
            }
            leadership::settle(cluster);
            cluster.is_loading_snapshot = was_loading;
            for event in std::mem::take(&mut cluster.deferred_events) {
                apply(cluster, at, event, false);
            }
            cluster.is_loading_snapshot = false;
            cluster.gaps.stream_read_at = Some(at);
            apply_other_agents_events(cluster, at);
            if let Some(reason) = cluster.reset_reason.take() {
                log_entries::console(
                    cluster,
                    at,
                    Mark::Warning,
                    t!("the agent sends a new snapshot: {reason}", reason),
                );
            }
        }
        StreamFrame::Reset { reason } => {
            begin_snapshot(cluster, at);
            // The reason is logged later, once the agent has identified itself, since it may have been restarted.
            cluster.reset_reason = Some(reason);
        }
        StreamFrame::Lagged { missed } => {
            cluster.event_log.missed = cluster.event_log.missed.saturating_add(missed);
            log_entries::console(
                cluster,
                at,
                Mark::Warning,
                t!("the agent dropped {missed} events because this console read too slowly", missed),
            );
        }
    }
    true
}

/// A stream that begins anew has no events of the time since the last one. The agent's buffer may have some.
fn begin_snapshot(cluster: &mut Cluster, at: WallTime) {
    if let Some(start) = cluster.gaps.stream_read_at.take() {
        log_entries::gap(cluster, start, at, Missing::Events);
    }
    cluster.is_loading_snapshot = true;
    cluster.deferred_events.clear();
    cluster.members.begin_snapshot(None);
}

/// Applies an event of the active agent. State is always applied; log entries are made once per event.
pub(crate) fn event(cluster: &mut Cluster, agent: AgentId, at: WallTime, event: Event) -> bool {
    if !cluster.is_loading_snapshot {
        cluster.gaps.stream_read_at = Some(at);
    }
    // The active agent relays Raft events of other servers.
    let relays = matches!(event.body, Body::Raft(_) | Body::Election(_) | Body::Replication(_));
    if relays && event.origin.boot != event.id.boot {
        return other_agent_event(cluster, agent, at, event);
    }
    note_leader_report(cluster, agent, at, &event);
    let is_duplicate = !cluster.is_loading_snapshot && is_duplicate(cluster, &event);
    let waits = matches!(event.body, Body::Election(_) | Body::Replication(_));
    if let Body::Agent(body) = event.body {
        agent_event(cluster, agent, at, event.time, &event.node, body);
    } else if cluster.is_loading_snapshot && waits && cluster.deferred_events.len() < HELD_MAX {
        // Defer these events to the end of the snapshot, because the Raft state that identifies the cluster may arrive
        // after them.
        cluster.deferred_events.push(event);
    } else {
        apply(cluster, at, event, is_duplicate);
    }
    true
}

/// Applies an event of another agent: only its report, elections and the state of its own log.
pub(crate) fn other_agent_event(cluster: &mut Cluster, agent: AgentId, at: WallTime, event: Event) -> bool {
    let is_report = note_leader_report(cluster, agent, at, &event);
    apply_or_hold(cluster, at, event) || is_report
}

/// Updates an agent's report about its leader from an event of its stream. Returns whether the event had such a report.
///
/// Only a server's own Raft state counts: a state that it relays may be old, since a relay can fail without
/// notice. A client has no state of its own, so it reports the state of the server that it heard from last.
fn note_leader_report(cluster: &mut Cluster, agent: AgentId, at: WallTime, event: &Event) -> bool {
    let Some(from) = cluster.agent_mut(agent) else { return false };
    let is_own =
        event.origin.boot == event.id.boot && from.identity.as_ref().is_none_or(|it| it.node == event.origin.node);
    let is_client = from.identity.as_ref().is_some_and(|identity| !identity.server);
    let state = match &event.body {
        Body::Raft(RaftEvent::State(state)) if is_client => {
            from.leader_view.get_or_insert_default().keep_relayed(&event.origin.node, state.clone());
            state.clone()
        }
        Body::Raft(RaftEvent::State(state)) if is_own => state.clone(),
        Body::Replication(_) if is_client => {
            let Some(state) = from.leader_view.as_ref().and_then(|it| it.confirmed_by(&event.origin.node)) else {
                return false;
            };
            state.clone()
        }
        _ => return false,
    };
    if is_client && from.leader_view.as_mut().is_some_and(|leader_view| !leader_view.relay(event.time)) {
        return false;
    }
    leadership::pushed(cluster, agent, at, &event.id, &state);
    true
}

/// Holds an event of another agent back until the displayed cluster is known.
fn apply_or_hold(cluster: &mut Cluster, at: WallTime, event: Event) -> bool {
    // Do not wait for the Raft configuration if the active agent is a client. A client has none of its own, so it must
    // come from the events of a server.
    let is_client = cluster.identity().is_some_and(|identity| !identity.server);
    if cluster.is_loading_snapshot || !(cluster.raft.peers_known || is_client) {
        if cluster.other_agents_events.len() < HELD_MAX {
            cluster.other_agents_events.push(event);
        }
        return false;
    }
    let is_peer = cluster.raft.peers.iter().any(|peer| peer.node == event.origin.node);
    if !is_peer && cluster.members.find(Pool::Lan, &event.origin.node).is_none() {
        return false;
    }
    match &event.body {
        Body::Raft(_) if is_client => {}
        Body::Raft(RaftEvent::State(state)) => {
            cluster.raft.observe_term(state.term);
            cluster.raft.record_server(event.time, &event.node, state);
            return true;
        }
        Body::Replication(ReplicationEvent::Progress(progress)) if cluster.raft.peer(&progress.server_id).is_some() => {
        }
        Body::Election(_) | Body::Raft(RaftEvent::LeaderElected { .. }) => {}
        _ => return false,
    }
    let is_past = matches!(event.body, Body::Election(ElectionEvent::Past(_)));
    let is_duplicate = !is_past && is_duplicate(cluster, &event);
    apply(cluster, at, event, is_duplicate);
    true
}

/// Applies the events that were held back.
pub(crate) fn apply_other_agents_events(cluster: &mut Cluster, at: WallTime) {
    if !cluster.is_loading_snapshot {
        for event in std::mem::take(&mut cluster.other_agents_events) {
            apply_or_hold(cluster, at, event);
        }
    }
}

fn apply(cluster: &mut Cluster, at: WallTime, event: Event, is_duplicate: bool) {
    if !is_duplicate
        && !cluster.is_loading_snapshot
        && is_logged_as_it_is(&event.body)
        && let Some(entry) = stream_entries::of(cluster, &event)
    {
        cluster.event_log.push(entry);
    }
    let Event { time, node, body, .. } = event;
    match body {
        Body::Agent(_) | Body::Service(_) | Body::User(_) | Body::Log(_) => {}
        Body::Member(body) => members::event(cluster, time, &body),
        Body::Raft(body) => raft(cluster, time, &node, body, is_duplicate),
        Body::Election(_) if is_duplicate => {}
        Body::Election(body) => {
            let node = server_names::resolve(cluster, node);
            election(cluster, time, &node, server_names::resolve_in_event(cluster, body));
        }
        Body::Replication(ReplicationEvent::Progress(progress)) => {
            cluster.raft.record_progress(at, &progress);
        }
        // Take only the definition from the event, because the catalog reports the status of checks for the whole
        // cluster.
        Body::Check(body) => catalog::check_event(cluster, &node, &body),
        Body::Session(_) | Body::Lock(_) if is_duplicate => {}
        Body::Session(_) | Body::Lock(_) => cluster.private.keys.locks.record(time, &node, &body),
    }
}

/// Whether the entry of an event needs nothing but the event. Those of leaders and elections depend on what was logged
/// before, and the catalog reports the health of all nodes.
fn is_logged_as_it_is(body: &Body) -> bool {
    !matches!(body, Body::Election(_) | Body::Check(_) | Body::Raft(RaftEvent::LeaderLost { .. }))
}

/// Whether this event was applied before, from this or another agent.
fn is_duplicate(cluster: &mut Cluster, event: &Event) -> bool {
    let origin = &event.origin;
    let key = (origin.node.clone(), origin.boot.clone(), event.body.kind());
    if cluster.last_seqs.len() >= ORIGINS_MAX && !cluster.last_seqs.contains_key(&key) {
        cluster.last_seqs.clear();
    }
    let highest = cluster.last_seqs.entry(key).or_insert(0);
    let is_duplicate = origin.seq <= *highest;
    *highest = origin.seq.max(*highest);
    is_duplicate
}

fn agent_event(cluster: &mut Cluster, agent: AgentId, at: WallTime, time: WallTime, node: &str, event: AgentEvent) {
    if let AgentEvent::Running { node_id, datacenter, server, version, api, address, started } = event {
        let before = cluster.agent().and_then(|agent| agent.started).filter(|before| *before != started);
        if before.is_some() && cluster.agent_node() == node {
            cluster.reset_reason = None;
            cluster.raft.agent_restarted();
            log_entries::console(cluster, at, Mark::Warning, t!("{node}'s agent was restarted", node));
        }
        let identity = Identity {
            node: node.to_owned(),
            node_id,
            datacenter,
            server,
            version: api,
            address,
            has_quorate_gateway: false,
        };
        if let Some(agent) = cluster.agent_mut(agent) {
            agent.version = Some(version);
            agent.started = Some(started);
        }
        return polled::identity(cluster, agent, identity);
    }
    if let Some(agent) = cluster.agent_mut(agent) {
        match &event {
            AgentEvent::Protection(protection) => agent.protection = Some(*protection),
            AgentEvent::Certificates { certificates } => agent.certificates.clone_from(certificates),
            _ => {}
        }
    }
    let Some((mark, text)) = event_text::agent(&event) else { return };
    let level = shared_events::Level::Info;
    cluster.event_log.push(NewEntry { at: time, node: node.into(), kind: Kind::Agent, level, mark, text });
}

/// Whether the Raft log positions and configuration that this server reports are the ones to display. They are if the
/// server is the active agent, or if the active agent is a client.
fn is_authoritative(cluster: &Cluster, node: &str) -> bool {
    cluster.identity().is_none_or(|identity| identity.node == node || !identity.server)
}

fn raft(cluster: &mut Cluster, time: WallTime, node: &str, event: RaftEvent, is_duplicate: bool) {
    match event {
        RaftEvent::State(state) => raft_state(cluster, time, node, state),
        RaftEvent::LeaderLost { term, leader_id, cause } => {
            let is_successor_logged = cluster.raft.last_logged_leader_term > Some(term);
            if is_authoritative(cluster, node) && !is_successor_logged && !is_duplicate {
                let leader = server_names::resolve(cluster, leader_id);
                log_entries::push_raft(cluster, log_entries::leader_lost(time, node, &leader, &cause));
            }
        }
        RaftEvent::LeaderElected { term, leader, .. } => {
            // A server that has no configuration yet knows only the leader's ID.
            let leader = server_names::resolve(cluster, leader);
            log_entries::new_leader(cluster, time, node, &leader, term);
            if cluster.raft.elections.find(term, &leader).is_some() {
                let election = cluster.raft.elections.entry(term, &leader, time);
                // A new leader implies a won election, even without events from the candidate.
                if election.outcome == Outcome::Open {
                    election.outcome = Outcome::Won;
                }
            }
        }
        _ if is_duplicate => {}
        RaftEvent::LeaderConfirmed { term } => {
            log_entries::election_step(cluster, time, node, Mark::Good, event_text::confirmed(term));
        }
        RaftEvent::MembershipChanged { peers } => {
            if is_authoritative(cluster, node) && !cluster.raft.is_configured_remotely {
                raft_configuration::configure(cluster, time, convert(peers));
            }
        }
        RaftEvent::Gap { .. } | RaftEvent::SnapshotTaken { .. } | RaftEvent::SnapshotRestored { .. } => {}
    }
}

fn convert(peers: Vec<RaftPeer>) -> Vec<Peer> {
    peers.into_iter().map(Peer::from).collect()
}

fn raft_state(cluster: &mut Cluster, time: WallTime, node: &str, state: RaftState) {
    let peers = convert(state.peers.clone());
    // A live event may be older than the known state. In a snapshot, a lower term means that data was lost.
    let has_lost_data = cluster.is_loading_snapshot && cluster.raft.has_term_regressed(node, state.term);
    if is_authoritative(cluster, node) && (has_lost_data || cluster.raft.is_other_cluster(&peers)) {
        log_entries::other_cluster(cluster, time, &peers);
    }
    cluster.raft.record_server(time, node, &state);
    if !is_authoritative(cluster, node) {
        return;
    }
    cluster.raft.observe_term(state.term);
    let local = &mut cluster.raft.local;
    (local.node, local.term) = (node.to_owned(), Some(state.term));
    local.role = Some(state.role);
    local.last_log = Some(state.last_log);
    local.commit = Some(state.commit);
    local.applied = Some(state.applied);
    local.snapshot = Some(state.snapshot);
    // Keep the known configuration if another server reports an empty one, as it does while it waits for its peers to
    // form a cluster.
    let is_behind = peers.is_empty() && !cluster.raft.peers.is_empty() && cluster.agent_node() != node;
    if !cluster.raft.is_configured_remotely && !is_behind {
        raft_configuration::configure(cluster, time, peers);
    }
}

fn election(cluster: &mut Cluster, time: WallTime, node: &str, event: ElectionEvent) {
    match event {
        ElectionEvent::Past(record) => {
            let news = cluster.raft.elections.find(record.term, &record.candidate).is_none();
            let tell = if news { log_entries::LogMode::Past } else { log_entries::LogMode::Skip };
            log_entries::election_ended(cluster, record.at, &record.candidate, &record, tell);
            if record.result == ElectionResult::Won {
                log_entries::first_commit(cluster, time, &record);
            }
        }
        ElectionEvent::FirstCommit(record) => first_commit(cluster, time, node, &record),
        ElectionEvent::Ended(record) => {
            log_entries::election_ended(cluster, time, node, &record, log_entries::LogMode::Now)
        }
        ElectionEvent::HeartbeatLost { term, last_leader, cause } => {
            let text = election_text::heartbeat_lost(term, &last_leader, &cause);
            log_entries::election_step(cluster, time, node, Mark::Warning, text);
        }
        ElectionEvent::Started { term, candidate, cause, need, voters, pre_vote } => {
            let text = election_text::candidacy(&candidate, term, (need, voters), pre_vote, &cause);
            let election = cluster.raft.elections.start(time, (term, &candidate), &cause, need, pre_vote);
            election.step(time, node, text.clone());
            if !pre_vote {
                cluster.raft.observe_term(term);
                cluster.raft.timeline.record(&candidate, time, Phase::Candidate);
            }
            log_entries::election_step(cluster, time, node, Mark::Candidate, text);
        }
        ElectionEvent::VoteAsked { .. } | ElectionEvent::VoteGranted { .. } | ElectionEvent::VoteRefused { .. } => {
            if let Some(vote) = Vote::of(&event) {
                log_entries::vote(cluster, time, node, &vote);
            }
        }
        ElectionEvent::SteppedDown { term, leader, cause } => {
            log_entries::raft(cluster, time, node, Mark::Failed, election_text::stepped_down(term, &leader, &cause));
        }
    }
}

fn first_commit(cluster: &mut Cluster, time: WallTime, node: &str, record: &ElectionRecord) {
    log_entries::first_commit(cluster, time, record);
    let text = election_text::first_commit(record);
    cluster.raft.elections.entry(record.term, &record.candidate, time).step(time, node, text.clone());
    log_entries::election_step(cluster, time, node, Mark::Leader, text);
    log_entries::election_outage(cluster, time, node, record);
}
