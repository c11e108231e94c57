//! The task that runs or has run last, with its steps. There is one at a time.

use shared_cluster::mark::Mark;
use shared_cluster::operation::Task;
use shared_time::WallTime;

use super::operation::Step;
use super::rollout::Rollout;
use crate::job::Job;

/// Far above the steps of the longest task: a deregistration has one for each instance.
const STEPS_MAX: usize = 2_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskState {
    /// The client runs this job.
    Running(Job),
    /// Waits for the operator, who then lets this job run, or else has done the step by hand.
    Asking {
        question: String,
        job: Option<Job>,
    },
    /// The client applies a plan of keys.
    Applying,
    /// Waits for the next event of a migration.
    Migrating,
    /// Waits for the operator to confirm the plan of a migration.
    Planned,
    /// Waits for the cluster.
    Waiting,
    Ended {
        at: WallTime,
        has_failed: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskRun {
    pub task: Task,
    pub state: TaskState,
    pub steps: Vec<Step>,
    pub rollout: Option<Rollout>,
    /// The operator wants no further job to begin.
    pub is_stopping: bool,
}

impl TaskRun {
    pub fn new(task: Task, rollout: Option<Rollout>) -> Self {
        Self { task, state: TaskState::Waiting, steps: Vec::new(), rollout, is_stopping: false }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, TaskState::Ended { .. })
    }

    pub fn step(&mut self, at: WallTime, mark: Mark, text: String) {
        self.steps.truncate(STEPS_MAX - 1);
        self.steps.push(Step { at, mark, text });
    }
}
