//! The dialog of any action: opening, input, sending. The only place that sends a change request.

use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_events::Level;
use shared_i18n::t;
use shared_time::WallTime;

use super::{editor, forecast, key_plan, operation, reach, sequence, success, task};
use crate::cluster::event_log::{Kind, NewEntry};
use crate::messages::change_request::ProbedPort;
use crate::messages::job::NewSecret;
use crate::messages::{DemoAction, DemoFault, DialogKey, Effect};
use crate::model::Model;
use crate::model::actions::document::Document;
use crate::model::actions::own_agent::OwnAgent;
use crate::model::actions::{Opening, Plan};
use crate::model::dialog::{Dialog, Disclosure, Field, Form, InsertResult, TaskDialog};
use crate::model::operation::Operation;
use crate::model::place::{Overlay, StatusMessage};
use crate::model::task::{TaskRun, TaskState};
use crate::panes::selection;
use crate::panes::status::reject;
use crate::subjects::actions::{self, AnyAction};
use crate::subjects::keys::secret;
use crate::text::text_field::Edit;

/// Opens the dialog of an action for the selected row, or reports why that is impossible.
pub(super) fn open(model: &mut Model, kind: OperationKind) -> Vec<Effect> {
    let opening = actions::definition(kind).try_open(model);
    let opened = if let Ok(Opening::Dialog(action)) = &opening { action.get().kind() } else { kind };
    // Only one task can run at a time.
    let is_busy = model.activity.task.as_ref().is_some_and(|run| !run.has_ended());
    if is_busy && matches!(opened, OperationKind::Task(_)) {
        show_task(model);
        return Vec::new();
    }
    match opening {
        Ok(Opening::Document(action)) => {
            show(model, *action);
            with_form(model, |form, _| form.is_editor_due = true);
            Vec::new()
        }
        Ok(Opening::Dialog(action)) => {
            show(model, *action);
            reach::due_search(model)
        }
        Ok(Opening::Editor(draft)) => editor::open(model, draft),
        Err(refusal) => reject(model, refusal.to_string()),
    }
}

pub(crate) fn show(model: &mut Model, action: AnyAction) {
    if !action.get().subject().is_empty()
        && let Some(node) = model.selected_node()
    {
        selection::pin(model, &node);
    }
    model.activity.forecast = None;
    let form = Form::new(model, action);
    set(model, Some(Dialog::Asking(Box::new(form))));
}

/// Shows the steps of the running task.
pub(crate) fn show_task(model: &mut Model) {
    if !matches!(model.activity.dialog, Some(Dialog::Running(_))) {
        set(model, Some(Dialog::Running(TaskDialog::default())));
    }
}

pub(super) fn set(model: &mut Model, dialog: Option<Dialog>) {
    model.place.overlay = if dialog.is_some() { Overlay::Dialog } else { Overlay::None };
    model.place.overlay_top = 0;
    model.activity.dialog = dialog;
}

/// Handles a key in the open dialog, or the answer to the offer of a screen.
pub(super) fn key(model: &mut Model, key: DialogKey) -> Vec<Effect> {
    match &model.activity.dialog {
        Some(Dialog::Asking(_)) => return form_key(model, key),
        None if key == DialogKey::Accept => return reach::accept(model),
        None if key == DialogKey::Refuse => return reach::refuse(model),
        Some(Dialog::Running(_)) => return task_key(model, key),
        Some(Dialog::Sent(_)) if key == DialogKey::Confirm => close(model),
        Some(Dialog::Sent(ids)) if key == DialogKey::Char('s') => sequence::stop(model, ids.clone()),
        Some(Dialog::Sent(_)) | None => {}
    }
    Vec::new()
}

