//! Follows the plan that the client applies, keeps its record, and asks before the operator leaves it.

use std::sync::Arc;

use console_plan::journal::Journal;
use console_plan::object::Kind;
use shared_time::WallTime;

use crate::cluster::keys::application::{Application, Exit};
use crate::messages::Effect;
use crate::messages::key_plan::{Intent, PlanEvent, Record};
use crate::model::Model;
use crate::model::dialog::Dialog;
use crate::model::task::TaskState;
use crate::subjects::answer::kind::ANSWER;
use crate::update::{dialog, task};

pub(crate) fn begin(model: &mut Model, application: Application) -> Vec<Effect> {
    let effect = Effect::Apply { agent: task::agent_with_token(model), proposal: application.proposal.clone() };
    model.cluster.private.keys.application = Some(application);
    task::set_state(model, TaskState::Applying);
    vec![effect]
}

pub(crate) fn event(model: &mut Model, at: WallTime, event: PlanEvent) -> bool {
    let keys = &mut model.cluster.private.keys;
    match event {
        PlanEvent::Progress(done) => keys.application.iter_mut().for_each(|application| application.done = done),
        PlanEvent::Ended { journal, outcome } => {
            if let Some(application) = keys.application.take() {
                // An undo restores only keys, so a plan without any leaves the earlier record in place.
                if journal.has_effect() && journal.plan().steps.iter().any(|step| step.name.kind == Kind::Key) {
                    keys.undo = record(&application, *journal).map(Arc::new);
                }
                if let Some(Exit::Confirmed(effect)) = application.exit {
                    keys.due_exit = Some(*effect);
                }
            }
            if model.focused() == &ANSWER {
                model.cluster.private.inquiry.ask_again();
            }
            task::job_done(model, at, outcome);
        }
    }
    true
}

fn record(application: &Application, journal: Journal) -> Option<Record> {
    let is_finished = journal.rest().is_empty();
    // A finished undo leaves no record. Otherwise a second `U` would undo the undo, and so repeat the original change.
    let is_undone = is_finished && application.intent == Intent::Undo;
    if is_undone || !application.proposal.has_all_steps() {
        return None;
    }
    let interrupted = (!is_finished).then(|| application.intent.clone());
    let history_note = application.proposal.history_note.clone();
    Some(Record { subject: application.subject.clone(), journal, interrupted, history_note })
}

/// Holds back an effect that quits or opens another cluster while a plan is running, and asks the operator first. If
/// the operator repeats the effect at that question, it is let through, since the agent may never answer.
pub(crate) fn guard_exit(model: &mut Model, effects: &mut Vec<Effect>) {
    let private = &model.cluster.private;
    let Some(application) = &private.keys.application else { return };
    let is_repeated = application.exit.is_some() && matches!(model.activity.dialog, Some(Dialog::Running(_)));
    let is_exit = |effect: &Effect| matches!(effect, Effect::Quit | Effect::OpenContext(_) | Effect::OpenDatacenter(_));
    if !is_repeated && let Some(at) = effects.iter().position(is_exit) {
        ask_before(model, effects.remove(at));
    }
}

pub(crate) fn ask_before(model: &mut Model, exit: Effect) {
    if let Some(application) = &mut model.cluster.private.keys.application {
        application.exit = Some(Exit::Asked(Box::new(exit)));
        model.past = None;
        dialog::show_task(model);
    }
}

/// Handles the operator's confirmation of a held-back exit: stops the plan, after which the exit happens. Does nothing
/// if no exit waits for a confirmation.
pub(crate) fn confirm_exit(model: &mut Model) -> Vec<Effect> {
    let Some(application) = &mut model.cluster.private.keys.application else { return Vec::new() };
    let Some(Exit::Asked(effect)) = &application.exit else { return Vec::new() };
    application.exit = Some(Exit::Confirmed(effect.clone()));
    task::stop(model)
}
