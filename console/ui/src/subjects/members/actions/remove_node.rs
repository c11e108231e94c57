//! Removes ghost nodes, which are catalog nodes that have no running agent in the gossip pool.

use console_plan::document::ObjectType;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::wording::names;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;

use super::prune;
use crate::messages::forecast::Change;
use crate::messages::job::Job;
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes};
use crate::subjects::target;

pub(crate) const DEFINITION: Definition = Definition {
    marks: Marks::OF_NODES,
    needs_local_agent: true,
    logs_steps: true,
    ..Definition::new(|| t!("Remove from the catalog"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct RemoveNode {
    nodes: Vec<String>,
    subject: String,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let nodes = target::nodes(model);
    if nodes.is_empty() {
        return Err(Refusal::NoNode);
    }
    // Prune failed members instead, since the leader then removes them from the catalog.
    if nodes.iter().all(|node| matches!(check_ghost(model, node), Err(Refusal::FailedMember(_)))) {
        return prune::open_for(model, nodes);
    }
    nodes.iter().try_for_each(|node| check_ghost(model, node))?;
    Ok(RemoveNode { subject: names(nodes.iter().map(String::as_str)), nodes }.into())
}

/// Fails unless the node is a ghost: a catalog node that is no gossip member, or has left. It also fails while the
/// members are unknown.
pub(crate) fn check_ghost(model: &Model, node: &str) -> Result<(), Refusal> {
    if !model.cluster.members.known || !model.cluster.is_live() {
        return Err(Refusal::MembersUnknown);
    }
    match model.cluster.members.find(Pool::Lan, node).map(|member| member.state.status) {
        None | Some(MemberStatus::Left) => Ok(()),
        Some(MemberStatus::Failed) => Err(Refusal::FailedMember(node.to_owned())),
        Some(_) => Err(Refusal::AgentLives(node.to_owned())),
    }
}

impl DialogAction for RemoveNode {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::RemoveNode)
    }

    fn subject(&self) -> &str {
        &self.subject
    }

    fn button(&self) -> &'static str {
        t!("Remove")
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        self.nodes.iter().find_map(|node| check_ghost(model, node).err()).map(|refusal| refusal.to_string())
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Some(Change::loss_of(&self.nodes))
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        match &self.nodes[..] {
            [node] => Stakes::of_node(node),
            nodes => Stakes::named(format!("all {}", nodes.len())),
        }
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let text = t!(
            "Removes {nodes} with all services and checks, for good. A node without an agent may also be an external service that is in use.",
            nodes = self.nodes.join(", ")
        );
        Body {
            effects: view.unless_blocked(Vec::new()),
            evidence: view.marked(Mark::Warning, &text),
            ..Body::default()
        }
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        let nodes = self.nodes.iter().map(|node| Named::new(node, node)).collect();
        Some(Plan::Run(Job::DeleteObjects(ObjectType::Node, nodes)))
    }
}
