//! Replaces Consul servers by Quorate servers, or the reverse. `console/migration` decides the steps.

use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;

use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Plan};

pub(crate) const DEFINITION: Definition = Definition {
    usage: |_, _| Some("console migrate".to_owned()),
    marks: Marks::Ignored,
    ..Definition::new(|| t!("Migrate the servers"), |_| Ok(Migrate.into()))
};

#[derive(Clone, Debug, PartialEq)]
pub struct Migrate;

impl DialogAction for Migrate {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::Migrate)
    }

    fn button(&self) -> &'static str {
        t!("Begin")
    }

    fn body(&self, _view: &DialogView<'_>) -> Body {
        let text = t!("Rehearses the migration, and shows its plan. Nothing changes before you confirm that.");
        Body { effects: vec![marked(Mark::Good, text)], ..Body::default() }
    }

    fn command(&self, model: &Model) -> Option<String> {
        Some(model.cluster.shell().verb("migrate", ""))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Migrate)
    }
}
