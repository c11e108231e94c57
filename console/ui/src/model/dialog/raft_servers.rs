//! Leadership transfer and peer removal: the selected server, possible new leaders, and reasons against the
//! operation.

use shared_cluster::member::status_word;
use shared_cluster::operation::OperationKind;
use shared_cluster::server::{ServerRole, ServerRow};
use shared_events::Pool;
use shared_text::t;

use super::{Dialog, selected_member};
use crate::connection::AgentKind;
use crate::model::Model;
use crate::model::panes::Pane;

/// The first version of Consul with `/v1/operator/raft/transfer-leader`.
const TRANSFER_SINCE: (u32, u32) = (1, 15);

/// The server on the selected row.
pub fn selected(model: &Model) -> Option<&ServerRow> {
    match model.pane() {
        Pane::Servers | Pane::Replication => model.servers.get(model.raft.table.selected()?),
        _ => {
            let node = selected_member(model)?;
            model.servers.iter().find(|row| row.node == node)
        }
    }
}

/// Voters other than the leader, in row order.
pub fn transfer_targets(model: &Model) -> impl Iterator<Item = &ServerRow> {
    model.servers.iter().filter(|row| row.vote == Some(true) && model.raft.leader_id() != Some(&row.id))
}

pub fn find<'m>(model: &'m Model, id: &str) -> Option<&'m ServerRow> {
    model.servers.iter().find(|row| row.in_raft && row.id == id)
}

/// Why the operation is unavailable, if it is.
pub fn unavailable_reason(model: &Model, kind: OperationKind) -> Option<String> {
    match kind {
        OperationKind::Transfer if model.raft.leader_info().is_none() => {
            Some(t!("there is no leader: nothing to transfer").to_owned())
        }
        OperationKind::Transfer => {
            transfer_targets(model).next().is_none().then(|| t!("there is no other voter to transfer to").to_owned())
        }
        _ => match selected(model) {
            None => Some(t!("no server is selected").to_owned()),
            Some(row) if !row.in_raft => {
                Some(t!("{name} is not in the Raft configuration: nothing to remove", name = row.name()))
            }
            // Without access to the configuration, the address replaces the ID.
            Some(row) if row.id == row.address => {
                Some(t!("the Raft ID of {name} is unknown: the token needs operator:read", name = row.name()))
            }
            Some(_) => None,
        },
    }
}

/// Why the open dialog cannot send its request now.
pub fn blocked_reason(dialog: &Dialog, model: &Model) -> Option<String> {
    match dialog.kind {
        OperationKind::Transfer => {
            if model.raft.leader_info().is_none() {
                return Some(t!("there is no leader: wait for the election").to_owned());
            }
            if !model.raft.has_leader() {
                return Some(t!("the leader has no quorum: it cannot transfer the leadership").to_owned());
            }
            let target = dialog.target.as_deref()?;
            let Some(row) = find(model, target) else {
                return Some(t!("the new leader is no longer in the Raft configuration").to_owned());
            };
            let name = row.name();
            match () {
                () if row.role == ServerRole::Leader => Some(t!("{name} leads already", name)),
                () if row.vote != Some(true) => Some(t!("{name} has no vote", name)),
                () if row.up == Some(false) => {
                    let member = model.members.find(Pool::Lan, &row.node);
                    let word = member.map_or("down", |member| status_word(member.state.status));
                    Some(t!("{name} is {word}: it cannot lead", name, word))
                }
                () => None,
            }
        }
        OperationKind::RemovePeer if find(model, &dialog.server).is_none() => {
            Some(t!("{name} is no longer in the Raft configuration", name = dialog.subject))
        }
        _ => None,
    }
}

/// The version of the agent in use, if it is one of HashiCorp's that has no endpoint for a leadership transfer.
pub fn version_without_transfer(model: &Model) -> Option<&str> {
    model.agent().filter(|agent| agent.kind == Some(AgentKind::HashiCorp))?;
    let version = &model.identity()?.version;
    let mut numbers = version.split('.').map(|part| part.parse::<u32>().ok());
    ((numbers.next()??, numbers.next()??) < TRANSFER_SINCE).then_some(version)
}
