//! Adds the events that an agent has buffered to the event log, at each connection. They change no state.

use shared_events::{Body, Event, MemberEvent, RaftEvent, Source};

use super::{log_entries, stream_entries};
use crate::cluster::{Cluster, PastEvents};

pub(crate) fn received(cluster: &mut Cluster, events: Option<Vec<Event>>) {
    let is_first = cluster.past_events != PastEvents::Logged;
    match events {
        Some(events) => cluster.past_events = PastEvents::Pending { events: events.into(), is_first },
        None if is_first => cluster.past_events = PastEvents::Unavailable,
        None => {}
    }
    add_to_log(cluster);
}

/// Adds the received events to the log. It waits for the stream's snapshot, which tells which of them are routine.
/// Returns whether they were added now.
pub(crate) fn add_to_log(cluster: &mut Cluster) -> bool {
    let PastEvents::Pending { events, is_first } = cluster.past_events.clone() else { return false };
    if !cluster.has_data() || cluster.is_loading_snapshot {
        return false;
    }
    // A server also relays the Raft events of the other servers. These repeat its own events, except for the leader's
    // restore of a snapshot.
    let is_relayed = |event: &Event| event.origin.boot != event.id.boot;
    let is_raft = |event: &Event| matches!(event.body, Body::Raft(_));
    let has_own = events.iter().any(|event| is_raft(event) && !is_relayed(event));
    let is_restore = |event: &Event| matches!(event.body, Body::Raft(RaftEvent::SnapshotRestored { .. }));
    let is_repeated = |event: &Event| has_own && is_raft(event) && is_relayed(event) && !is_restore(event);
    let mut entries = Vec::new();
    for event in events.iter().filter(|event| !is_repeated(event)) {
        let Some(mut entry) = stream_entries::of(cluster, event) else { continue };
        if let Body::Member(MemberEvent::Joined(report)) = &event.body {
            cluster.members.earlier_joins.insert(report.state.name.clone(), event.time);
            // An agent that starts finds all members, which is no news once another one has reported them.
            if !is_first && report.provenance.source == Some(Source::PushPull) {
                entry = entry.routine(true);
            }
        }
        entries.push(entry);
    }
    cluster.event_log.add_past(entries);
    log_entries::explain_transfers(cluster);
    cluster.past_events = PastEvents::Logged;
    true
}