/// Handles a key in a dialog that shows the steps of a task.
fn task_key(model: &mut Model, key: DialogKey) -> Vec<Effect> {
    let Some(Dialog::Running(dialog)) = &mut model.activity.dialog else { return Vec::new() };
    match (key, model.activity.task.as_ref().map(|run| &run.state)) {
        (DialogKey::Char('y'), Some(TaskState::Asking { .. } | TaskState::Planned)) => return task::proceed(model),
        (DialogKey::Char('y'), Some(TaskState::Applying)) => return key_plan::confirm_exit(model),
        (DialogKey::Char('q'), Some(TaskState::Applying)) => key_plan::ask_before(model, Effect::Quit),
        (DialogKey::Char('s'), _) => return task::stop(model),
        (DialogKey::Char('u'), _) if let Some((_, disclosure)) = &mut dialog.secret => *disclosure = Disclosure::Shown,
        (DialogKey::Char('c'), _) if let Some((secret, disclosure)) = &mut dialog.secret => {
            *disclosure = Disclosure::Copied;
            return vec![Effect::Copy(secret.reveal().to_owned())];
        }
        (DialogKey::Char('e'), Some(TaskState::Ended { has_failed: true, .. }))
            if let Some(action) = dialog.retry().cloned() =>
        {
            show(model, action)
        }
        (DialogKey::Char('X'), Some(TaskState::Ended { has_failed: false, .. }))
            if let Some(action) = dialog.sequel() =>
        {
            show(model, action)
        }
        (DialogKey::Confirm, Some(TaskState::Ended { .. })) if !dialog.has_unread_secret() => close(model),
        _ => {}
    }
    Vec::new()
}

/// Stores the secret of a new token, but only in the open dialog of the task that has created it.
pub(super) fn token_created(model: &mut Model, secret: NewSecret) -> bool {
    if let Some(Dialog::Running(dialog)) = &mut model.activity.dialog {
        dialog.secret = Some((secret, Disclosure::Hidden));
    }
    true
}

fn open_editor(model: &mut Model) -> Option<Effect> {
    let Document { name, text, .. } = model.form()?.action.get().document(model)?;
    model.form_mut()?.is_editor_due = false;
    Some(Effect::Edit { name, text })
}

/// Takes the text from the editor, or `None` if it is unchanged. The dialog then asks for confirmation anew, since the
/// editor may have been open for long.
pub(crate) fn edited(model: &mut Model, text: Option<String>) {
    let Some(mut action) = model.form().map(|form| form.action.clone()) else { return };
    if let Some(text) = text {
        action.get_mut().set_document(model, text);
    }
    show(model, action);
}

fn form_key(model: &mut Model, key: DialogKey) -> Vec<Effect> {
    let now = model.cluster.now;
    let Some(form) = model.form_mut() else { return Vec::new() };
    let closes = key == DialogKey::Confirm && form.focus == Field::Cancel;
    form.was_warned &= closes;
    let Some(form) = model.form() else { return Vec::new() };
    let is_on_choice = matches!(form.focus, Field::Choice | Field::Checkbox);
    let letters_choose = form.focus == Field::Choice && !form.has_field(Field::Remark);
    match key {
        DialogKey::NextField => input(model, |form, _| form.move_focus(1)),
        DialogKey::PreviousField => input(model, |form, _| form.move_focus(-1)),
        DialogKey::Char(' ') | DialogKey::Edit(Edit::Left | Edit::Right) if is_on_choice => next_choice(model),
        DialogKey::Char('h' | 'l') if letters_choose => next_choice(model),
        DialogKey::Char('y') if form.is_sent_by_key() => {
            let is_unlocked = form.is_unlocked();
            with_form(model, |form, _| form.note_key(now));
            if is_unlocked { send(model) } else { Vec::new() }
        }
        DialogKey::Char('e') if form.is_edited_by_letter() => Vec::from_iter(open_editor(model)),
        DialogKey::Char('u') if secret::draft_in_dialog(model).is_some() => {
            secret::toggle(model);
            Vec::new()
        }
        DialogKey::Char(c) => insert_char(model, c),
        DialogKey::Edit(edit) => input(model, |form, _| {
            if let Some(field) = form.text_field() {
                field.edit(edit);
            }
        }),
        DialogKey::Confirm => confirm(model),
        DialogKey::Accept if let Some(action) = form.action.get().advised() => {
            show(model, action);
            Vec::new()
        }
        DialogKey::Accept => reach::accept(model),
        DialogKey::Refuse => reach::refuse(model),
    }
}

/// Inserts a character as text, whatever has the focus.
pub(super) fn insert_char(model: &mut Model, c: char) -> Vec<Effect> {
    input(model, |form, model| {
        if !c.is_control() && form.insert(c.encode_utf8(&mut [0; 4]), model.cluster.now) == InsertResult::NoTextField {
            // The user is typing without reading the question, so confirmations are ignored for a moment.
            form.unread_since = model.cluster.now;
        }
    })
}

/// Inserts pasted text, which is already cleaned.
pub(super) fn paste(model: &mut Model, text: &str) -> Vec<Effect> {
    let mut result = InsertResult::Accepted;
    let effects = input(model, |form, model| result = form.insert(text, model.cluster.now));
    let why = match result {
        InsertResult::Accepted => return effects,
        InsertResult::NoTextField => t!("paste ignored: no text field has the focus").to_owned(),
        InsertResult::TooLong => too_long(text),
    };
    reject(model, why)
}

