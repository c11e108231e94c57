//! Adds the recent past to the model: from the buffered events of our agents, and from a recording of this machine.

use std::collections::HashSet;
use std::path::PathBuf;

use console_recording::recorded_model;
use console_ui::cluster::event_log::Kind;
use console_ui::messages::connection::AgentKind;
use console_ui::model::Model;
use console_ui::update::past;
use shared_api::conditions;
use shared_diagnosis::{LogEntry, interruptions};
use shared_events::{Body, CheckEvent, CheckStatus, Event, Level, MemberEvent, Pool};
use shared_go::addr::host_port;
use shared_i18n::t;
use shared_lists::health::Health;

use crate::survey::{Surveyed, prepend};

/// A recording that ended longer ago than this is not used, because it does not continue into the present.
const RECORDING_GAP_US: u64 = 120_000_000;
/// How far back events count as recent. Older suspicions are taken to be over.
const RECENT_US: u64 = 1_800_000_000;

pub(crate) fn add(model: &mut Model, surveyed: &mut Surveyed, recordings: &[PathBuf]) {
    surveyed.survey.interruptions = interruptions(surveyed.events.as_deref().unwrap_or_default());
    let mut awaiting_result = HashSet::new();
    for Event { time, origin, body, .. } in surveyed.events.iter().flatten() {
        match body {
            Body::Check(event @ (CheckEvent::Registered(state) | CheckEvent::StatusChanged { state, .. })) => {
                let is_change = matches!(event, CheckEvent::StatusChanged { .. });
                let health = match state.status {
                    CheckStatus::Passing => Health::Passing,
                    CheckStatus::Warning => Health::Warning,
                    CheckStatus::Critical => Health::Critical,
                };
                // A new check is critical until its first result, so that first change does not count as a flap.
                let check = (&origin.node, &state.check_id);
                let is_first_result = awaiting_result.remove(&check);
                if !is_change && health == Health::Critical {
                    awaiting_result.insert(check);
                }
                let is_change = is_change && !is_first_result;
                past::backdate_check(model, &origin.node, &state.check_id, *time, health, is_change);
            }
            Body::Member(event)
                if event.state().pool == Pool::Lan && model.cluster.now.micros_since(*time) < RECENT_US =>
            {
                let state = event.state();
                let provenance = &event.report().provenance;
                past::add_suspicion(model, *time, event);
                if matches!(event, MemberEvent::Joined(_) | MemberEvent::Rejoined(_)) {
                    surveyed.survey.joins.extend([(state.name.clone(), *time), (state.address.clone(), *time)]);
                }
                let here = surveyed.survey.agents.first_mut().filter(|agent| !agent.log.has_conditions);
                if let Some((here, holder)) = here.zip(provenance.held_by.as_ref()) {
                    let addresses = format!("both {} and {}", holder.address, host_port(&state.address, state.port));
                    here.log.add_symptom(conditions::Kind::NodeNameConflict, &state.name, *time, &addresses);
                }
            }
            _ => {}
        }
    }
    if surveyed.events.is_some() || !model.cluster.has_data() || model.cluster.is_refused() {
        return;
    }
    let what = "past elections, suspicions, log lines and changes of checks";
    let has_buffer = model.cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate);
    match recorded_model(model, recordings)
        .filter(|past| model.cluster.now.micros_since(past.cluster.now) < RECORDING_GAP_US)
    {
        Some(recorded) => {
            add_recorded_lines(&recorded, surveyed);
            past::add_recorded_symptoms(model, recorded.cluster);
        }
        None if has_buffer => {
            surveyed.omissions.add_unread_events(what, model.cluster.agent_node());
        }
        None => surveyed.omissions.add(
            what,
            t!("this agent keeps no history"),
            "",
            t!("keep `console record` running on this machine"),
        ),
    }
}

/// Adds log lines from the recording. An agent retries a failed join only every 30 seconds, so the few seconds of a
/// survey often miss that line.
fn add_recorded_lines(past: &Model, surveyed: &mut Surveyed) {
    for agent in surveyed.survey.agents.iter().filter(|agent| !agent.log.has_conditions) {
        let own = past.cluster.event_log.newest().filter(|entry| *entry.node == *agent.node);
        let lines = own.map(|entry| {
            // Entries that are not from the agent's log get the lowest level, so that they count only as symptoms.
            let level = if matches!(entry.kind, Kind::Log | Kind::Agent) { entry.level } else { Level::Debug };
            LogEntry { at: entry.at, level, text: entry.text.to_string(), times: entry.times }
        });
        let mut lines: Vec<LogEntry> = lines.collect();
        lines.reverse();
        prepend(lines, surveyed.lines.entry(agent.node.clone()).or_default());
    }
}
