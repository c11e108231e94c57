//! Replaces the gossip key, in three steps.

use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;

use crate::messages::job::{Job, KeyringStep};
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Plan};
use crate::model::task::TaskState;

pub(crate) const DEFINITION: Definition = Definition {
    usage: |program, _| Some(format!("{program} keyring -install NEW, -use NEW, -remove OLD")),
    logs_steps: true,
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Rotate the gossip key"), |_| Ok(RotateKey.into()))
};

#[derive(Clone, Debug, PartialEq)]
pub struct RotateKey;

impl DialogAction for RotateKey {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::RotateKey)
    }

    fn button(&self) -> &'static str {
        t!("Begin")
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let effect = t!("Replaces the gossip key on all members; new agents then need the new one as `encrypt`.");
        let steps =
            t!("Three steps, each confirmed and checked: install a new key, encrypt with it, remove the others.");
        Body {
            effects: vec![marked(Mark::Warning, effect)],
            evidence: view.marked(Mark::Quiet, steps),
            ..Body::default()
        }
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Keyring(KeyringStep::Install)))
    }
}

/// The question that follows a step; `None` after the last one.
pub(crate) fn question_after(done: KeyringStep) -> Option<TaskState> {
    let (question, next) = match done {
        KeyringStep::Install => (t!("Next: all members encrypt with the new key."), KeyringStep::Use),
        KeyringStep::Use => (
            t!("Last: remove the other keys. An agent that is down now cannot return with its own."),
            KeyringStep::RemoveOthers,
        ),
        KeyringStep::RemoveOthers => return None,
    };
    Some(TaskState::Asking { question: question.to_owned(), job: Some(Job::Keyring(next)) })
}
