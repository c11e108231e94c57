//! Targets of actions: the objects on the marked or selected rows, and whether an action applies to them.

use shared_cluster::election::OutageDuration;
use shared_cluster::node_change::{NodeFacts, member_obstacle};
use shared_cluster::operation::OperationKind;
use shared_cluster::server::ServerRow;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::rows::node::status_word;
use shared_text::format;

use crate::cluster::member::Member;
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::actions::{Refusal, Title, marks};
use crate::model::kind::ObjectKind;
use crate::model::kind::object::ServiceInstance;
use crate::subjects::catalog::all_instances::{ALL_INSTANCES, InstanceRow};
use crate::subjects::catalog::nodes::without_agent;
use crate::subjects::instances::kind::INSTANCES;
use crate::subjects::members::kind::{MEMBERS, selected_location};
use crate::subjects::raft::kind::{SERVERS, selected_row};

/// The marked nodes of the focused list, or else the node of its selected row.
pub(crate) fn nodes(model: &Model) -> Vec<String> {
    let kind = model.focused();
    let keys: Vec<String> = if kind.lists_nodes { marks::keys(model, kind) } else { Vec::new() };
    if keys.is_empty() {
        return model.selected_node().into_iter().collect();
    }
    if kind.original() != &SERVERS {
        return keys;
    }
    model.cluster.servers.iter().filter(|row| keys.contains(&row.id)).map(|row| row.name().to_owned()).collect()
}

/// The nodes whose loss `i` shows. A zone of Members also takes its nodes without an agent with it.
pub(crate) fn lost_nodes(model: &Model) -> Vec<String> {
    let mut lost = nodes(model);
    if let Some(filter) = selected_location(model) {
        lost.extend(without_agent(model, &filter).map(|node| node.node.clone()));
    }
    lost
}

pub(crate) fn lists_instances(kind: &ObjectKind) -> bool {
    [&INSTANCES, &ALL_INSTANCES].contains(&kind)
}

/// The marked instances of a list, or else that of its selected row if it has the focus; each with its node.
pub(crate) fn instances(model: &Model, kind: &ObjectKind) -> Vec<(String, ServiceInstance)> {
    let instance =
        |node: &str, id: &str, name: &str| (node.to_owned(), ServiceInstance { id: id.into(), name: name.into() });
    if kind == &ALL_INSTANCES {
        let rows = marks::resources::<InstanceRow>(model);
        return rows.iter().map(|row| instance(&row.node, &row.service_id, &row.service)).collect();
    }
    let marked: Vec<(String, String)> = if kind == &INSTANCES { marks::keys(model, kind) } else { Vec::new() };
    if marked.is_empty() && kind == model.focused() {
        return Vec::from_iter((kind.location)(model).and_then(|it| Some((it.node, it.instance?))));
    }
    marked.iter().map(|(node, id)| instance(node, id, &model.cluster.instances.service)).collect()
}

/// The marked or selected instances, in the form of the targets of a write.
pub(crate) fn named_instances(model: &Model, kind: &ObjectKind) -> Vec<Named> {
    let named = |(node, instance): (String, ServiceInstance)| {
        Named::new(&console_plan::document::instance_id(&node, &instance.id), &format!("{node}/{}", instance.id))
    };
    instances(model, kind).into_iter().map(named).collect()
}

/// The chosen members, if all are of the LAN pool and the action applies to them.
pub(crate) fn lan_members(model: &Model, kind: OperationKind) -> Result<Vec<String>, Refusal> {
    if model.cluster.members.pool == Pool::Wan && model.focused() == &MEMBERS {
        return Err(Refusal::WanPool);
    }
    let nodes = nodes(model);
    nodes.iter().try_for_each(|node| check_member(model, kind, node))?;
    Ok(nodes)
}

/// Fails unless the operation applies to this member.
pub(crate) fn check_member(model: &Model, kind: OperationKind, name: &str) -> Result<(), Refusal> {
    let status = model.cluster.members.find(Pool::Lan, name).map(|member| member.state.status);
    member_obstacle(kind, name, status).map(Refusal::Node).map_or(Ok(()), Err)
}

/// Why an operation is unavailable for this member, if it is.
pub(crate) fn unavailable_reason(model: &Model, kind: OperationKind, name: &str) -> Option<String> {
    check_member(model, kind, name).err().map(|refusal| refusal.to_string())
}

/// The facts from which a [`NodeChange`](shared_cluster::node_change::NodeChange) of this node is decided.
pub(crate) fn facts<'m>(model: &'m Model, name: &'m str) -> NodeFacts<'m> {
    let cluster = &model.cluster;
    let member = cluster.members.find(Pool::Lan, name).map(|member| &member.state);
    let last_outage_ms = match cluster.raft.election_outage() {
        Some(OutageDuration::Millis(ms)) => Some(ms),
        Some(OutageDuration::Unknown) | None => None,
    };
    let removes_dead = cluster.raft.autopilot_limits.map(|limits| limits.removes_dead);
    NodeFacts { removes_dead, last_outage_ms, ..NodeFacts::new(name, member, &cluster.servers, &cluster.raft) }
}

/// Like [`facts`], for the server with this Raft ID. Its name may be unknown, or also that of another server.
pub(crate) fn server_facts<'m>(model: &'m Model, name: &'m str, id: &str) -> NodeFacts<'m> {
    NodeFacts { server: find_server(model, id), ..facts(model, name) }
}

/// A dialog title with the status of a member, such as `srv-3: failed 2m ago`.
pub(crate) fn member_status(model: &Model, node: &str) -> Title {
    let since = |member: &Member| {
        let age = member.since.map(|at| format::age_whole(model.cluster.now.micros_since(at)));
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
    // In the list of servers, take the row itself, because a server there may have no node name.
    if model.focused().original() == &SERVERS {
        return selected_row(model);
    }
    let node = model.selected_node()?;
    model.cluster.servers.iter().find(|row| row.node == node)
}

pub(crate) fn find_server<'m>(model: &'m Model, id: &str) -> Option<&'m ServerRow> {
    model.cluster.servers.iter().find(|row| row.in_raft && row.id == id)
}

pub(crate) fn selected_key(model: &Model) -> Result<String, Refusal> {
    model.cluster.private.keys.selected().map(str::to_owned).ok_or(Refusal::NoKey)
}
