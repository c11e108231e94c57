//! Marks a failed member as left.

use shared_cluster::impact::QuorumImpact;
use shared_cluster::node_change::NodeChange;
use shared_cluster::operation::OperationKind;
use shared_i18n::t;

use super::departure::Departure;
use crate::messages::forecast::Change;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, Title};
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::subjects::batch::{self, BatchPart};
use crate::subjects::target::{facts, lan_members, member_status};

pub(crate) const DEFINITION: Definition = Definition {
    needs_local_agent: true,
    usage: |program, node| Some(format!("{program} force-leave {}", node.unwrap_or("NODE"))),
    marks: Marks::OF_NODES,
    ..Definition::new(|| t!("Force-leave"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct ForceLeave {
    node: String,
    /// Whether the member is also removed from the member list.
    prune: bool,
    departure: Departure,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let part = |node| ForceLeave { node, prune: false, departure: Departure::default() };
    batch::open(model, lan_members(model, OperationKind::ForceLeave)?.into_iter().map(part).collect())
}

impl DialogAction for ForceLeave {
    fn kind(&self) -> OperationKind {
        OperationKind::ForceLeave
    }

    fn subject(&self) -> &str {
        &self.node
    }

    fn title(&self, model: &Model) -> Title {
        member_status(model, &self.node)
    }

    fn fields(&self) -> Vec<Field> {
        vec![Field::Checkbox]
    }

    fn next_choice(&mut self, _model: &Model) {
        self.prune = !self.prune;
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        self.node_change().obstacle(&facts(model, self.subject())).map(|obstacle| obstacle.to_string())
    }

    fn stakes(&self, model: &Model) -> Stakes {
        Stakes::of_change(&self.node_change(), &facts(model, self.subject()))
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Change::of_node(&self.node_change(), self.subject())
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        view.impact(self.subject(), self.kind(), self.impact(view.model()).as_ref()).and(self.option_and_notes(view))
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::request(model, self.node_change().request(&facts(model, self.subject()))))
    }

    fn begin(&mut self, model: &mut Model) {
        self.departure = Departure::of(model, &self.node);
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        self.departure.follow(model, operation);
    }
}

impl BatchPart for ForceLeave {
    fn impact(&self, model: &Model) -> Option<QuorumImpact> {
        self.node_change().impact(&facts(model, self.subject()))
    }

    fn common_body(&self, view: &DialogView<'_>) -> Body {
        self.option_and_notes(view)
    }

    fn adopt(&mut self, first: &Self) {
        self.prune = first.prune;
    }
}

impl ForceLeave {
    fn node_change(&self) -> NodeChange {
        NodeChange::ForceLeave { prune: self.prune }
    }

    fn option_and_notes(&self, view: &DialogView<'_>) -> Body {
        Body {
            effects: view.unless_blocked(Vec::new()),
            fields: view.checkbox(self.prune, t!("also prune: forget it now instead of listing it as left")),
            evidence: view.sentences(&self.node_change().sentences(&facts(view.model(), &self.node))),
            ..Body::default()
        }
    }
}
