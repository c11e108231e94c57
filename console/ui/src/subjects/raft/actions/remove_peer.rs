//! Removes a server from the Raft configuration.

use shared_cluster::mark::Mark;
use shared_cluster::node_change::{NodeChange, NodeFacts};
use shared_cluster::operation::OperationKind;
use shared_cluster::quorum::Quorum;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::messages::Screen;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::progress::{FOLLOW_US, asked};
use crate::model::actions::{Definition, DialogAction, Opening, Plan, Refusal, Stakes, Title};
use crate::model::operation::Operation;
use crate::subjects::target::{find_server, member_status, selected_server, server_facts};

/// How long a removed server is watched for its return. A leader adds a running server again after at most a minute.
const RETURN_US: u64 = 75_000_000;

pub(crate) const DEFINITION: Definition = Definition {
    offered_if: Some(|model| model.place.screen == Screen::Raft && open(model).is_ok()),
    usage: |program, _| Some(format!("{program} operator raft remove-peer -id=ID")),
    ..Definition::new(|| t!("Remove from Raft"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct RemovePeer {
    name: String,
    raft_id: String,
    /// Time when the server disappeared from the Raft configuration.
    removed_at: Option<WallTime>,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    let row = selected_server(model).ok_or(Refusal::NoServer)?;
    let action = RemovePeer { name: row.name().to_owned(), raft_id: row.id.clone(), removed_at: None };
    match NodeChange::RemovePeer.obstacle(&action.facts(model)) {
        Some(obstacle) => Err(Refusal::Node(obstacle)),
        None => Ok(action.into()),
    }
}

impl DialogAction for RemovePeer {
    fn kind(&self) -> OperationKind {
        OperationKind::RemovePeer
    }

    fn subject(&self) -> &str {
        &self.name
    }

    fn title(&self, model: &Model) -> Title {
        member_status(model, &self.name)
    }

    fn button(&self) -> &'static str {
        t!("Remove")
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        NodeChange::RemovePeer.obstacle(&self.facts(model)).map(|obstacle| obstacle.to_string())
    }

    fn stakes(&self, model: &Model) -> Stakes {
        Stakes::of_change(&NodeChange::RemovePeer, &self.facts(model))
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let node = self.facts(view.model());
        let effects = view.unless_blocked(NodeChange::RemovePeer.sentences(&node));
        let impact = NodeChange::RemovePeer.impact(&node);
        view.impact(self.subject(), self.kind(), impact.as_ref()).and(Body { effects, ..Body::default() })
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        Some(Plan::request(model, NodeChange::RemovePeer.request(&self.facts(model))))
    }

    /// Ends the operation when the server is gone from the Raft configuration. If its agent is still running, the
    /// operation first waits to see whether the leader adds it again.
    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        let now = model.cluster.now;
        let is_there = find_server(model, &self.raft_id).is_some();
        let name = operation.subject.clone();
        let member = model.cluster.members.find(Pool::Lan, &name).map(|member| member.state.status);
        let runs = matches!(member, Some(MemberStatus::Alive | MemberStatus::Suspect));
        let quorum = Quorum::of(&model.cluster.servers);
        let voters = quorum.voters;
        let need = quorum.need();
        let up = quorum.up;
        let counts = match voters {
            1 => t!("1 voter, {need} needed, {up} up", need, up),
            _ => t!("{voters} voters, {need} needed, {up} up", voters, need, up),
        };
        let after = format::millis(now.micros_since(operation.started) / 1_000);
        match (self.removed_at, is_there) {
            (None, true) if now.micros_since(operation.started) > FOLLOW_US => {
                let text = t!(
                    "no effect within a minute: {asked}, but {name} is still in the Raft configuration",
                    asked = asked(operation),
                    name
                );
                operation.end(now, Mark::Warning, text);
            }
            (None, true) => {}
            (None, false) if runs => {
                self.removed_at = Some(now);
                let text =
                    t!("removed from Raft: {counts}; its agent is running, so the leader may add it again", counts);
                operation.step(now, Mark::Quiet, text);
            }
            (None, false) => {
                self.removed_at = Some(now);
                let text = t!("{name} was removed from Raft after {after}: {counts}", name, after, counts);
                operation.end(now, Mark::Good, text);
            }
            (Some(_), true) => {
                let text =
                    t!("the leader added {name} again, because its agent is running: use L to make it leave", name);
                operation.end(now, Mark::Warning, text);
            }
            (Some(gone), false) if !runs || now.micros_since(gone) > RETURN_US => {
                let text = t!("{name} was removed from Raft and not added again: {counts}", name, counts);
                operation.end(now, Mark::Good, text);
            }
            (Some(_), false) => {}
        }
    }
}

impl RemovePeer {
    fn facts<'m>(&'m self, model: &'m Model) -> NodeFacts<'m> {
        server_facts(model, &self.name, &self.raft_id)
    }
}
