//! Copies or moves a key or a folder.

use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;
use shared_values::key_value::name_error;

use crate::actions::target::selected_key;
use crate::actions::{Definition, DialogAction, Opening, Plan, Refusal};
use crate::job::Job;
use crate::model::Model;
use crate::model::dialog::Field;
use crate::text_field::TextField;
use crate::view::dialog::{DialogView, Line};

const TO: Field = Field::Text("to");

pub(crate) const COPY: Definition = Definition::new(|| t!("Copy"), |model| open(model, false));
pub(crate) const MOVE: Definition = Definition::new(|| t!("Move"), |model| open(model, true));

#[derive(Clone, Debug, PartialEq)]
pub struct CopyKeys {
    from: String,
    to: TextField,
    /// Deletes the originals afterwards.
    removes: bool,
}

fn open(model: &Model, removes: bool) -> Result<Opening, Refusal> {
    let from = selected_key(model)?;
    Ok(CopyKeys { to: TextField::long(&from), from, removes }.into())
}

impl DialogAction for CopyKeys {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(if self.removes { Task::MoveKeys } else { Task::CopyKeys })
    }

    fn subject(&self) -> &str {
        &self.from
    }

    fn fields(&self) -> Vec<Field> {
        vec![TO]
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        Some(&mut self.to)
    }

    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        let to = self.to.value();
        let is_folder = self.from.ends_with('/');
        let is_inside = to == self.from || is_folder && to.starts_with(&self.from);
        if is_inside {
            return Some(t!("give a name outside of the original").to_owned());
        }
        name_error(to.strip_suffix('/').filter(|_| is_folder).unwrap_or(to)).map(str::to_owned)
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let note = if self.removes {
            (Mark::Warning, t!("No existing key is overwritten. The originals are deleted when all are copied."))
        } else {
            (Mark::Good, t!("No existing key is overwritten."))
        };
        view.prompt(t!("To"), &self.to, TO, note)
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        let mut to = self.to.value().to_owned();
        if self.from.ends_with('/') && !to.ends_with('/') {
            to.push('/');
        }
        Some(Plan::Run(Job::CopyKeys { from: self.from.clone(), to, removes: self.removes }))
    }
}
