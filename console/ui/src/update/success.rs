//! A dialog whose whole result is one line of success closes itself, and leaves that line to the status line.
//!
//! The habit or the script that closes it with enter or esc must not act on the screen below: the first key after
//! the closing is dropped if it is one of these.

use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::dialog;
use crate::model::Model;
use crate::model::dialog::Dialog;
use crate::model::operation::Operation;
use crate::model::place::StatusMessage;
use crate::model::task::{TaskRun, TaskState};
use crate::text::text_width;

/// The columns of the status line that hold no text: its margins and its mark.
const STATUS_INDENT: usize = 4;

pub(super) fn close_dialog(model: &mut Model) {
    let Some(text) = result(model) else { return };
    dialog::set(model, None);
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Good, text: text.clone() });
    model.activity.success = Some(text);
    model.dirty = true;
}

/// Shows the result again, in answer to the key that was meant to close the dialog.
pub(super) fn repeat(model: &mut Model, result: &str) {
    let text = t!("finished: {result}", result);
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Good, text });
    model.dirty = true;
}

fn result(model: &Model) -> Option<String> {
    let fits = |text: &String| text_width::of(text) + STATUS_INDENT <= usize::from(model.width);
    match model.activity.dialog.as_ref()? {
        Dialog::Sent(ids) if ids.end - ids.start == 1 => {
            let operation = model.operations.find(ids.start)?;
            let text = result_of_operation(operation)?;
            [format!("{}: {text}", operation.title()), text.to_owned()].into_iter().find(fits)
        }
        Dialog::Running(dialog) if dialog.secret.is_none() && dialog.offered.is_none() => {
            result_of_task(model.activity.task.as_ref()?).map(str::to_owned).filter(fits)
        }
        _ => None,
    }
}

fn result_of_operation(operation: &Operation) -> Option<&str> {
    let [_sent, later @ ..] = &operation.steps[..] else { return None };
    // Wait for the response too: it may come after the effect, and may still be a refusal.
    let has_ended = operation.finished.is_some() && operation.accepted.is_some();
    let is_plain = later.iter().all(|step| step.mark == Mark::Good);
    if has_ended && is_plain { later.last().map(|step| step.text.as_str()) } else { None }
}

fn result_of_task(run: &TaskRun) -> Option<&str> {
    let [step] = &run.steps[..] else { return None };
    let has_succeeded = matches!(run.state, TaskState::Ended { has_failed: false, .. }) && step.mark == Mark::Good;
    (has_succeeded && !run.is_answer()).then_some(&step.text)
}
