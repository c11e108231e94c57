//! Takes back the last change of keys that was made here.

use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use crate::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal};
use crate::job::{Job, Undoable};
use crate::model::Model;
use crate::view::dialog::{DialogView, Line};

pub(crate) const DEFINITION: Definition = Definition { marks: Marks::Ignored, ..Definition::new(|| t!("Undo"), open) };

#[derive(Clone, Debug, PartialEq)]
pub struct Undo {
    subject: String,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let subject = match model.cluster.private.keys.undo.as_ref().ok_or(Refusal::NothingToUndo)? {
        Undoable::Change(change) => change.key.clone(),
        Undoable::Deletion(deletion) => deletion.names.join(", "),
    };
    Ok(Undo { subject }.into())
}

impl DialogAction for Undo {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Undo)
    }

    fn subject(&self) -> &str {
        &self.subject
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        if let Some(Undoable::Deletion(deletion)) = &view.model().cluster.private.keys.undo {
            let text = t!(
                "Writes the deleted keys again, {count} in all, without their locks. A key that exists stays as it is.",
                count = deletion.count
            );
            return view.marked(Mark::Good, &text);
        }
        let text = t!("The key gets back what it had before your last change, unless somebody has changed it since.");
        view.marked(Mark::Good, text)
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Undo(model.cluster.private.keys.undo.clone()?)))
    }
}
