//! Dialogs that confirm a change to the cluster: opening, input, sending. The only place that creates a change
//! request.

pub(super) mod key_values;

use shared_cluster::mark::Mark;
use shared_cluster::operation::{Confirmation, OperationKind};
use shared_events::{Level, Pool};
use shared_text::t;
use shared_time::WallTime;

use super::{operation, panes, task};
use crate::change_request::{AddressProbe, ProbeResult};
use crate::model::dialog::{self, Dialog, Field, InsertResult, maintenance, raft_servers};
use crate::model::event_log::{Kind, NewEntry};
use crate::model::operation::Operation;
use crate::model::panes::Pane;
use crate::model::task::TaskState;
use crate::model::{Model, Overlay, StatusMessage};
use crate::msg::{DemoAction, DemoFault, DialogKey, Effect};

/// Opens the dialog of an operation for the selected row, or reports why that is impossible.
pub(super) fn open(model: &mut Model, kind: OperationKind) -> Vec<Effect> {
    if let Some(why) = dialog::route_refusal(model, kind) {
        return reject(model, why);
    }
    match kind {
        OperationKind::Transfer | OperationKind::RemovePeer => return open_raft_dialog(model, kind),
        OperationKind::CreateKey | OperationKind::WriteKey | OperationKind::DeleteKey => {
            return key_values::open(model, kind);
        }
        OperationKind::Maintain => return open_maintenance(model),
        OperationKind::Task(task) => return task::open(model, task),
        _ => {}
    }
    let name = if kind == OperationKind::Join { Some(String::new()) } else { dialog::selected_member(model) };
    let Some(name) = name else {
        return reject(model, t!("no member is selected").to_owned());
    };
    if kind != OperationKind::Join {
        if model.members.pool == Pool::Wan && model.pane() == Pane::Members {
            return reject(model, t!("this works in the LAN pool only: press tab").to_owned());
        }
        if let Some(why) = dialog::unavailable_reason(model, kind, &name) {
            return reject(model, why);
        }
    }
    let mut dialog = Dialog::new(kind, name);
    if kind == OperationKind::Join && model.members.pool == Pool::Wan {
        dialog.pool = Pool::Wan;
    }
    if kind == OperationKind::Leave {
        let (address, identity) = dialog::node_agent_address(model, &dialog.subject);
        dialog.address = address;
        dialog.probe_result = identity.map(ProbeResult::Agent);
    }
    let probe = dialog.probe().filter(|_| dialog.probe_result.is_none());
    show(model, dialog);
    probe_effect(model, probe)
}

/// Opens the maintenance dialog for the selected row, or shows why there is none.
fn open_maintenance(model: &mut Model) -> Vec<Effect> {
    let Some((node, service)) = maintenance::target(model) else {
        let text = match model.pane() {
            Pane::Services => t!("no node or service instance is selected: press tab for the instances"),
            _ => t!("no node or service instance is selected"),
        };
        return reject(model, text.to_owned());
    };
    if let Some(why) = maintenance::unavailable_reason(model, &node) {
        return reject(model, why);
    }
    // A whole node takes one more key press than a service instance.
    let focus = if service.is_some() { Field::Do } else { Field::Cancel };
    let mut dialog = Dialog { service, focus, ..Dialog::new(OperationKind::Maintain, node) };
    let (address, identity) = dialog::node_agent_address(model, &dialog.subject);
    dialog.address = address;
    dialog.probe_result = identity.map(ProbeResult::Agent);
    dialog.enables = !maintenance::is_on(model, &dialog);
    let probe = dialog.probe().filter(|_| dialog.probe_result.is_none());
    show(model, dialog);
    probe_effect(model, probe)
}

/// Switches between the service instance and its whole node.
fn toggle_scope(model: &mut Model) {
    let Some(mut dialog) = model.dialog.take() else { return };
    dialog.is_whole_node = !dialog.is_whole_node;
    dialog.enables = !maintenance::is_on(model, &dialog);
    dialog.refresh(model);
    model.dialog = Some(dialog);
}

