//! Saves a key or a folder with its values to a file.

use shared_cluster::change_request::{key_argument, quoted};
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use crate::messages::job::Job;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{self, Definition, DialogAction, Opening, Plan, Refusal};
use crate::model::dialog::Field;
use crate::subjects::target::selected_key;
use crate::text::text_field::TextField;

const FILE: Field = Field::Text("file");

pub(crate) const DEFINITION: Definition = Definition {
    usage: |program, _| Some(format!("{program} kv export KEY >FILE")),
    ..Definition::new(|| t!("Export"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct ExportKeys {
    from: String,
    file: TextField,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let file = TextField::long(format!("keys-{}Z.json", actions::file_time(model)));
    Ok(ExportKeys { from: selected_key(model)?, file }.into())
}

impl DialogAction for ExportKeys {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::ExportKeys)
    }

    fn subject(&self) -> &str {
        &self.from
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
        view.prompt(t!("File"), &self.file, FILE, t!("Saves the keys in a file that `kv import` reads."))
    }

    fn command(&self, model: &Model) -> Option<String> {
        let arguments = format!("{} >{}", key_argument(&self.from), quoted(self.file.value()));
        model.cluster.shell().command("kv export", &arguments)
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::ExportKeys { from: self.from.clone(), file: self.file.value().to_owned() }))
    }
}
