//! Tracks started operations to their end.
//!
//! A response with status 200 only means that the request was accepted. An operation ends when members and Raft
//! show its effect, as reported by events or polling.

mod key_values;
mod maintenance;
mod raft_servers;

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::member::status_word;
use shared_cluster::operation::OperationKind;
use shared_events::{Level, MemberStatus, Pool};
use shared_text::{format, t};
use shared_time::WallTime;

use crate::change_request::Response;
use crate::connection::{ConnectionState, Destination};
use crate::model::Model;
use crate::model::dialog::{self, Dialog};
use crate::model::event_log::{Kind, NewEntry};
use crate::model::operation::Operation;

/// Time after which an accepted operation without visible effect is given up. The slowest change takes a HashiCorp
/// agent some seconds.
pub(super) const FOLLOW_US: u64 = 60_000_000;
/// Time after which a join without a new member is given up. The address may belong to an existing member.
const JOIN_US: u64 = 10_000_000;

/// Starts tracking an operation and returns its ID.
pub(super) fn begin(model: &mut Model, dialog: &Dialog, to: &Destination, request: &ChangeRequest) -> u64 {
    let id = model.operations.next_id();
    let name = if let ChangeRequest::Join { address, .. } = request { address } else { &dialog.subject };
    let address = to.address.clone().unwrap_or_else(|| dialog::agent_address(model).to_owned());
    let mut operation = Operation {
        id,
        kind: dialog.kind,
        subject: name.to_owned(),
        request: request.clone(),
        agent_address: address.clone(),
        started: model.now,
        accepted: None,
        steps: Vec::new(),
        finished: None,
        status_before: model.members.find(Pool::Lan, name).map(|member| member.state.status),
        was_in_raft: is_in_raft(model, name) || dialog.kind == OperationKind::RemovePeer,
        members_before: model.members.count(dialog.pool),
        leader_before: leader(model),
        term_before: model.raft.term,
        removed_at: None,
    };
    operation.step(model.now, Mark::Candidate, t!("sent to {address}: {line}", address, line = request.line()));
    model.operations.begin(operation);
    model.keys.attempted = key_values::change(model, request);
    id
}

/// Handles the response to a change request, or its absence.
pub(super) fn answered(model: &mut Model, id: u64, at: WallTime, took_us: u64, response: &Response) -> bool {
    model.now = model.now.max(at);
    let took = format::rtt(took_us);
    let Some(operation) = model.operations.find_mut(id) else { return false };
    let line = operation.request.line();
    let address = operation.agent_address.clone();
    let conflict = key_values::conflict(&operation.request, response);
    let (level, mark, told) = match response {
        _ if let Some(why) = conflict => {
            operation.end(at, Mark::Failed, why.to_owned());
            (Level::Warn, Mark::Failed, format!("{line} → {why}"))
        }
        Response::Answered { status: 200..300, warning: Some(warning), .. } => {
            operation.end(at, Mark::Warning, warning.clone());
            (Level::Warn, Mark::Warning, format!("{line} → 200, {took}: {warning}"))
        }
        Response::Answered { status: status @ 200..300, .. } => {
            operation.accepted = Some(at);
            // The effect may be visible before the response arrives.
            if operation.finished.is_none() {
                operation.step(at, Mark::Good, t!("accepted: {status} after {took}", status, took));
            }
            (Level::Info, Mark::Good, format!("{line} → {status}, {took}"))
        }
        // Consul 1.8 has no endpoint for leadership transfers.
        Response::Answered { status: status @ (404 | 405), .. } if operation.kind == OperationKind::Transfer => {
            operation.end(at, Mark::Failed, t!("not supported by this agent: status {status}", status));
            let text = t!("{line} → {status}, {took}: not supported by this agent", line, status, took);
            (Level::Warn, Mark::Failed, text)
        }
        Response::Answered { status, text, .. } => {
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            operation.end(at, Mark::Failed, t!("refused: {status} {text}", status, text));
            (Level::Warn, Mark::Failed, format!("{line} → {status}, {took}: {text}"))
        }
        Response::NotSent(why) => {
            let text = t!("not sent: {why}", why);
            operation.end(at, Mark::Failed, text.clone());
            (Level::Warn, Mark::Failed, format!("{line} → {text}"))
        }
        Response::NoAnswer(error) => {
            // The connection may have failed after the request was received.
            let text = t!("no response: {address} {error}; the change may still happen", address, error = error.text());
            operation.step(at, Mark::Warning, text);
            let text =
                t!("{line}: no response after {took}, {address} {error}", line, took, address, error = error.text());
            (Level::Warn, Mark::Warning, text)
        }
    };
    model.event_log.push(NewEntry { at, node: "you".into(), kind: Kind::Action, level, mark, text: told });
    advance(model);
    true
}

/// Raft ID of the leader, or its name or address while the ID is unknown.
pub(super) fn leader(model: &Model) -> Option<String> {
    let info = model.raft.leader_info()?;
    info.id.clone().or_else(|| info.node.clone()).or_else(|| info.address.clone())
}

fn is_in_raft(model: &Model, node: &str) -> bool {
    model.raft.peers.iter().any(|peer| peer.node == node)
}

