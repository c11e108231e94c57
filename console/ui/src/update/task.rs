//! Runs a task: begins it, takes the outcomes of its jobs and the answers of the operator, and decides the next step.

use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_events::Level;
use shared_i18n::t;
use shared_time::WallTime;

use super::discovery;
use crate::cluster::event_log::{Kind, NewEntry};
use crate::messages::Effect;
use crate::messages::connection::{AgentId, Route};
use crate::messages::job::{Job, MigrationEvent, Outcome};
use crate::model::rollout::{Move, QuorumCheck, RestartOptions, Rollout};
use crate::model::task::{TaskRun, TaskState};
use crate::model::{Model, process};
use crate::subjects::actions;
use crate::subjects::datacenter::rotate_key;

/// Starts a rolling restart. It has no first job, because [`advance`] checks the cluster first.
pub(super) fn restart(model: &mut Model, rollout: Rollout) -> Vec<Effect> {
    if let Some(run) = &mut model.activity.task {
        run.rollout = Some(rollout);
    }
    Vec::new()
}

/// Starts a task without a dialog, for a verb.
pub fn begin(model: &mut Model, run: TaskRun) {
    model.activity.task = Some(run);
}

pub(super) fn migrate(model: &mut Model) -> Vec<Effect> {
    set_state(model, TaskState::Migrating);
    vec![Effect::PlanMigration { discover: model.setup.discover }]
}

pub(super) fn run(model: &mut Model, job: Job) -> Vec<Effect> {
    set_state(model, TaskState::Running(job.clone()));
    vec![Effect::Run { agent: agent_with_token(model), job }]
}

/// The agent through which a task runs. With ACLs it must be one that gets the token, which a server from the member
/// list may not.
pub(crate) fn agent_with_token(model: &Model) -> AgentId {
    if model.cluster.has_access_control() { discovery::given_agent(model) } else { model.cluster.active }
}

pub(crate) fn set_state(model: &mut Model, state: TaskState) {
    if let Some(run) = &mut model.activity.task {
        run.state = state;
    }
}

fn step(model: &mut Model, mark: Mark, text: String) {
    let at = model.cluster.now;
    let Some(run) = &mut model.activity.task else { return };
    let level = if matches!(mark, Mark::Failed | Mark::Warning) { Level::Warn } else { Level::Info };
    if actions::definition(OperationKind::Task(run.task)).logs_steps {
        model.cluster.event_log.push(NewEntry {
            at,
            node: "you".into(),
            kind: Kind::Action,
            level,
            mark,
            text: text.clone(),
        });
    }
    run.step(at, mark, text);
    model.dirty = true;
}

fn end(model: &mut Model, has_failed: bool) {
    let remaining =
        model.activity.task.as_ref().and_then(|run| run.rollout.as_ref()).map(|it| it.remaining().join(" "));
    if let Some(remaining) = remaining.filter(|remaining| !remaining.is_empty()) {
        step(model, Mark::Warning, t!("stopped; not restarted: {remaining}", remaining));
    }
    set_state(model, TaskState::Ended { at: model.cluster.now, has_failed });
}

pub(crate) fn job_done(model: &mut Model, at: WallTime, outcome: Outcome) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    let state = model.activity.task.as_ref().map(|run| run.state.clone());
    if state == Some(TaskState::Running(Job::QuorumCheck)) {
        let result = outcome.into_iter().next().map_or(QuorumCheck::Complete, |(_, why)| QuorumCheck::Incomplete(why));
        resume(model, |rollout| rollout.quorum_checked(result));
        return true;
    }
    let has_written_keys = matches!(state, Some(TaskState::Applying | TaskState::Running(Job::RestoreSnapshot { .. })));
    if has_written_keys {
        // An open history or backup reads the cluster again, even if no frame was drawn while the job ran.
        model.cluster.private.keys.reading = None;
    }
    let has_failed = outcome.iter().any(|(mark, _)| *mark == Mark::Failed);
    outcome.into_iter().for_each(|(mark, text)| step(model, mark, text));
    match state {
        _ if has_failed => end(model, true),
        Some(TaskState::Running(Job::Keyring(done))) if let Some(question) = rotate_key::question_after(done) => {
            set_state(model, question)
        }
        Some(TaskState::Running(Job::AuthorizeTransfer)) => {
            resume(model, |rollout| rollout.needs_authorization = false)
        }
        Some(TaskState::Running(Job::Transfer { .. })) => set_state(model, TaskState::Waiting),
        Some(TaskState::Running(Job::Exec { .. })) => resume(model, Rollout::restarted),
        _ => end(model, false),
    }
    true
}

pub(super) fn migration_event(model: &mut Model, at: WallTime, event: MigrationEvent) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    match event {
        MigrationEvent::Step(mark, text) => step(model, mark, text),
        MigrationEvent::Planned => set_state(model, TaskState::Planned),
        MigrationEvent::Ended { has_failed } => end(model, has_failed),
    }
    true
}

/// Gives the result of a step to the rolling restart, which then decides the next one.
fn resume(model: &mut Model, apply: impl FnOnce(&mut Rollout)) {
    if let Some(rollout) = model.activity.task.as_mut().and_then(|run| run.rollout.as_mut()) {
        apply(rollout);
    }
    set_state(model, TaskState::Waiting);
}

