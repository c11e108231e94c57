//! A node's gossip member and catalog record, and the texts about a node that several pages share.

use std::sync::Arc;

use agent_store::command::CheckFields;
use agent_store::list::{CheckHistory, ListOf};
use agent_store::query::{Check, NodeHealth};
use agent_stream::snapshot::Key;
use maud::Html;
use shared_cluster::mark::Mark;
use shared_cluster::node_change::NodeFacts;
use shared_cluster::server::ServerRow;
use shared_cluster::wording;
use shared_events::{Body, MemberReport, MemberState, MemberStatus, Pool, consul_server};
use shared_i18n::t;
use shared_lists::health::{is_maintenance, maintenance_id};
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
    /// For this agent's own node, the checks of maintenance mode as the agent has them. The catalog gets them only while
    /// there is a leader.
    own_maintenance: Option<Vec<CheckFields>>,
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
    let own_maintenance = (name == request.cluster.node_name).then(|| own_maintenance(request, record.as_ref()));
    Ok(Node { name, member, report, record, histories: page.histories.clone(), own_maintenance })
}

/// Returns this agent's checks of maintenance mode: that of the node, and those of the instances that the user sees.
fn own_maintenance(request: &PageRequest, record: Option<&NodeHealth>) -> Vec<CheckFields> {
    let mut checks: Vec<CheckFields> = (request.web.agent.local)
        .with_state(|state| state.checks().values().filter(|check| is_maintenance(&check.id)).cloned().collect());
    let is_shown = |id: &str| record.is_some_and(|record| record.services.iter().any(|it| it.fields.id == id));
    checks.retain(|check| check.service_id.is_empty() || is_shown(&check.service_id));
    checks
}

impl Node {
    pub(super) fn facts<'a>(&'a self, cluster: &'a Cluster) -> NodeFacts<'a> {
        NodeFacts::new(&self.name, self.member.as_ref(), &cluster.servers, &cluster.raft)
    }

    /// The name of the service of an instance, or its ID if the catalog lacks it.
    pub(super) fn service_name<'a>(&'a self, id: &'a str) -> &'a str {
        let mut services = self.record.iter().flat_map(|record| &record.services);
        services.find(|service| service.fields.id == id).map_or(id, |service| &service.fields.name)
    }

    /// The check of maintenance mode of the node, or of the instance with this ID, while that mode is on.
    pub(super) fn maintenance_check(&self, service: Option<&str>) -> Option<&CheckFields> {
        let id = maintenance_id(service);
        match &self.own_maintenance {
            Some(own) => own.iter().find(|check| check.id == id),
            None => self.maintenance_in_catalog().find(|check| check.id == id),
        }
    }

    pub(super) fn maintenance_line(&self, service: Option<&str>) -> Option<Html> {
        self.maintenance_check(service).map(reason_line)
    }

    /// The checks of maintenance mode that only this agent or only the catalog has, each with whether it is the agent's.
    pub(super) fn unsynced_maintenance(&self) -> Vec<(&CheckFields, bool)> {
        let is_in_catalog = self.record.is_some();
        let Some(own) = self.own_maintenance.as_ref().filter(|_| is_in_catalog) else { return Vec::new() };
        let in_catalog: Vec<&CheckFields> = self.maintenance_in_catalog().collect();
        let begun = own.iter().filter(|check| in_catalog.iter().all(|other| other.id != check.id));
        let ended = in_catalog.iter().copied().filter(|check| own.iter().all(|other| other.id != check.id));
        begun.map(|check| (check, true)).chain(ended.map(|check| (check, false))).collect()
    }

    fn maintenance_in_catalog(&self) -> impl Iterator<Item = &CheckFields> {
        let checks = self.record.iter().flat_map(|record| &record.checks);
        checks.map(|check| &check.fields).filter(|check| is_maintenance(&check.id))
    }
}

/// Draws `◐ in maintenance: kernel update` if a node's checks include the check of maintenance mode.
pub(super) fn maintenance(checks: &[Arc<Check>]) -> Option<Html> {
    let id = maintenance_id(None);
    checks.iter().find(|check| check.fields.id == id).map(|check| reason_line(&check.fields))
}

fn reason_line(check: &CheckFields) -> Html {
    marked(Mark::Suspect, &wording::maintenance(&first_line(&check.notes)))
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