/// Updates all unfinished operations from the current state.
pub(super) fn advance(model: &mut Model) {
    let open: Vec<u64> = model.operations.open().collect();
    for id in open {
        let Some(mut operation) = model.operations.find(id).cloned() else { continue };
        match operation.kind {
            OperationKind::Join => join(model, &mut operation),
            OperationKind::Leave | OperationKind::ForceLeave | OperationKind::Prune => departure(model, &mut operation),
            OperationKind::Transfer => raft_servers::transfer(model, &mut operation),
            OperationKind::RemovePeer => raft_servers::removal(model, &mut operation),
            OperationKind::Maintain => maintenance::follow(model, &mut operation),
            OperationKind::CreateKey | OperationKind::WriteKey | OperationKind::DeleteKey => {
                key_values::follow(model, &mut operation);
            }
            // Tasks start no operations.
            OperationKind::Task(_) => {}
        }
        if operation.finished.is_some()
            && let Some(last) = operation.last()
        {
            let mark = last.mark;
            let text = format!("{}: {}", operation.title(), last.text);
            let level = if mark == Mark::Good { Level::Info } else { Level::Warn };
            let at = last.at;
            model.event_log.push(NewEntry { at, node: "you".into(), kind: Kind::Action, level, mark, text });
        }
        if let Some(kept) = model.operations.find_mut(id) {
            *kept = operation;
        }
    }
}

fn join(model: &Model, operation: &mut Operation) {
    let now = model.now;
    let Some(accepted) = operation.accepted else { return expire(model, operation) };
    let ChangeRequest::Join { wan, address } = &operation.request else { return };
    let pool = if *wan { Pool::Wan } else { Pool::Lan };
    let host = address.rsplit_once(':').filter(|_| address.matches(':').count() == 1).map_or(&**address, |it| it.0);
    let count = model.members.count(pool);
    let joined = model.members.of(pool).find(|member| {
        member.state.status == MemberStatus::Alive && (member.state.address == host || member.state.name == host)
    });
    let came = count.saturating_sub(operation.members_before);
    let more = match came {
        0 => t!("{count} members, none of them new", count),
        _ => t!("{count} members, {came} of them new", count, came),
    };
    match joined {
        Some(member) => {
            let text = t!("{name} is alive: {more}", name = member.state.name, more);
            operation.end(now, Mark::Good, text);
        }
        // Join addresses may be DNS names, so any new member counts.
        None if came > 0 => operation.end(now, Mark::Good, more),
        None if now.micros_since(accepted) > JOIN_US => {
            let text = t!("the request succeeded, but {host} is not a member: {more}", host, more);
            operation.end(now, Mark::Warning, text);
        }
        None => {}
    }
}

/// Leave, force-leave and prune end when the member is gone from gossip and Raft.
fn departure(model: &Model, operation: &mut Operation) {
    let now = model.now;
    let member = model.members.find(Pool::Lan, &operation.subject);
    let prunes = matches!(operation.request, ChangeRequest::ForceLeave { prune: true, .. });
    let status = member.map(|member| member.state.status);
    if let Some(status) = status.filter(|status| Some(*status) != operation.status_before) {
        let at = member.and_then(|member| member.since).unwrap_or(now).max(operation.started);
        let text = format!("status {}", status_word(status));
        if !operation.has(&text) {
            operation.step(at, status.into(), text);
        }
    }
    let is_out = match status {
        None => true,
        Some(MemberStatus::Left) => !prunes,
        // A stopped process may appear as failed before its leave message arrives.
        Some(_) => false,
    };
    let in_raft = is_in_raft(model, &operation.subject);
    if operation.was_in_raft && !in_raft && !operation.has("removed from Raft") {
        operation.step(now, Mark::Quiet, "removed from Raft".to_owned());
    }
    if is_out && (!operation.was_in_raft || !in_raft) {
        let after = format::millis(now.micros_since(operation.started) / 1_000);
        let node = &operation.subject;
        let text = match (status, operation.was_in_raft) {
            (Some(_), true) => t!("{node} has left and was removed from Raft, after {after}", node, after),
            (Some(_), false) => t!("{node} has left, after {after}", node, after),
            (None, true) => t!("{node} is no longer listed and was removed from Raft, after {after}", node, after),
            (None, false) => t!("{node} is no longer listed, after {after}", node, after),
        };
        return operation.end(now, Mark::Good, text);
    }
    let is_own = operation.kind == OperationKind::Leave && model.agent_node() == operation.subject;
    let is_cut = matches!(model.agent().map(|agent| &agent.connection), Some(ConnectionState::Lost { .. }));
    if is_own && is_cut && operation.accepted.is_some() {
        let node = &operation.subject;
        let text = t!("{node} left and its agent stopped; no other agent is connected to confirm it", node);
        return operation.end(now, Mark::Good, text);
    }
    expire(model, operation);
}

fn expire(model: &Model, operation: &mut Operation) {
    let now = model.now;
    if now.micros_since(operation.started) < FOLLOW_US {
        return;
    }
    let status = model.members.find(Pool::Lan, &operation.subject).map(|member| status_word(member.state.status));
    let has_seat = operation.was_in_raft && is_in_raft(model, &operation.subject);
    let asked = asked(operation);
    let name = &operation.subject;
    let text = match status {
        None => t!("no effect within a minute: {asked}, but {name} is not listed", asked, name),
        Some(status) if has_seat => t!(
            "no effect within a minute: {asked}, but {name} is {status} and still in the Raft configuration",
            asked,
            name,
            status
        ),
        Some(status) => t!("no effect within a minute: {asked}, but {name} is {status}", asked, name, status),
    };
    operation.end(now, Mark::Warning, text);
}

/// Outcome of the request of an operation without effect.
fn asked(operation: &Operation) -> &'static str {
    if operation.accepted.is_some() { t!("the request succeeded") } else { t!("there was no response") }
}
