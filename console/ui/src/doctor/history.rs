//! Adds the recent past to the model: from the buffered events of our agents, and from a recording of this machine.

use std::path::PathBuf;

use shared_cluster::diagnosis::NameConflict;
use shared_cluster::health::Health;
use shared_events::{Body, CheckEvent, CheckStatus, Event, MemberEvent, Pool};
use shared_go::addr::host_port;

use crate::client::survey::Surveyed;
use crate::model::Model;
use crate::tables::recorded;

/// A recording that ended longer ago does not continue into the present.
const RECORDING_GAP_US: u64 = 120_000_000;
/// Older suspicions and conflicts are over.
const RECENT_US: u64 = 1_800_000_000;

pub(super) fn add(model: &mut Model, surveyed: &mut Surveyed, recordings: &[PathBuf]) {
    for Event { time, origin, body, .. } in surveyed.events.iter().flatten() {
        match body {
            Body::Check(event @ (CheckEvent::Registered(state) | CheckEvent::StatusChanged { state, .. })) => {
                let is_change = matches!(event, CheckEvent::StatusChanged { .. });
                let health = match state.status {
                    CheckStatus::Passing => Health::Passing,
                    CheckStatus::Warning => Health::Warning,
                    CheckStatus::Critical => Health::Critical,
                };
                model.checks.backdate(&origin.node, &state.check_id, *time, health, is_change);
            }
            Body::Member(event) if event.state().pool == Pool::Lan && model.now.micros_since(*time) < RECENT_US => {
                let (state, provenance) = (event.state(), &event.report().provenance);
                model.network.observe(*time, state, provenance, matches!(event, MemberEvent::Refuted(_)));
                surveyed.survey.conflicts.extend(provenance.held_by.iter().map(|holder| NameConflict {
                    name: state.name.clone(),
                    claimant: host_port(&state.address, state.port),
                    holder: holder.address.clone(),
                }));
            }
            _ => {}
        }
    }
    if surveyed.events.is_some() || !model.has_data() || model.is_refused() {
        return;
    }
    match recorded(model, recordings).filter(|past| model.now.micros_since(past.now) < RECORDING_GAP_US) {
        Some(past) => {
            model.checks.backdate_from(&past.checks);
            (model.raft.elections, model.network) = (past.raft.elections, past.network);
        }
        None => surveyed.gaps.add(
            "past elections, suspicions and changes of checks",
            "this agent keeps no history",
            "",
            "keep `console record` running on this machine",
        ),
    }
}
