//! Adds the events from before the console connected to the event log. They change no state.

use shared_cluster::mark::Mark;
use shared_cluster::wording::event_text;
use shared_events::{Body, CheckEvent, CheckStatus, ElectionEvent, Event, Level, LogEvent, MemberEvent, RaftEvent};

use super::log_entries::{self, StatusChange};
use crate::cluster::event_log::{EventLog, Kind, NewEntry};
use crate::cluster::{Cluster, PastEvents};

/// Stores the past events of the first response only. Those of later connections would repeat, in other words, what the
/// log has received since.
pub(crate) fn received(cluster: &mut Cluster, events: Option<Vec<Event>>) {
    if cluster.past_events != PastEvents::Awaited {
        return;
    }
    let Some(events) = events else {
        cluster.past_events = PastEvents::Unavailable;
        return;
    };
    // A server also relays the Raft events of the other servers. These repeat its own events, except for the leader's
    // restore of a snapshot.
    let is_relayed = |event: &Event| event.origin.boot != event.id.boot;
    let is_raft = |event: &Event| matches!(event.body, Body::Raft(_));
    let has_own = events.iter().any(|event| is_raft(event) && !is_relayed(event));
    let is_restore = |event: &Event| matches!(event.body, Body::Raft(RaftEvent::SnapshotRestored { .. }));
    let is_repeated = |event: &Event| has_own && is_raft(event) && is_relayed(event) && !is_restore(event);
    let mut log = EventLog::default();
    let events = events.into_iter().filter(|event| !is_repeated(event));
    for event in events {
        if let Body::Member(joined @ MemberEvent::Joined(_)) = &event.body {
            cluster.members.earlier_joins.insert(joined.state().name.clone(), event.time);
        }
        let push = match &event.body {
            Body::Member(member) if log_entries::is_routine(cluster, member) => EventLog::push_folded,
            Body::User(user) if log_entries::is_internal(user) => EventLog::push_folded,
            Body::Log(_) => EventLog::push_detail,
            _ => EventLog::push,
        };
        if let Some(entry) = entry(event) {
            push(&mut log, entry);
        }
    }
    cluster.past_events = PastEvents::Pending(Box::new(log));
    add_to_log(cluster);
}

/// Adds the received past events to the log. It waits for the stream's snapshot, whose past elections would otherwise
/// be logged a second time. Returns whether they were added now.
pub(crate) fn add_to_log(cluster: &mut Cluster) -> bool {
    if let PastEvents::Pending(log) = &cluster.past_events
        && cluster.has_data()
        && !cluster.is_loading_snapshot
    {
        cluster.event_log.merge(log);
        log_entries::fold_transfers(cluster);
        cluster.past_events = PastEvents::Logged;
        return true;
    }
    false
}

fn entry(event: Event) -> Option<NewEntry> {
    if let Body::Check(CheckEvent::StatusChanged { state, from }) = &event.body {
        let subject = if state.service.is_empty() { &state.check_id } else { &state.service };
        let change = StatusChange { subject, before: word(*from), status: word(state.status), output: &state.output };
        return Some(log_entries::status_change(event.time, &event.node, &change));
    }
    let (mark, text) = event_text::line(&event.body)?;
    let level = if mark == Mark::Failed { Level::Warn } else { Level::Info };
    let (kind, level) = match &event.body {
        // Stepping down is the only election event that is logged, because the stream's snapshot has a row for each
        // election.
        Body::Election(ElectionEvent::SteppedDown { .. }) => (Kind::Raft, level),
        Body::Election(_) | Body::Raft(RaftEvent::LeaderElected { .. } | RaftEvent::LeaderConfirmed { .. }) => {
            return None;
        }
        Body::Raft(_) | Body::Replication(_) => (Kind::Raft, level),
        Body::Member(_) | Body::User(_) => (Kind::Gossip, level),
        Body::Service(_) | Body::Check(_) => (Kind::Check, level),
        Body::Session(_) => (Kind::Session, level),
        Body::Lock(_) => (Kind::Lock, level),
        Body::Agent(_) => (Kind::Agent, level),
        Body::Log(LogEvent::Line { level, logger, .. }) => {
            (if logger == "agent" { Kind::Agent } else { Kind::Log }, log_entries::raw_level(*level))
        }
    };
    Some(NewEntry { at: event.time, node: event.node, kind, level, mark, text })
}

fn word(status: CheckStatus) -> &'static str {
    match status {
        CheckStatus::Passing => "passing",
        CheckStatus::Warning => "warning",
        CheckStatus::Critical => "critical",
    }
}
