//! Follows the plan that the client applies, keeps its record, and asks before the operator leaves it.

use std::sync::Arc;

use console_plan::journal::Journal;
use shared_time::WallTime;

use super::{Application, Exit, Intent, PlanEvent, Record};
use crate::model::Model;
use crate::model::dialog::Dialog;
use crate::model::task::TaskState;
use crate::msg::Effect;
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
                if journal.has_effect() {
                    keys.undo = record(&application, *journal).map(Arc::new);
                }
                if let Some(Exit::Confirmed(effect)) = application.exit {
                    keys.due_exit = Some(*effect);
                }
            }
            task::job_done(model, at, outcome);
        }
    }
    true
}

fn record(application: &Application, journal: Journal) -> Option<Record> {
    let is_finished = journal.rest().is_empty();
    // A finished undo leaves no record, so that a second `U` does not repeat what the first has taken back.
    let is_undone = is_finished && application.intent == Intent::Undo;
    if is_undone || !application.proposal.has_all_steps() {
        return None;
    }
    let interrupted = (!is_finished).then(|| application.intent.clone());
    Some(Record { subject: application.subject.clone(), journal, interrupted })
}

/// Holds back an effect that would cut a running plan off, and asks the operator first. If the effect is repeated at
/// that question it passes, since the agent may never answer.
pub(crate) fn guard_exit(model: &mut Model, effects: &mut Vec<Effect>) {
    let private = &model.cluster.private;
    let Some(application) = &private.keys.application else { return };
    let is_repeated = application.exit.is_some() && matches!(private.dialog, Some(Dialog::Running(_)));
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

/// Stops the plan and then leaves, if the operator was asked for that.
pub(crate) fn confirm_exit(model: &mut Model) -> Vec<Effect> {
    let Some(application) = &mut model.cluster.private.keys.application else { return Vec::new() };
    let Some(Exit::Asked(effect)) = &application.exit else { return Vec::new() };
    application.exit = Some(Exit::Confirmed(effect.clone()));
    task::stop(model)
}