/// Continues the task after the operator has answered its question.
pub fn proceed(model: &mut Model) -> Vec<Effect> {
    match model.activity.task.as_ref().map(|run| run.state.clone()) {
        Some(TaskState::Asking { job: Some(job), .. }) => return run(model, job),
        Some(TaskState::Asking { job: None, .. }) => resume(model, Rollout::restarted),
        Some(TaskState::Planned) => {
            set_state(model, TaskState::Migrating);
            return vec![Effect::ConfirmMigration];
        }
        _ => {}
    }
    Vec::new()
}

/// Ends the task, at once or after the running job, which is not aborted because it may be in the middle of an upgrade.
pub fn stop(model: &mut Model) -> Vec<Effect> {
    let Some(run) = &mut model.activity.task else { return Vec::new() };
    run.is_stopping = true;
    match run.state {
        TaskState::Waiting | TaskState::Asking { .. } => {
            step(model, Mark::Warning, t!("stopped by you").to_owned());
            end(model, true);
        }
        TaskState::Migrating | TaskState::Planned => return vec![Effect::InterruptMigration],
        TaskState::Applying => return vec![Effect::StopPlan],
        TaskState::Running(_) | TaskState::Ended { .. } => {}
    }
    Vec::new()
}

/// Has the client watch the processes of HashiCorp's servers while a rolling restart runs, and stop when it ends.
pub(super) fn watch_processes(model: &mut Model) -> Option<Effect> {
    let is_rolling = model.activity.task.as_ref().is_some_and(|run| run.rollout.is_some() && !run.has_ended());
    let wanted = if is_rolling { process::polled_agents(model) } else { Vec::new() };
    if wanted == model.cluster.process_watch {
        return None;
    }
    model.cluster.agents.iter_mut().for_each(|agent| agent.allocations = None);
    model.cluster.process_watch.clone_from(&wanted);
    Some(Effect::WatchProcesses(wanted))
}

/// Handles a closed port of a watched agent. Only the agent's own port counts, because that of a tunnel can close while
/// the server runs.
pub(super) fn port_closed(model: &mut Model, agent: AgentId) -> bool {
    let is_own_port = model.cluster.agent_mut(agent).is_some_and(|agent| agent.route == Route::Direct);
    let node = model.cluster.node_of(agent).to_owned();
    if is_own_port && let Some(rollout) = model.activity.task.as_mut().and_then(|run| run.rollout.as_mut()) {
        rollout.saw_stopped(&node);
    }
    false
}

pub(super) fn allocations(model: &mut Model, agent: AgentId, count: Option<u64>) -> bool {
    model.cluster.agent_mut(agent).is_some_and(|agent| std::mem::replace(&mut agent.allocations, count) != count)
}

/// Carries out the next move of a rolling restart, if one is waiting for the cluster.
pub(super) fn advance(model: &mut Model) -> Vec<Effect> {
    if let Some(mut run) = model.activity.task.take() {
        run.rollout.iter_mut().for_each(|rollout| rollout.observe(model));
        model.activity.task = Some(run);
    }
    if model.activity.task.as_ref().is_some_and(|run| run.is_stopping) {
        stop(model);
    }
    let waiting = model.activity.task.as_ref().filter(|run| run.state == TaskState::Waiting);
    let Some(mut rollout) = waiting.and_then(|run| run.rollout.clone()) else { return Vec::new() };
    let next = rollout.next(model);
    let RestartOptions { command, limit_us, .. } = rollout.options.clone();
    let is_attached = rollout.is_attached;
    let Some(task) = &mut model.activity.task else { return Vec::new() };
    task.rollout = Some(rollout);
    match next {
        Move::Wait(why) => {
            let text = t!("waiting: {why}", why);
            let mut recent = task.steps.iter().rev().take_while(|step| step.mark == Mark::Quiet);
            if recent.all(|step| step.text != text) {
                step(model, Mark::Quiet, text);
            }
        }
        Move::Authorize => return run(model, Job::AuthorizeTransfer),
        Move::QuorumCheck => return run(model, Job::QuorumCheck),
        Move::Returned { node, was_seen: false } => {
            step(model, Mark::Warning, t!("{node} is healthy; its restart was not verified", node));
        }
        Move::Returned { node, .. } => {
            step(model, Mark::Good, t!("{node} is healthy, and the cluster can lose a server", node))
        }
        Move::Transfer { to, id } => {
            step(model, Mark::Candidate, t!("transferring the leadership to {to}", to));
            return run(model, Job::Transfer { to: id });
        }
        Move::Restart { node, address, is_leading } => {
            if is_leading {
                step(
                    model,
                    Mark::Warning,
                    t!("this version cannot transfer the leadership: there will be an election").to_owned(),
                );
            }
            step(model, Mark::Candidate, t!("restarting {node} ({address})", node, address));
            let Some(command) = command else {
                let question = t!("Restart or upgrade {node} now. Continue when its process has started again.", node);
                set_state(model, TaskState::Asking { question, job: None });
                return Vec::new();
            };
            return run(model, Job::Exec { command, node, address, limit_us, is_attached });
        }
        Move::Done => {
            step(model, Mark::Good, t!("all servers are done").to_owned());
            end(model, false);
        }
        Move::Stop(why) => {
            step(model, Mark::Failed, why);
            end(model, true);
        }
    }
    Vec::new()
}
