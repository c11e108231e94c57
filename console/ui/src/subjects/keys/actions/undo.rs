//! Takes back the last change of a key that was made here.

use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_text::t;

use crate::actions::{Definition, DialogAction, Opening, Plan};
use crate::job::Job;
use crate::model::Model;
use crate::view::dialog::{DialogView, Line};

pub(crate) const DEFINITION: Definition = Definition::new(|| t!("Undo"), open);

#[derive(Clone, Debug, PartialEq)]
pub struct Undo {
    key: String,
}

fn open(model: &Model) -> Result<Opening, String> {
    let change = model.cluster.keys.undo.as_ref().ok_or(t!("no key was changed here"))?;
    Ok(Undo { key: change.key.clone() }.into())
}

impl DialogAction for Undo {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Undo)
    }

    fn subject(&self) -> &str {
        &self.key
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let text = t!("The key gets back what it had before your last change, unless somebody has changed it since.");
        view.marked(Mark::Good, text)
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Undo(model.cluster.keys.undo.clone()?)))
    }
}
