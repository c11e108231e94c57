//! Ends sessions, which releases their locks.

use shared_api::session::Session;
use shared_cluster::locks;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::service_impact::Disruption;
use shared_i18n::t;

use super::short_id;
use crate::actions::forecast::Change;
use crate::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, marks};
use crate::job::Job;
use crate::model::Model;
use crate::model::rollout::is_plain;
use crate::subjects::access::sessions::SESSIONS;
use crate::view::dialog::{DialogView, Line};

pub(crate) const DEFINITION: Definition =
    Definition { marks: Marks::Of(|kind| kind == &SESSIONS), ..Definition::new(|| t!("End the session"), open) };

#[derive(Clone, Debug, PartialEq)]
pub struct EndSession {
    sessions: Vec<Session>,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let sessions: Vec<Session> = marks::resources::<Session>(model).into_iter().cloned().collect();
    if sessions.is_empty() { Err(Refusal::NoSession) } else { Ok(EndSession { sessions }.into()) }
}

impl DialogAction for EndSession {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::EndSession)
    }

    fn subject(&self) -> &str {
        if let [session] = &self.sessions[..] { &session.id } else { "" }
    }

    fn button(&self) -> &'static str {
        t!("End")
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Some(Change::Disrupt(self.sessions.iter().map(|session| Disruption::SessionEnd(session.id.clone())).collect()))
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        Stakes::named(match &self.sessions[..] {
            [session] if is_plain(&session.name) => session.name.clone(),
            [session] => short_id(&session.id).to_owned(),
            several => format!("all {}", several.len()),
        })
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let mut lines: Vec<Line> = self.sessions.iter().flat_map(|it| view.marked(Mark::Quiet, &label(it))).collect();
        lines.extend(view.marked(Mark::Warning, t!("Its program loses its locks, maybe without noticing.")));
        lines
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::EndSessions(self.sessions.iter().map(|it| (it.id.clone(), label(it))).collect())))
    }
}

fn label(session: &Session) -> String {
    locks::holder(short_id(&session.id), &session.name, &session.node)
}
