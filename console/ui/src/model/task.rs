//! The task that runs or has run last, with its steps. There is one at a time.

use shared_cluster::mark::Mark;
use shared_cluster::operation::Task;
use shared_time::WallTime;

use super::operation::Step;
use super::rollout::Rollout;
use crate::messages::job::Job;

/// The most steps that are kept of a task. It is far above those of the longest task, a deregistration with one step
/// for each instance.
const STEPS_MAX: usize = 2_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskState {
    /// The client runs this job.
    Running(Job),
    /// The task waits for the operator, who either lets this job run or has done the step by hand.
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
    /// Whether the operator has asked that no further job begins.
    pub is_stopping: bool,
}

impl TaskRun {
    pub fn new(task: Task, rollout: Option<Rollout>) -> Self {
        Self { task, state: TaskState::Waiting, steps: Vec::new(), rollout, is_stopping: false }
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, TaskState::Ended { .. })
    }

    /// Splits the steps of an ended task into the earlier ones and the result: its last failure with the steps after
    /// that, or else its last step. All steps of an answer are its result.
    pub fn split_at_result(&self) -> (&[Step], &[Step]) {
        if self.is_answer() {
            return (&[], &self.steps);
        }
        let has_failed = matches!(self.state, TaskState::Ended { has_failed: true, .. });
        let failure = self.steps.iter().rposition(|step| has_failed && step.mark == Mark::Failed);
        self.steps.split_at(failure.unwrap_or(self.steps.len().saturating_sub(1)))
    }

    /// Whether the task answers a question, and changes nothing.
    pub fn is_answer(&self) -> bool {
        matches!(self.task, Task::ExplainToken | Task::Datacenters)
    }

    pub fn step(&mut self, at: WallTime, mark: Mark, text: String) {
        self.steps.truncate(STEPS_MAX - 1);
        self.steps.push(Step { at, mark, text });
    }
}