/// Message for text that does not fit. Inserting only its beginning could yield another valid address.
pub(super) fn too_long(text: &str) -> String {
    t!("paste ignored: {count} characters are too long for this field", count = text.chars().count())
}

fn next_choice(model: &mut Model) -> Vec<Effect> {
    input(model, |form, model| {
        form.action.get_mut().next_choice(model);
        form.refresh(model);
    })
}

/// Changes the open form, with the rest of the model at hand.
fn with_form<T>(model: &mut Model, change: impl FnOnce(&mut Form, &Model) -> T) -> Option<T> {
    let mut dialog = model.activity.dialog.take();
    let result = if let Some(Dialog::Asking(form)) = &mut dialog { Some(change(form, model)) } else { None };
    model.activity.dialog = dialog;
    result
}

/// Changes each own agent of the open form.
pub(super) fn with_agents(model: &mut Model, mut change: impl FnMut(&mut OwnAgent, &Model)) {
    with_form(model, |form, model| {
        form.action.get_mut().own_agents_mut().into_iter().for_each(|agent| change(agent, model));
        form.keep_focus_on_a_field();
    });
}

/// Applies the user's input, and checks a changed address.
fn input(model: &mut Model, change: impl FnOnce(&mut Form, &Model)) -> Vec<Effect> {
    let probe = with_form(model, |form, model| {
        let before = form.action.get().probe();
        let focus = form.focus;
        change(form, model);
        form.action.get_mut().own_agents_mut().into_iter().for_each(OwnAgent::follow_field);
        form.follow_typed_words(focus);
        let addresses = form.action.get().probe();
        if addresses == before {
            return None;
        }
        form.action.get_mut().set_probed_ports(Vec::new());
        (!addresses.is_empty()).then_some(Effect::Probe(addresses))
    });
    probe.flatten().into_iter().chain(reach::due_search(model)).collect()
}

fn confirm(model: &mut Model) -> Vec<Effect> {
    let Some(form) = model.form() else { return Vec::new() };
    let sends = form.is_sent_by_enter();
    let awaits_unlocking = !form.typed_confirmation.value().is_empty() && !form.is_unlocked();
    match form.focus {
        Field::Cancel | Field::Edit if form.is_mistyped() => {
            reject(model, t!("the typed text differs: correct it, or C-u erases it").to_owned())
        }
        Field::Cancel if form.has_mistyped_count() => {
            with_form(model, |form, _| form.typed_confirmation.edit(Edit::Clear));
            reject(model, t!("that is not the number of the keys: y confirms").to_owned())
        }
        Field::Cancel if awaits_unlocking => {
            reject(model, t!("the action is not confirmed yet: esc cancels").to_owned())
        }
        Field::Cancel => {
            let text = t!("cancelled: nothing was changed").to_owned();
            model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Quiet, text });
            close(model);
            Vec::new()
        }
        Field::Edit => Vec::from_iter(open_editor(model)),
        _ if sends && form.is_unlocked() => send(model),
        Field::Do => Vec::new(),
        Field::Text(_) if sends => send(model),
        Field::Text(_) | Field::Remark => input(model, |form, model| form.leave_field(model.cluster.now)),
        Field::Choice | Field::Checkbox => next_choice(model),
    }
}

/// Names what closing the dialog would lose, unless the operator was told already.
fn take_warning(model: &mut Model) -> Option<&'static str> {
    let activity = &model.activity;
    let has_failed =
        activity.task.as_ref().is_some_and(|run| matches!(run.state, TaskState::Ended { has_failed: true, .. }));
    let has_edit = |action: &AnyAction| action.get().document(model).is_some_and(|document| document.is_edited);
    let edit = t!("your edit is not written: esc again discards it");
    let warning = match activity.dialog.as_ref()? {
        Dialog::Asking(form) if has_edit(&form.action) => edit,
        Dialog::Running(task) if task.has_unread_secret() => t!("you have not seen the secret: esc again forgets it"),
        Dialog::Running(task) if has_failed && task.retry().is_some_and(has_edit) => edit,
        _ => return None,
    };
    match model.activity.dialog.as_mut()? {
        Dialog::Asking(form) if !form.was_warned => form.warn(),
        Dialog::Running(task) if !task.was_warned => task.was_warned = true,
        _ => return None,
    }
    Some(warning)
}

