//! Update: applies messages to the model and returns the effects that the runtime must perform.
//!
//! `action` handles keys, and `observe` what the agents report; `derived` rebuilds derived state before each frame.
//! Other packages change the model only through this module.

mod action;
pub mod alerts;
mod clipboard;
mod compare;
mod derived;
mod dialog;
mod discovery;
mod editor;
mod forecast;
pub mod headless;
mod history;
mod key_history;
mod key_plan;
mod lookup;
mod operation;
mod palette;
pub mod past;
mod paste;
pub mod permissions;
mod reach;
pub mod runtime;
mod sequence;
mod success;
pub mod task;
mod tour;
pub mod user_command;
pub mod visit;
mod watch;

use shared_cluster::mark::Mark;
use shared_cluster::server;
use shared_i18n::t;
use shared_time::WallTime;

use crate::messages::connection::AgentId;
use crate::messages::polled::Polled;
use crate::messages::{Action, Effect, Msg, PaletteKey, Screen, TimeStep};
use crate::model::place::StatusMessage;
use crate::model::{Model, Recording};
use crate::observe::{connection, election_cause, event, leadership, log_entries, past_events, polled, public_status};
use crate::subjects::doctor;
use crate::subjects::raft::recovery;

pub use derived::refresh_derived;
pub use history::sought;
pub use key_history::open_backup;

/// Applies a message to the model, and returns the effects to perform. This is the only way to change the model, and it
/// never fails.
pub fn update(model: &mut Model, msg: Msg) -> Vec<Effect> {
    let mut effects = dispatch(model, msg);
    key_plan::guard_exit(model, &mut effects);
    effects
}

fn dispatch(model: &mut Model, msg: Msg) -> Vec<Effect> {
    let success = if matches!(msg, Msg::Action(_)) { model.activity.success.take() } else { None };
    match msg {
        Msg::Action(Action::Back) if let Some(result) = &success => {
            success::repeat(model, result);
            Vec::new()
        }
        Msg::Action(Action::TimeTravel(step)) => history::travel(model, step),
        Msg::Action(Action::Play(speed)) => {
            history::set_speed(model, speed);
            Vec::new()
        }
        Msg::Action(action @ (Action::Back | Action::Quit)) => back(model, action),
        Msg::Action(Action::Command(PaletteKey::Run)) => {
            model.dirty = true;
            palette::run(model)
        }
        Msg::Tick { now } => {
            let elapsed_us = now.micros_since(model.ticked_at);
            model.ticked_at = now;
            apply(model, msg);
            history::play(model, elapsed_us)
        }
        Msg::Action(action) => match &mut model.past {
            // In the past, actions change only the view. Effects that reach an agent are dropped.
            Some(past) => {
                let mut effects = action::apply(past, action);
                effects.retain(|effect| {
                    let is_local = matches!(effect, Effect::Quit | Effect::Suspend | Effect::Redraw);
                    is_local || matches!(effect, Effect::Copy(_) | Effect::Save { .. })
                });
                model.dirty = true;
                effects
            }
            None => action::apply(model, action),
        },
        Msg::ConfigurationFault { at, text } => {
            log_entries::console(&mut model.cluster, at, Mark::Warning, text.clone());
            model.place.status_message = Some(StatusMessage { at, mark: Mark::Warning, text });
            model.dirty = true;
            Vec::new()
        }
        Msg::Unbound { text } => {
            model.dirty = true;
            let model = model.shown_mut();
            model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text });
            Vec::new()
        }
        Msg::Burst(action) => paste::burst(model, action),
        Msg::Paste(text) => paste::paste(model, &text),
        Msg::Resize { width, height } => {
            (model.width, model.height) = (width, height);
            if let Some(past) = &mut model.past {
                (past.width, past.height) = (width, height);
            }
            model.dirty = true;
            Vec::new()
        }
        msg => {
            history::record(model, msg);
            model.dirty |= past_events::add_to_log(&mut model.cluster);
            Vec::new()
        }
    }
}

/// `esc` and `q` undo one level of the view, then return from the past. At the top, `q` closes the console.
fn back(model: &mut Model, action: Action) -> Vec<Effect> {
    model.dirty = true;
    let shown = model.shown_mut();
    shown.place.status_message = None;
    if action::back(shown) {
        return Vec::new();
    }
    // A replay has no present to return to.
    if model.past.is_some() && model.setup.recording != Recording::Replay {
        return history::travel(model, TimeStep::Present);
    }
    if action == Action::Quit {
        return vec![Effect::Quit];
    }
    let text = t!("this is the top level: q closes the console").to_owned();
    let model = model.shown_mut();
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text });
    Vec::new()
}

