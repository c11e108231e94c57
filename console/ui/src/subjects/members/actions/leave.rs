//! Makes a running agent leave the cluster and stop.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::impact::QuorumImpact;
use shared_cluster::mark::Mark;
use shared_cluster::node_change::NodeChange;
use shared_cluster::operation::OperationKind;
use shared_i18n::t;

use super::departure::Departure;
use crate::messages::forecast::Change;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::own_agent::OwnAgent;
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, Title};
use crate::model::operation::Operation;
use crate::subjects::batch::{self, BatchPart};
use crate::subjects::target::{facts, lan_members};

pub(crate) const DEFINITION: Definition = Definition {
    needs_local_agent: true,
    usage: |program, _| Some(format!("{program} leave")),
    marks: Marks::OF_NODES,
    ..Definition::new(|| t!("Leave"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Leave {
    agent: OwnAgent,
    departure: Departure,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let part = |node: String| Leave { agent: OwnAgent::of(model, &node), departure: Departure::default() };
    batch::open(model, lan_members(model, OperationKind::Leave)?.into_iter().map(part).collect())
}

impl DialogAction for Leave {
    fn kind(&self) -> OperationKind {
        OperationKind::Leave
    }

    fn subject(&self) -> &str {
        self.agent.node()
    }

    fn title(&self, _model: &Model) -> Title {
        Title { target: self.agent.node().to_owned(), rest: t!(": it leaves and its agent STOPS").to_owned() }
    }

    fn own_agents(&self) -> Vec<&OwnAgent> {
        vec![&self.agent]
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        vec![&mut self.agent]
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        NodeChange::Leave.obstacle(&facts(model, self.subject())).map(|obstacle| obstacle.to_string())
    }

    fn stakes(&self, model: &Model) -> Stakes {
        Stakes::of_change(&NodeChange::Leave, &facts(model, self.subject()))
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Change::of_node(&NodeChange::Leave, self.subject())
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let model = view.model();
        let impact = self.impact(model);
        let own = Body {
            effects: view.unless_blocked(Vec::new()),
            details: view.sentences(&NodeChange::Leave.sentences(&facts(model, self.subject()))),
            ..Body::default()
        };
        view.impact(self.subject(), self.kind(), impact.as_ref()).and(own)
    }

    fn command(&self, model: &Model) -> Option<String> {
        self.agent.command(model, |shell| self.request(model).shell(shell))
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        self.agent.plan(model, vec![self.request(model)])
    }

    fn begin(&mut self, model: &mut Model) {
        self.departure = Departure::of(model, self.agent.node());
    }

    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        self.departure.follow(model, operation);
    }
}

impl BatchPart for Leave {
    fn impact(&self, model: &Model) -> Option<QuorumImpact> {
        NodeChange::Leave.impact(&facts(model, self.subject()))
    }

    fn common_body(&self, view: &DialogView<'_>) -> Body {
        let text = t!("Their agent processes STOP, and their services leave the catalog.");
        Body { evidence: view.marked(Mark::Warning, text), ..Body::default() }
    }
}

impl Leave {
    fn request(&self, model: &Model) -> ChangeRequest {
        NodeChange::Leave.request(&facts(model, self.subject()))
    }
}
