//! The end of a leave, a force-leave and a prune: the member is gone from gossip and Raft.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::rows::node::status_word;
use shared_text::format;

use crate::messages::connection::ConnectionState;
use crate::model::Model;
use crate::model::actions::progress::expire;
use crate::model::operation::Operation;

/// The state of a member before the request.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Departure {
    status_before: Option<MemberStatus>,
    was_in_raft: bool,
}

impl Departure {
    pub(super) fn of(model: &Model, node: &str) -> Self {
        let status_before = model.cluster.members.find(Pool::Lan, node).map(|member| member.state.status);
        Self { status_before, was_in_raft: is_in_raft(model, node) }
    }

    pub(super) fn follow(&self, model: &Model, operation: &mut Operation) {
        let now = model.cluster.now;
        let member = model.cluster.members.find(Pool::Lan, &operation.subject);
        let prunes = matches!(operation.request, ChangeRequest::ForceLeave { prune: true, .. });
        let status = member.map(|member| member.state.status);
        if let Some(status) = status.filter(|status| Some(*status) != self.status_before) {
            let at = member.and_then(|member| member.since).unwrap_or(now).max(operation.started);
            let text = format!("status {}", status_word(status));
            if !operation.has(&text) {
                operation.step(at, status.into(), text);
            }
        }
        let is_out = match status {
            None => true,
            Some(MemberStatus::Left) => !prunes,
            // A failed member does not count as gone yet, because a stopped process may appear as failed before its
            // leave message arrives.
            Some(_) => false,
        };
        let in_raft = is_in_raft(model, &operation.subject);
        if self.was_in_raft && !in_raft && !operation.has("removed from Raft") {
            operation.step(now, Mark::Quiet, "removed from Raft".to_owned());
        }
        if is_out && (!self.was_in_raft || !in_raft) {
            let after = format::millis(now.micros_since(operation.started) / 1_000);
            let node = &operation.subject;
            let text = match (status, self.was_in_raft) {
                (Some(_), true) => t!("{node} has left and was removed from Raft, after {after}", node, after),
                (Some(_), false) => t!("{node} has left, after {after}", node, after),
                (None, true) => t!("{node} is no longer listed and was removed from Raft, after {after}", node, after),
                (None, false) => t!("{node} is no longer listed, after {after}", node, after),
            };
            return operation.end(now, Mark::Good, text);
        }
        let is_own = operation.kind() == OperationKind::Leave && model.cluster.agent_node() == operation.subject;
        let is_cut = matches!(model.cluster.agent().map(|agent| &agent.connection), Some(ConnectionState::Lost { .. }));
        if is_own && is_cut && operation.accepted.is_some() {
            let node = &operation.subject;
            let text = t!("{node} left and its agent stopped; no other agent is connected to confirm it", node);
            return operation.end(now, Mark::Good, text);
        }
        expire(model, operation, self.was_in_raft && in_raft);
    }
}

fn is_in_raft(model: &Model, node: &str) -> bool {
    model.cluster.raft.peers.iter().any(|peer| peer.node == node)
}
