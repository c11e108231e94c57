//! Targets of actions: the object on the selected row, and whether an action applies to it.

use shared_cluster::member::status_word;
use shared_cluster::operation::OperationKind;
use shared_cluster::server::ServerRow;
use shared_events::{MemberStatus, Pool};
use shared_text::{format, t};

use super::Title;
use crate::model::Model;
use crate::subjects::members::kind::MEMBERS;
use crate::subjects::members::state::Member;
use crate::subjects::raft::kind::{SERVERS, selected_row};

/// The selected member, if it is one of the LAN pool to which the action applies.
pub(crate) fn lan_member(model: &Model, kind: OperationKind) -> Result<String, String> {
    let name = model.selected_node().ok_or(t!("no member is selected"))?;
    if model.cluster.members.pool == Pool::Wan && model.focused() == &MEMBERS {
        return Err(t!("this works in the LAN pool only: press tab").to_owned());
    }
    unavailable_reason(model, kind, &name).map_or(Ok(name), Err)
}

/// Why an operation is unavailable for this member, if it is.
pub(crate) fn unavailable_reason(model: &Model, kind: OperationKind, name: &str) -> Option<String> {
    let Some(member) = model.cluster.members.find(Pool::Lan, name) else {
        return Some(t!("{name} is not a member", name));
    };
    let status = member.state.status;
    let word = status_word(status);
    match (kind, status) {
        _ if kind.applies_to(status) => None,
        (OperationKind::Leave, _) => Some(t!("{name} is {word}: only a running agent can leave", name, word)),
        (OperationKind::ForceLeave, MemberStatus::Left) => {
            Some(t!("{name} has already left: P removes it from the list", name))
        }
        (OperationKind::ForceLeave, _) => {
            Some(t!("{name} is {word}: force-leave is for failed members, use L", name, word))
        }
        (OperationKind::Prune, _) => {
            Some(t!("{name} is {word}: only failed or left members can be pruned", name, word))
        }
        _ => None,
    }
}

/// `srv-3: failed 2m ago`
pub(crate) fn member_status(model: &Model, node: &str) -> Title {
    let since = |member: &Member| {
        let age = member.since.map(|at| format::age_whole(model.now.micros_since(at)));
        let status = status_word(member.state.status);
        match (age, member.state.status) {
            (Some(age), MemberStatus::Alive) => t!("{status} for {age}", status, age),
            (Some(age), _) => t!("{status} {age} ago", status, age),
            (None, _) => status.to_owned(),
        }
    };
    let member = model.cluster.members.find(Pool::Lan, node);
    let is = member.map_or(t!("no longer listed").to_owned(), since);
    Title { target: node.to_owned(), rest: t!(": {is}", is) }
}

/// The server on the selected row.
pub(crate) fn selected_server(model: &Model) -> Option<&ServerRow> {
    // Its row need not have the name of a node.
    if model.focused().original() == &SERVERS {
        return selected_row(model);
    }
    let node = model.selected_node()?;
    model.cluster.servers.iter().find(|row| row.node == node)
}

pub(crate) fn find_server<'m>(model: &'m Model, id: &str) -> Option<&'m ServerRow> {
    model.cluster.servers.iter().find(|row| row.in_raft && row.id == id)
}

pub(crate) fn selected_key(model: &Model) -> Result<String, &'static str> {
    model.cluster.keys.selected().map(str::to_owned).ok_or(t!("no key or folder is selected"))
}
