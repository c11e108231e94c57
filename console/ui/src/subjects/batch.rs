//! One action on several nodes or instances: their joint effect, one confirmation, and one request after the other.

use shared_cluster::impact::{self, QuorumImpact};
use shared_cluster::mark::Mark;
use shared_cluster::operation::{LOSE_QUORUM, OperationKind};
use shared_cluster::wording::names;
use shared_i18n::t;

use super::actions::AnyAction;
use crate::messages::forecast::Change;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView, Line};
use crate::model::actions::own_agent::OwnAgent;
use crate::model::actions::{DialogAction, Opening, Plan, Refusal, Stakes, Title};
use crate::model::dialog::Field;
use crate::model::operation::PARTS_MAX;
use crate::text::text_field::TextField;

/// An action whose subject is a node, and of which several can be confirmed together.
pub(crate) trait BatchPart: DialogAction + Clone + Into<AnyAction> {
    /// The effect of this part on the quorum, if it removes a server.
    fn impact(&self, _model: &Model) -> Option<QuorumImpact> {
        None
    }

    /// The name of this part in the dialog's list of parts.
    fn label(&self) -> String {
        self.subject().to_owned()
    }

    /// The fields and the notes that all parts have in common.
    fn common_body(&self, view: &DialogView<'_>) -> Body;

    /// Copies the input of the common fields from the first part.
    fn adopt(&mut self, _first: &Self) {}
}

#[derive(Clone, Debug, PartialEq)]
pub struct Batch<A> {
    /// The parts, at least two, in the order of their requests. The first one holds the common input.
    parts: Vec<A>,
    nodes: String,
}

/// Opens the dialog of a single part, or one dialog for several parts together.
pub(crate) fn open<A: BatchPart>(model: &Model, mut parts: Vec<A>) -> Result<Opening, Refusal>
where
    Batch<A>: Into<AnyAction>,
{
    if parts.len() > PARTS_MAX {
        return Err(Refusal::TooManyMarks);
    }
    if parts.len() < 2 {
        return Ok(Opening::Dialog(Box::new(parts.pop().ok_or(Refusal::NoMember)?.into())));
    }
    // Handle the leader and then the agent in use last: the leader commits the other changes, and the agent in use
    // reports them.
    let rank = |node: &str| (model.cluster.agent_node() == node, model.cluster.raft.leader_name() == Some(node));
    parts.sort_by_key(|part| rank(part.subject()));
    let nodes = names(parts.iter().map(DialogAction::subject));
    Ok(Opening::Dialog(Box::new(Batch { parts, nodes }.into())))
}

impl<A: BatchPart> DialogAction for Batch<A> {
    fn kind(&self) -> OperationKind {
        self.parts[0].kind()
    }

    fn subject(&self) -> &str {
        &self.nodes
    }

    fn title(&self, _model: &Model) -> Title {
        Title { target: self.nodes.clone(), rest: t!(": {count} marked", count = self.parts.len()) }
    }

    fn button(&self) -> &'static str {
        self.parts[0].button()
    }

    /// The common fields. The choice of a scope is left out, because it belongs to a single part.
    fn fields(&self) -> Vec<Field> {
        self.parts[0].fields().into_iter().filter(|field| *field != Field::Choice).collect()
    }

    fn text_field(&mut self, field: Field) -> Option<&mut TextField> {
        self.parts[0].text_field(field)
    }

    fn next_choice(&mut self, model: &Model) {
        self.parts[0].next_choice(model);
    }

    fn own_agents(&self) -> Vec<&OwnAgent> {
        self.parts.iter().flat_map(DialogAction::own_agents).collect()
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        self.parts.iter_mut().flat_map(DialogAction::own_agents_mut).collect()
    }

    fn has_several_targets(&self) -> bool {
        true
    }

    fn has_target(&self) -> bool {
        self.parts.iter().all(DialogAction::has_target)
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        self.parts.iter().find_map(|part| part.blocked_reason(model))
    }

    fn change(&self, model: &Model) -> Option<Change> {
        let mut all = Vec::new();
        for part in &self.parts {
            let Change::Disrupt(disruptions) = part.change(model)? else { return None };
            all.extend(disruptions);
        }
        Some(Change::Disrupt(all))
    }

    fn stakes(&self, model: &Model) -> Stakes {
        let is_fatal =
            joint_impact(&self.parts, model).is_some_and(|impact| impact.is_fatal(model.cluster.raft.has_leader()));
        if is_fatal {
            return Stakes::named(LOSE_QUORUM).grave_if(true);
        }
        let has_server = self.parts.iter().any(|part| part.stakes(model).is_grave);
        Stakes::named(format!("all {}", self.parts.len())).grave_if(has_server)
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let impact = joint_impact(&self.parts, view.model());
        let mut body = self.parts[0].common_body(view);
        if impact.is_some() {
            body = view.impact(self.subject(), self.kind(), impact.as_ref()).and(body);
        }
        body.evidence.push(vec![view.faint(t!("One after the other, until one fails:"))]);
        body.evidence.extend(self.parts.iter().flat_map(|part| part_lines(view, part)));
        body
    }

    fn command(&self, model: &Model) -> Option<String> {
        let commands: Option<Vec<String>> = completed(&self.parts).map(|part| part.command(model)).collect();
        Some(commands?.join(" && "))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Sequence(completed(&self.parts).map(Into::into).collect()))
    }
}

/// The effect on the quorum of removing all servers among the parts.
fn joint_impact(parts: &[impl BatchPart], model: &Model) -> Option<QuorumImpact> {
    let servers = parts.iter().filter(|part| part.impact(model).is_some());
    let servers: Vec<String> = servers.map(|part| part.subject().to_owned()).collect();
    impact::leaving_all(&model.cluster.servers, &servers, parts.first()?.kind() != OperationKind::Leave)
}

/// The parts, each with the common input.
fn completed<A: BatchPart>(parts: &[A]) -> impl Iterator<Item = A> {
    parts.iter().cloned().map(|mut part| {
        part.adopt(&parts[0]);
        part
    })
}

fn part_lines(view: &DialogView<'_>, part: &impl BatchPart) -> Vec<Line> {
    if let Some(why) = part.blocked_reason(view.model()) {
        return view.marked(Mark::Failed, &why);
    }
    let label = part.label();
    match part.own_agents().first() {
        Some(agent) => agent.labelled_lines(view, &label),
        None => view.marked(Mark::Quiet, &format!("{label}{}", part.title(view.model()).rest)),
    }
}