pub(super) fn close(model: &mut Model) {
    if let Some(warning) = take_warning(model) {
        reject(model, warning.to_owned());
        return;
    }
    editor::discard(model);
    match model.activity.dialog.take() {
        Some(Dialog::Sent(ids)) => {
            let is_unanswered = |operation: &&Operation| {
                operation.finished.is_none() && operation.accepted.is_none() && operation.queued.is_none()
            };
            if let Some(operation) = ids.filter_map(|id| model.operations.find(id)).find(is_unanswered) {
                let title = operation.title();
                let text = t!("{title}: stopped waiting, the change may still happen", title);
                model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Warning, text });
            }
        }
        Some(Dialog::Asking(_) | Dialog::Running(_)) | None => {}
    }
    set(model, None);
}

/// Carries out the action after checking it against the current state.
fn send(model: &mut Model) -> Vec<Effect> {
    refresh(model);
    let Some(form) = model.form().filter(|form| form.is_unlocked()) else { return Vec::new() };
    if let Some(why) = form.rejection(model) {
        return reject(model, why);
    }
    let Some(plan) = form.action.get().plan(model) else { return Vec::new() };
    let mut action = form.action.clone();
    let confirmation = form.confirmation.clone();
    action.get_mut().begin(model);
    actions::definition(action.get().kind()).marks.clear(model);
    if let OperationKind::Task(task) = action.get().kind() {
        model.activity.task = Some(TaskRun::new(task, None));
        let offered = if let Plan::RunAndOffer(_, offered) = &plan { Some(offered.clone()) } else { None };
        let dialog = TaskDialog { action: Some(Box::new(action.clone())), offered, ..TaskDialog::default() };
        set(model, Some(Dialog::Running(dialog)));
    }
    let first = model.operations.next_id();
    match plan {
        Plan::Sequence(parts) => {
            let effect = sequence::begin(model, &action, &parts, &confirmation);
            set(model, Some(Dialog::Sent(first..model.operations.next_id())));
            Vec::from_iter(effect)
        }
        Plan::Send(delivery) => {
            let effects =
                delivery.requests.iter().map(|request| operation::begin(model, &action, &delivery, request)).collect();
            set(model, Some(Dialog::Sent(first..model.operations.next_id())));
            effects
        }
        Plan::Run(job) | Plan::RunAndOffer(job, _) => task::run(model, job),
        Plan::Apply(application) => key_plan::begin(model, application),
        Plan::Restart(rollout) => task::restart(model, rollout),
        Plan::Migrate => task::migrate(model),
        Plan::Editor(draft) => {
            set(model, None);
            editor::open(model, draft)
        }
    }
}

/// Stores the result of a probe, unless the addresses have changed since.
pub(super) fn probed(model: &mut Model, addresses: &[String], ports: Vec<ProbedPort>) -> bool {
    let Some(form) = model.form_mut().filter(|form| form.action.get().probe() == addresses) else { return false };
    form.action.get_mut().set_probed_ports(ports);
    true
}

/// Re-evaluates the open dialog.
pub(super) fn refresh(model: &mut Model) {
    with_form(model, Form::refresh);
    success::close_dialog(model);
}

/// The effects of dialogs that are due without a key press, such as the next request of a batch, a forecast or the
/// search for an agent.
pub(super) fn effects(model: &mut Model) -> Vec<Effect> {
    let mut effects = sequence::advance(model);
    effects.extend(forecast::request(model));
    effects.extend(reach::due_search(model));
    effects.extend(reach::due_save(model));
    effects.extend(model.cluster.private.keys.due_exit.take());
    if model.form().is_some_and(|form| form.is_editor_due) {
        effects.extend(open_editor(model));
    }
    effects
}

/// Injects a fault into the selected demo node, without confirmation.
pub(super) fn demo(model: &mut Model, action: DemoAction) -> Vec<Effect> {
    match model.selected_node() {
        Some(node) => {
            // Keep the row selected: the next key may remove the fault after the rows have moved.
            selection::pin(model, &node);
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
    model.cluster.now = model.cluster.now.max(at);
    model.demo.faults = faults;
    let (mark, level, text) = match result {
        Ok(text) => (Mark::Warning, Level::Warn, text),
        Err(text) => (Mark::Unknown, Level::Info, text),
    };
    let text = format!("{node} {text}");
    model.place.status_message = Some(StatusMessage { at, mark, text: text.clone() });
    model.cluster.event_log.push(NewEntry { at, node: "you".into(), kind: Kind::Action, level, mark, text });
    true
}