/// Opens the dialog for a leadership transfer or a peer removal.
fn open_raft_dialog(model: &mut Model, kind: OperationKind) -> Vec<Effect> {
    if let Some(why) = raft_servers::unavailable_reason(model, kind) {
        return reject(model, why);
    }
    let row = raft_servers::selected(model);
    let name = row.map(|row| row.name().to_owned()).unwrap_or_default();
    let id = row.filter(|row| row.in_raft).map(|row| row.id.clone());
    let mut dialog = match kind {
        OperationKind::Transfer => {
            let leader = model.raft.leader_name().unwrap_or_default().to_owned();
            Dialog { target: id, ..Dialog::new(kind, leader) }
        }
        _ => Dialog { server: id.unwrap_or_default(), ..Dialog::new(kind, name) },
    };
    if kind == OperationKind::Transfer && raft_servers::blocked_reason(&dialog, model).is_some() {
        dialog.target = None;
    }
    show(model, dialog);
    Vec::new()
}

pub(super) fn show(model: &mut Model, mut dialog: Dialog) {
    if !dialog.subject.is_empty()
        && let Some(node) = dialog::selected_member(model)
    {
        panes::pin(model, &node);
    }
    dialog.unread_since = model.now;
    dialog.datacenter.clone_from(&model.datacenter);
    dialog.refresh(model);
    model.overlay = Overlay::Dialog;
    model.overlay_top = 0;
    model.dialog = Some(dialog);
}

pub(super) fn reject(model: &mut Model, text: String) -> Vec<Effect> {
    model.status_message = Some(StatusMessage { at: model.now, mark: Mark::Warning, text });
    Vec::new()
}

fn probe_effect(model: &Model, probe: Option<AddressProbe>) -> Vec<Effect> {
    probe.map(|probe| Effect::Probe { agent: model.active, probe }).into_iter().collect()
}

/// Handles a key in the open dialog.
pub(super) fn key(model: &mut Model, key: DialogKey) -> Vec<Effect> {
    let Some(dialog) = &mut model.dialog else { return Vec::new() };
    if dialog.shows_task {
        return task_key(model, key);
    }
    if dialog.operation_id.is_some() {
        if key == DialogKey::Confirm {
            close(model);
        }
        return Vec::new();
    }
    let before = dialog.probe();
    match key {
        DialogKey::NextField => dialog.move_focus(1),
        DialogKey::PreviousField => dialog.move_focus(-1),
        DialogKey::Char(c) => return char_key(model, c),
        DialogKey::NextChoice => return next_choice(model),
        DialogKey::Backspace => {
            dialog.text_field().map(String::pop);
        }
        DialogKey::Clear => {
            if let Some(text) = dialog.text_field() {
                text.clear();
            }
        }
        DialogKey::Confirm => return confirm(model),
    }
    after_edit(model, before)
}

/// Handles a key in a dialog that shows the steps of a task.
fn task_key(model: &mut Model, key: DialogKey) -> Vec<Effect> {
    match (key, model.task.as_ref().map(|run| &run.state)) {
        (DialogKey::Char('y'), Some(TaskState::Asking { .. } | TaskState::Planned)) => return task::proceed(model),
        (DialogKey::Char('s'), _) => return task::stop(model),
        (DialogKey::Confirm, Some(TaskState::Ended { .. })) => close(model),
        _ => {}
    }
    Vec::new()
}

fn char_key(model: &mut Model, c: char) -> Vec<Effect> {
    let Some(dialog) = &mut model.dialog else { return Vec::new() };
    match (dialog.focus, c) {
        (Field::Pool | Field::Target, ' ' | 'h' | 'l') | (Field::Prune | Field::Scope, ' ') => next_choice(model),
        // With a reason field, these are letters of the reason.
        (Field::Scope, 'h' | 'l') if !dialog.takes_reason() => next_choice(model),
        (focus, 'y') if dialog.confirmation == Confirmation::Yes && focus != Field::Address => {
            if dialog.is_unlocked() {
                send(model)
            } else {
                Vec::new()
            }
        }
        _ => insert_char(model, c),
    }
}

