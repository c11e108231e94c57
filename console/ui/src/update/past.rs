//! Gives a model the time before its first message: for the reader of recordings, the doctor and the report.

use shared_cluster::timeline_inference::Remembered;
use shared_events::MemberEvent;
use shared_lists::health::Health;
use shared_time::WallTime;

use super::{refresh_derived, update};
use crate::cluster::Cluster;
use crate::cluster::event_log::EventLog;
use crate::cluster::metrics::INTERVAL_S;
use crate::messages::Msg;
use crate::model::Model;
use crate::model::history::{History, Retention};

/// Starts the history at `start`, after the `earlier` events. Its first message only repeats the known state of the
/// connection, so that even a history without further messages has a moment to show.
pub fn start_history(model: &mut Model, start: WallTime, earlier: &EventLog, retention: Retention) {
    model.cluster.event_log.merge(earlier);
    model.cluster.now = model.cluster.now.max(start);
    refresh_derived(model);
    model.history = History::new(retention);
    let state = model.cluster.agent().map(|agent| agent.connection.clone()).unwrap_or_default();
    update(model, Msg::Connection { agent: model.cluster.active, at: start, state });
}

/// Takes an earlier state of a check from an agent's buffer of events.
pub fn backdate_check(model: &mut Model, node: &str, id: &str, at: WallTime, health: Health, is_change: bool) {
    model.cluster.checks.backdate(node, id, at, health, is_change);
}

/// Takes an earlier suspicion, or its end, from an agent's buffer of events.
pub fn add_suspicion(model: &mut Model, at: WallTime, event: &MemberEvent) {
    let is_refuted = matches!(event, MemberEvent::Refuted(_));
    model.cluster.network.observe(at, event.state(), &event.report().provenance, is_refuted);
}

/// Takes what the doctor's rules need from a recording: the changes of checks, the elections and the suspicions.
pub fn add_recorded_symptoms(model: &mut Model, recorded: Cluster) {
    model.cluster.checks.backdate_from(&recorded.checks);
    model.cluster.raft.elections = recorded.raft.elections;
    model.cluster.network = recorded.network;
}

pub fn add_recorded_events(model: &mut Model, recorded: &Cluster) {
    model.cluster.event_log.merge(&recorded.event_log);
}

/// Takes the events, the elections and the timeline of the servers from a recording.
pub fn add_recorded_timeline(model: &mut Model, mut recorded: Cluster) {
    if model.cluster.now.micros_since(recorded.now) > u64::from(INTERVAL_S) * 2_000_000 {
        recorded.raft.timeline.record_unknown(recorded.now);
    }
    add_recorded_events(model, &recorded);
    model.cluster.raft.timeline = recorded.raft.timeline;
    model.cluster.raft.elections = recorded.raft.elections;
}

/// Without a recording, derives the timeline of the servers from the elections that the agents remember.
pub fn infer_timeline(model: &mut Model) {
    let Cluster { raft, servers, now, .. } = &mut model.cluster;
    if raft.elections.newest().next().is_some() {
        raft.timeline = Remembered { elections: &raft.elections, gossip: &[], raft, servers, now: *now }.timeline();
    }
}
