//! Saves a snapshot and verifies it.

use shared_cluster::change_request::last_argument;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use crate::messages::job::Job;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{self, Definition, DialogAction, Marks, Opening, Plan, Refusal};
use crate::model::dialog::Field;
use crate::text::text_field::TextField;

const FILE: Field = Field::Text("file");

pub(crate) const DEFINITION: Definition = Definition {
    usage: |program, _| Some(format!("{program} snapshot save FILE")),
    logs_steps: true,
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Save a snapshot"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    file: TextField,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    Ok(Snapshot { file: TextField::long(format!("snapshot-{}Z.snap", actions::file_time(model))) }.into())
}

impl DialogAction for Snapshot {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Snapshot)
    }

    fn button(&self) -> &'static str {
        t!("Save")
    }

    fn fields(&self) -> Vec<Field> {
        vec![FILE]
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.file)
    }

    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        self.file.value().is_empty().then(|| t!("give the name of a file").to_owned())
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let effect = t!("Saves and verifies a snapshot, which holds all keys and tokens, so only you may read it.");
        view.prompt(t!("File"), &self.file, FILE, effect)
    }

    fn command(&self, model: &Model) -> Option<String> {
        model.cluster.shell().command("snapshot save", &last_argument(self.file.value()))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Snapshot { file: self.file.value().to_owned() }))
    }
}