/// Inserts a character as text, whatever has the focus.
pub(super) fn insert_char(model: &mut Model, c: char) -> Vec<Effect> {
    let Some(dialog) = &mut model.dialog else { return Vec::new() };
    let before = dialog.probe();
    if !c.is_control()
        && dialog.operation_id.is_none()
        && dialog.insert(c.encode_utf8(&mut [0; 4])) == InsertResult::NoTextField
    {
        // The user is typing without reading the question.
        dialog.unread_since = model.now;
    }
    after_edit(model, before)
}

/// Inserts pasted text, which is already cleaned.
pub(super) fn paste(model: &mut Model, text: &str) -> Vec<Effect> {
    let Some(dialog) = model.dialog.as_mut().filter(|dialog| dialog.operation_id.is_none()) else { return Vec::new() };
    let before = dialog.probe();
    let why = match dialog.insert(text) {
        InsertResult::Accepted => return after_edit(model, before),
        InsertResult::NoTextField => t!("paste ignored: no text field has the focus").to_owned(),
        InsertResult::TooLong => too_long(text),
    };
    reject(model, why)
}

/// Message for text that does not fit. Inserting only its beginning could yield another valid address.
pub(super) fn too_long(text: &str) -> String {
    t!("paste ignored: {count} characters are too long for this field", count = text.chars().count())
}

/// Selects the next option of the focused field.
fn next_choice(model: &mut Model) -> Vec<Effect> {
    let Some(dialog) = &mut model.dialog else { return Vec::new() };
    let before = dialog.probe();
    match dialog.focus {
        Field::Pool => dialog.pool = if dialog.pool == Pool::Lan { Pool::Wan } else { Pool::Lan },
        Field::Prune => dialog.prune = !dialog.prune,
        Field::Target => next_target(model),
        Field::Scope => toggle_scope(model),
        Field::Address | Field::Reason | Field::Cancel | Field::Do => {}
    }
    after_edit(model, before)
}

/// Probes a changed address and moves the focus to the action once the confirmation is complete.
fn after_edit(model: &mut Model, before: Option<AddressProbe>) -> Vec<Effect> {
    let Some(dialog) = &mut model.dialog else { return Vec::new() };
    if matches!(dialog.confirmation, Confirmation::Words(_)) && !matches!(dialog.focus, Field::Address | Field::Prune) {
        let is_typed = dialog.focus == Field::Cancel && !dialog.typed_confirmation.is_empty();
        if is_typed && dialog.is_unlocked() {
            dialog.focus = Field::Do;
        } else if dialog.focus == Field::Do && !dialog.is_unlocked() {
            dialog.focus = Field::Cancel;
        }
    }
    let probe = dialog.probe();
    if probe == before {
        return Vec::new();
    }
    dialog.probe_result = None;
    probe_effect(model, probe)
}

fn next_target(model: &mut Model) {
    let Some(mut dialog) = model.dialog.take() else { return };
    dialog.next_target(model);
    dialog.refresh(model);
    model.dialog = Some(dialog);
}

fn confirm(model: &mut Model) -> Vec<Effect> {
    let Some(dialog) = &mut model.dialog else { return Vec::new() };
    match dialog.focus {
        Field::Cancel => {
            close(model);
            Vec::new()
        }
        // In a join, Enter in the address field sends the request. In other fields and dialogs it moves on.
        Field::Address | Field::Pool
            if matches!(dialog.kind, OperationKind::Join | OperationKind::CreateKey) && dialog.is_unlocked() =>
        {
            send(model)
        }
        Field::Address
            if matches!(dialog.kind, OperationKind::Task(_)) && dialog.confirmation == Confirmation::Enter =>
        {
            send(model)
        }
        Field::Pool | Field::Prune | Field::Target | Field::Scope => next_choice(model),
        Field::Address | Field::Reason => {
            let before = dialog.probe();
            dialog.move_focus(1);
            after_edit(model, before)
        }
        // Enter does not replace the confirmation `y`.
        Field::Do if dialog.is_unlocked() && dialog.confirmation != Confirmation::Yes => send(model),
        Field::Do => Vec::new(),
    }
}