/// Applies a message that came from outside.
fn apply(model: &mut Model, msg: Msg) {
    // A message that brings only the time does not gather the problems anew: a tick precedes every key, and must not
    // delay it.
    let is_only_time =
        matches!(msg, Msg::Tick { .. } | Msg::Contact { .. }) && model.cluster.other_agents_events.is_empty();
    model.dirty |= match msg {
        Msg::Tick { now } => tick(model, now),
        Msg::Action(_)
        | Msg::Burst(_)
        | Msg::Paste(_)
        | Msg::Unbound { .. }
        | Msg::ConfigurationFault { .. }
        | Msg::Resize { .. } => true,
        Msg::Connection { agent, at, state } => connection::state_changed(&mut model.cluster, agent, at, state),
        Msg::Route { agent, route, .. } => connection::route_found(&mut model.cluster, agent, route),
        Msg::Authorized { agent, can_write } => permissions::authorized(model, agent, can_write),
        Msg::PortClosed { agent } => task::port_closed(model, agent),
        Msg::Allocations { agent, count } => task::allocations(model, agent, count),
        Msg::Contact { agent, at, rtt_us } => connection::contact(&mut model.cluster, agent, at, rtt_us),
        Msg::Event { agent, at, event } => {
            if is_from_active_agent(model, agent, at) {
                event::event(&mut model.cluster, agent, at, *event)
            } else {
                event::other_agent_event(&mut model.cluster, agent, at, *event)
            }
        }
        Msg::Frame { agent, at, frame } => {
            is_from_active_agent(model, agent, at) && event::frame(&mut model.cluster, at, frame)
        }
        Msg::Polled { agent, at, polled } => {
            let is_out_of_sight = matches!(polled, Polled::View(_)) && model.place.screen != Screen::Network;
            let has_changed = if is_from_active_agent(model, agent, at) {
                polled::polled(&mut model.cluster, agent, at, polled)
            } else {
                polled::other_agent_polled(&mut model.cluster, agent, at, polled)
            };
            has_changed && !is_out_of_sight
        }
        Msg::PollFailed { agent, at, source, error } => {
            is_from_active_agent(model, agent, at) && polled::poll_failed(&mut model.cluster, at, source, error)
        }
        Msg::Answered { id, at, took_us, response } => operation::answered(model, id, at, took_us, &response),
        Msg::DemoDone { at, node, result, faults } => dialog::demo_done(model, at, &node, result, faults),
        Msg::Discovered { at, with_token, servers } => discovery::found(model, at, with_token, servers),
        Msg::PublicStatus { at, statuses } => public_status::answered(&mut model.cluster, at, &statuses),
        Msg::RaftPorts { at, open, closed } => discovery::probed(model, at, open, closed),
        Msg::Examined { at, diagnosis } => doctor::update::examined(model, at, diagnosis),
        Msg::Plan { at, event } => key_plan::event(model, at, event),
        Msg::Migration { at, event } => task::migration_event(model, at, event),
        Msg::TokenCreated(secret) => dialog::token_created(model, secret),
        Msg::Forecast { change, forecast } => forecast::received(model, &change, *forecast),
        Msg::JobDone { at, outcome } => task::job_done(model, at, outcome),
        Msg::LookedUp { lookup, details } => lookup::found(model, &lookup, details),
        Msg::Inquired { at, lookup, answer } => lookup::inquired(model, at, &lookup, answer),
        Msg::Replied { at, query, reply } => key_history::replied(model, at, &query, reply),
        Msg::NodeLog { at, node, report } => model.cluster.private.node_log.apply(&node, at, report),
        Msg::Saved { at, result } => recovery::update::saved(model, at, result),
        Msg::Edited { at, result } => editor::edited(model, at, result),
        Msg::NotSuspended { at } => {
            let text = t!("C-z ignored: no shell could resume this console").to_owned();
            model.place.status_message = Some(StatusMessage { at, mark: Mark::Warning, text });
            true
        }
        Msg::Probed { at, addresses, ports } => {
            model.cluster.now = model.cluster.now.max(at);
            dialog::probed(model, &addresses, ports)
        }
        Msg::Reached { at, target, result } => reach::reached(model, at, &target, result),
    };
    let leader = model.cluster.raft.leader.clone();
    leadership::settle(&mut model.cluster);
    model.dirty |= model.cluster.raft.leader != leader;
    if !is_only_time || model.cluster.raft.leader != leader {
        model.cluster.attention.gathered_in = None;
    }
    election_cause::update(&mut model.cluster);
}

/// Records contact with an agent. Returns whether it is the active one, whose data is on screen.
fn is_from_active_agent(model: &mut Model, agent: AgentId, at: WallTime) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    if let Some(agent) = model.cluster.agent_mut(agent) {
        agent.last_contact = Some(at);
    }
    agent == model.cluster.active
}

/// Returns whether the displayed clock changed. Nothing on screen changes more often.
fn tick(model: &mut Model, now: WallTime) -> bool {
    let before = model.second();
    model.cluster.now = now;
    model.cluster.raft.sample(now);
    if model.cluster.is_live() {
        model.cluster.raft.contacts.sample(now, server::longest_contact_ms(&model.cluster.servers));
    }
    event::apply_other_agents_events(&mut model.cluster, now);
    before != model.second()
}
