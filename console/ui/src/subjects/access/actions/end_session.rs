//! Ends a session, which releases its locks.

use shared_api::session::Session;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_text::t;

use crate::actions::{Definition, DialogAction, Opening, Plan};
use crate::job::Job;
use crate::kind::resource;
use crate::model::Model;
use crate::view::dialog::{DialogView, Line};

pub(crate) const DEFINITION: Definition = Definition::new(|| t!("End the session"), open);

#[derive(Clone, Debug, PartialEq)]
pub struct EndSession {
    id: String,
}

fn open(model: &Model) -> Result<Opening, String> {
    let session = resource::selected::<Session>(model).ok_or(t!("no session is selected"))?;
    Ok(EndSession { id: session.id.clone() }.into())
}

impl DialogAction for EndSession {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::EndSession)
    }

    fn subject(&self) -> &str {
        &self.id
    }

    fn button(&self) -> &'static str {
        t!("End")
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        view.marked(Mark::Warning, t!("Its program loses its locks, maybe without noticing."))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::EndSession { id: self.id.clone() }))
    }
}