pub(super) fn close(model: &mut Model) {
    if model
        .dialog
        .as_ref()
        .is_some_and(|dialog| dialog.kind == OperationKind::WriteKey && dialog.operation_id.is_none())
    {
        model.keys.draft = None;
        let text = t!("not written: your text was discarded").to_owned();
        model.status_message = Some(StatusMessage { at: model.now, mark: Mark::Quiet, text });
    }
    let is_unanswered = |operation: &&Operation| operation.finished.is_none() && operation.accepted.is_none();
    if let Some(operation) = model.dialog.take().and_then(|dialog| dialog.operations(model).find(is_unanswered)) {
        let title = operation.title();
        let text = t!("{title}: stopped waiting, the change may still happen", title);
        model.status_message = Some(StatusMessage { at: model.now, mark: Mark::Warning, text });
    }
    model.overlay = Overlay::None;
    model.overlay_top = 0;
}

/// Sends the request after checking it against the current state.
fn send(model: &mut Model) -> Vec<Effect> {
    let Some(mut dialog) = model.dialog.take() else { return Vec::new() };
    dialog.refresh(model);
    if !dialog.is_unlocked() {
        model.dialog = Some(dialog);
        return Vec::new();
    }
    if let Some(why) = dialog.rejection(model) {
        model.dialog = Some(dialog);
        return reject(model, why);
    }
    if dialog.kind == OperationKind::CreateKey {
        model.overlay = Overlay::None;
        return key_values::edit_new(model, dialog.address.trim());
    }
    if let OperationKind::Task(task) = dialog.kind {
        let effects = task::begin(model, &dialog, task);
        model.dialog = Some(Dialog { shows_task: true, ..dialog });
        return effects;
    }
    let (to, requests) = dialog.requests(model);
    dialog.operation_id = Some(model.operations.next_id());
    let node = dialog.recipient(model).map(str::to_owned);
    let begin = |request| Effect::Send {
        id: operation::begin(model, &dialog, &to, &request),
        to: to.clone(),
        node: node.clone(),
        request,
    };
    let effects = requests.into_iter().map(begin).collect();
    dialog.focus = Field::Cancel;
    model.overlay_top = 0;
    model.dialog = Some(dialog);
    effects
}

/// Stores a probe result, unless the address has changed since.
pub(super) fn probed(model: &mut Model, probe: &AddressProbe, result: ProbeResult) -> bool {
    match &mut model.dialog {
        Some(dialog) if dialog.probe().as_ref() == Some(probe) => {
            dialog.probe_result = Some(result);
            true
        }
        _ => false,
    }
}

/// Re-evaluates the open dialog.
pub(super) fn refresh(model: &mut Model) {
    let Some(mut dialog) = model.dialog.take() else { return };
    dialog.refresh(model);
    model.dialog = Some(dialog);
}

/// Injects a fault into the selected demo node, without confirmation.
pub(super) fn demo(model: &mut Model, action: DemoAction) -> Vec<Effect> {
    match dialog::selected_member(model) {
        Some(node) => {
            // Keep the row selected: the next key may remove the fault after the rows have moved.
            panes::pin(model, &node);
            vec![Effect::Demo { node, action }]
        }
        None => reject(model, t!("no demo node is selected: press tab for the servers").to_owned()),
    }
}

pub(super) fn demo_done(
    model: &mut Model,
    at: WallTime,
    node: &str,
    result: Result<String, String>,
    faults: Vec<DemoFault>,
) -> bool {
    model.now = model.now.max(at);
    model.demo_faults = faults;
    let (mark, level, text) = match result {
        Ok(text) => (Mark::Warning, Level::Warn, text),
        Err(text) => (Mark::Unknown, Level::Info, text),
    };
    let text = format!("{node} {text}");
    model.status_message = Some(StatusMessage { at, mark, text: text.clone() });
    model.event_log.push(NewEntry { at, node: "you".into(), kind: Kind::Action, level, mark, text });
    true
}
