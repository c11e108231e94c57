//! Tracks started operations to their end.
//!
//! A response with status 200 only means that the request was accepted. An operation ends when members and Raft
//! show its effect, as reported by events or polling.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_events::Level;
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::cluster::event_log::{Entry, Kind, NewEntry};
use crate::messages::Effect;
use crate::messages::change_request::Response;
use crate::model::Model;
use crate::model::actions::Delivery;
use crate::model::actions::own_agent::agent_address;
use crate::model::operation::Operation;
use crate::subjects::actions::AnyAction;
use crate::subjects::keys;

/// Starts tracking a request, and returns the effect that sends it.
pub(super) fn begin(model: &mut Model, action: &AnyAction, delivery: &Delivery, request: &ChangeRequest) -> Effect {
    let mut operation = unsent(model, action, request);
    let effect = send(model, &mut operation, delivery);
    model.begin_operation(operation);
    effect
}

/// Creates an operation with the next ID, without sending its request.
pub(super) fn unsent(model: &Model, action: &AnyAction, request: &ChangeRequest) -> Operation {
    let name = if let ChangeRequest::Join { address, .. } = request { address } else { action.get().subject() };
    Operation {
        id: model.operations.next_id(),
        action: action.clone(),
        subject: name.to_owned(),
        request: request.clone(),
        agent_address: String::new(),
        started: model.cluster.now,
        accepted: None,
        steps: Vec::new(),
        finished: None,
        queued: None,
    }
}

pub(super) fn send(model: &Model, operation: &mut Operation, delivery: &Delivery) -> Effect {
    let address = delivery.to.address.clone().unwrap_or_else(|| agent_address(model).to_owned());
    let request = operation.request.clone();
    operation.step(model.cluster.now, Mark::Quiet, t!("sent to {address}", address));
    operation.agent_address = address;
    operation.started = model.cluster.now;
    Effect::Send { id: operation.id, to: delivery.to.clone(), node: delivery.node.clone(), request }
}

/// Handles the response to a change request, or its absence.
pub(super) fn answered(model: &mut Model, id: u64, at: WallTime, took_us: u64, response: &Response) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    let took = format::rtt(took_us);
    let Some(operation) = model.operations.find_mut(id) else { return false };
    let line = operation.request.line();
    let address = operation.agent_address.clone();
    let conflict = keys::actions::conflict(&operation.request, response);
    match response {
        _ if let Some(why) = conflict => operation.end(at, Mark::Failed, why.to_owned()),
        Response::Answered { status: 200..300, warning: Some(warning), .. } => {
            operation.end(at, Mark::Warning, warning.clone());
        }
        Response::Answered { status: 200..300, .. } => operation.accepted = Some(at),
        // Consul 1.8 has no endpoint for leadership transfers.
        Response::Answered { status: status @ (404 | 405), .. } if operation.kind() == OperationKind::Transfer => {
            operation.end(at, Mark::Failed, t!("not supported by this agent: status {status}", status));
        }
        Response::Answered { status, text, .. } => {
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            operation.end(at, Mark::Failed, t!("refused: {status} {text}", status, text));
        }
        Response::NotSent(why) => operation.end(at, Mark::Failed, t!("not sent: {why}", why)),
        Response::NoAnswer(error) => {
            // The connection may have failed after the request was received.
            let text = t!("no response: {address} {error}; the change may still happen", address, error = error.text());
            operation.step(at, Mark::Warning, text);
        }
    }
    let result = last_step(operation).filter(|_| operation.accepted.is_none());
    if let Response::Answered { status, .. } = response {
        model
            .cluster
            .event_log
            .push(Entry::from(entry(at, Mark::Quiet, format!("{line} → {status}, {took}"))).routine(true));
    }
    if let Some(result) = result {
        model.cluster.event_log.push(result);
    }
    advance(model);
    true
}

fn last_step(operation: &Operation) -> Option<NewEntry> {
    let last = operation.last()?;
    Some(entry(last.at, last.mark, format!("{}: {}", operation.title(), last.text)))
}

fn entry(at: WallTime, mark: Mark, text: String) -> NewEntry {
    let level = if matches!(mark, Mark::Failed | Mark::Warning) { Level::Warn } else { Level::Info };
    NewEntry { at, node: "you".into(), kind: Kind::Action, level, mark, text }
}

/// Updates all unfinished operations from the current state.
pub(super) fn advance(model: &mut Model) {
    let open: Vec<u64> = model.operations.open().collect();
    for id in open {
        let Some(mut operation) = model.operations.find(id).cloned() else { continue };
        let mut action = operation.action.clone();
        action.get_mut().follow(model, &mut operation);
        operation.action = action;
        if operation.finished.is_some()
            && let Some(result) = last_step(&operation)
        {
            model.cluster.event_log.push(result);
        }
        if let Some(kept) = model.operations.find_mut(id) {
            *kept = operation;
        }
    }
}
