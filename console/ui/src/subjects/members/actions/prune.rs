//! Removes a left or failed member from the list.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::impact::{self, QuorumImpact};
use shared_cluster::operation::OperationKind;
use shared_cluster::wording::consequences;
use shared_i18n::t;

use super::departure::Departure;
use crate::messages::forecast::Change;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, Title};
use crate::model::operation::Operation;
use crate::subjects::batch::{self, BatchPart};
use crate::subjects::target::{lan_members, member_status, unavailable_reason};

pub(crate) const DEFINITION: Definition = Definition {
    needs_local_agent: true,
    usage: |program, node| Some(format!("{program} force-leave -prune {}", node.unwrap_or("NODE"))),
    marks: Marks::OF_NODES,
    ..Definition::new(|| t!("Prune"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Prune {
    node: String,
    departure: Departure,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    open_for(model, lan_members(model, OperationKind::Prune)?)
}

pub(super) fn open_for(model: &Model, nodes: Vec<String>) -> Result<Opening, Refusal> {
    batch::open(model, nodes.into_iter().map(|node| Prune { node, departure: Departure::default() }).collect())
}

impl DialogAction for Prune {
    fn kind(&self) -> OperationKind {
        OperationKind::Prune
    }

    fn subject(&self) -> &str {
        &self.node
    }

    fn title(&self, model: &Model) -> Title {
        member_status(model, &self.node)
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        unavailable_reason(model, self.kind(), &self.node)
    }

    fn stakes(&self, model: &Model) -> Stakes {
        Stakes::of_removal(model, self.kind(), self.subject(), self.impact(model).as_ref())
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Some(Change::loss_of([self.subject()]))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let impact = view.impact(self.subject(), self.kind(), self.impact(view.model()).as_ref());
        impact.and(notes(view, &self.node))
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::request(model, ChangeRequest::ForceLeave { node: self.node.clone(), prune: true }))
    }

    fn begin(&mut self, model: &mut Model) {
        self.departure = Departure::of(model, &self.node);
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        self.departure.follow(model, operation);
    }
}

impl BatchPart for Prune {
    fn impact(&self, model: &Model) -> Option<QuorumImpact> {
        impact::leaving(&model.cluster.servers, &self.node, true)
    }

    fn common_body(&self, view: &DialogView<'_>) -> Body {
        notes(view, t!("each"))
    }
}

fn notes(view: &DialogView<'_>, node: &str) -> Body {
    let has_leader = view.model().cluster.raft.leader_info().is_some();
    Body { effects: view.unless_blocked(consequences::prune(node, has_leader)), ..Body::default() }
}
