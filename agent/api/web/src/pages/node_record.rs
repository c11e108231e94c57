//! A node's gossip member and catalog record, and the texts about a node that several pages share.

use std::sync::Arc;

use agent_store::list::{CheckHistory, ListOf};
use agent_store::query::{Check, NodeHealth};
use agent_stream::snapshot::Key;
use maud::Html;
use shared_cluster::mark::Mark;
use shared_cluster::node_change::member_obstacle;
use shared_cluster::operation::OperationKind;
use shared_cluster::server::ServerRow;
use shared_cluster::wording;
use shared_events::{Body, MemberReport, MemberState, MemberStatus, Pool, consul_server};
use shared_i18n::t;
use shared_lists::health::maintenance_id;
use shared_time::WallTime;

use crate::cluster::Cluster;
use crate::elements::{first_line, marked};
use crate::failure::Failure;
use crate::links::ListAddress;
use crate::request::{PageRequest, Scene};

/// A node as gossip and the catalog know it. At least one of member and record exists.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) member: Option<MemberState>,
    /// The last report of gossip about the member, and its time.
    pub(super) report: Option<(MemberReport, WallTime)>,
    pub(super) record: Option<NodeHealth>,
    pub(super) histories: Vec<CheckHistory>,
}

pub(super) async fn load(request: &PageRequest) -> Result<Node, Failure> {
    let name = request.subject().unwrap_or_default();
    let member = request.cluster.member(name).cloned();
    let page = match request.reader.list(ListOf::Node { node: name.to_owned() }, &ListAddress::default()).await {
        Ok(page) => page,
        Err(Failure::Blocked) => return Err(Failure::Blocked),
        // If the state cannot be read, a member is still shown with what gossip knows about it.
        Err(_) if member.is_some() => Arc::default(),
        Err(failure) => return Err(failure),
    };
    let record = page.rows.node().first().cloned();
    let name = match (&record, &member) {
        (Some(record), _) => record.node.fields.name.clone(),
        (None, Some(member)) => member.name.clone(),
        (None, None) => {
            let text = request.say(|| t!("{name} is neither a member of the pool nor in the catalog.", name));
            return Err(Failure::NotFound(text));
        }
    };
    let reports = request.web.agent.events.state(|key| matches!(key, Key::Member(Pool::Lan, it) if *it == name));
    let report =
        reports.into_iter().filter_map(|event| request.reader.readable(event)).find_map(|event| match event.body {
            Body::Member(report) => Some((report.report().clone(), event.time)),
            _ => None,
        });
    Ok(Node { name, member, report, record, histories: page.histories.clone() })
}

impl Node {
    /// Whether the node has the check with this ID, which maintenance mode registers.
    pub(super) fn is_in_maintenance(&self, check: &str) -> bool {
        self.record.as_ref().is_some_and(|record| record.checks.iter().any(|it| it.fields.id == check))
    }
}

/// Draws `◐ in maintenance: kernel update` if a node's checks include the check of maintenance mode.
pub(super) fn maintenance(checks: &[Arc<Check>]) -> Option<Html> {
    let id = maintenance_id(None);
    let check = checks.iter().find(|check| check.fields.id == id)?;
    Some(marked(Mark::Suspect, &wording::maintenance(&first_line(&check.fields.notes))))
}

/// Whether the node is a gossip member whose status allows this kind of operation.
pub(super) fn applies(node: &Node, kind: OperationKind) -> bool {
    member_obstacle(kind, &node.name, node.member.as_ref().map(|member| member.status)).is_none()
}

/// `Quorate 0.1.0` or `Consul 1.8.7`. Empty if the member is no agent.
pub(super) fn program(member: &MemberState) -> String {
    consul_server::program(&member.tags).unwrap_or_default()
}

/// The status of a member, or its role in Raft: `★ leader`.
pub(super) fn status(scene: &Scene<'_>, name: &str, status: Option<MemberStatus>) -> Html {
    match (status, server(scene.cluster, name)) {
        (Some(MemberStatus::Alive), Some(server)) => marked(wording::server_mark(server), wording::role_word(server)),
        (Some(status), _) => marked(status.into(), shared_lists::rows::node::status_word(status)),
        (None, _) => marked(Mark::Quiet, "external"),
    }
}

/// The node's row in the table of servers, if it is one.
pub(super) fn server<'a>(cluster: &'a Cluster, name: &str) -> Option<&'a ServerRow> {
    cluster.servers.iter().find(|server| server.node == name && !name.is_empty())
}
