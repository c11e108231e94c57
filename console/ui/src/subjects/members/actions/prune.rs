//! Removes a left or failed member from the list.

use shared_cluster::impact::QuorumImpact;
use shared_cluster::node_change::NodeChange;
use shared_cluster::operation::OperationKind;
use shared_i18n::t;

use super::departure::Departure;
use crate::messages::forecast::Change;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, Title};
use crate::model::operation::Operation;
use crate::subjects::batch::{self, BatchPart};
use crate::subjects::target::{facts, lan_members, member_status};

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
        NodeChange::Prune.obstacle(&facts(model, self.subject())).map(|obstacle| obstacle.to_string())
    }

    fn stakes(&self, model: &Model) -> Stakes {
        Stakes::of_change(&NodeChange::Prune, &facts(model, self.subject()))
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Change::of_node(&NodeChange::Prune, self.subject())
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let impact = view.impact(self.subject(), self.kind(), self.impact(view.model()).as_ref());
        impact.and(notes(view, &self.node))
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::request(model, NodeChange::Prune.request(&facts(model, self.subject()))))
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
        NodeChange::Prune.impact(&facts(model, self.subject()))
    }

    fn common_body(&self, view: &DialogView<'_>) -> Body {
        notes(view, t!("each"))
    }
}

fn notes(view: &DialogView<'_>, node: &str) -> Body {
    Body { effects: view.unless_blocked(NodeChange::Prune.sentences(&facts(view.model(), node))), ..Body::default() }
}
