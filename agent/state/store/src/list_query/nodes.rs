//! The list of nodes: those of the catalog, and members of the gossip pool that are not in it.

use std::collections::HashMap;
use std::sync::Arc;

use shared_events::MemberStatus;
use shared_lists::filter::Filter;
use shared_lists::health::maintenance_id;
use shared_lists::order::sort;
use shared_lists::rows::node::{self, Registration};

use super::super::catalog::{Catalog, NodeRow, SERF_HEALTH, SERVER_SERVICE};
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows, ListedMember, ListedNode};
use super::super::name::fold;
use super::super::record::NodeHealth;
use super::super::viewer::Viewer;
use super::{count, take};

/// A node with the fields that do not leave the store.
struct Node<'a> {
    listed: ListedNode,
    role: Option<&'a str>,
    maintenance: Option<&'a str>,
    is_registered: bool,
    /// Empty unless a filter or an order may need them.
    services: Vec<&'a str>,
}

pub(super) fn list(
    catalog: &Catalog,
    viewer: Viewer<'_>,
    members: &[ListedMember],
    build: &str,
    query: &ListQuery,
) -> ListPage {
    let filter = Filter::of::<node::NodeRow<'_>>(&query.filter);
    let members = members.iter().filter(|member| viewer.reads_node(&member.name));
    let mut by_name: HashMap<String, &ListedMember> = members.map(|member| (fold(&member.name), member)).collect();
    let is_arranged = !query.filter.is_empty() || !query.order.is_empty();
    let mut all = Vec::new();
    for (name, row) in catalog.nodes.iter().filter(|(_, row)| viewer.reads_node(&row.node.fields.name)) {
        let mut node = Node::of_catalog(row, viewer, by_name.remove(&**name), build);
        if is_arranged {
            node.services = services(row, viewer).collect();
        }
        all.push(node);
    }
    all.extend(by_name.into_values().map(Node::of_member));
    let mut rows: Vec<&Node<'_>> = all.iter().filter(|node| filter.admits(&node.row())).collect();
    rows.sort_by_key(|node| &node.listed.name);
    let mut counts = HealthCounts::default();
    rows.iter().for_each(|node| counts.merge(node.listed.checks));
    let matched = count(rows.len());
    let rows = take(sort(rows, &query.order, |node| node.row()), query);
    let rows = ListRows::Nodes(rows.into_iter().map(|node| node.listed.clone()).collect());
    ListPage { total: count(all.len()), matched, counts, rows, ..ListPage::default() }
}

/// One node with its services and checks.
pub(super) fn one(catalog: &Catalog, viewer: Viewer<'_>, name: &str) -> Option<NodeHealth> {
    let mut found = catalog.node(name).filter(|row| viewer.reads_node(&row.node.fields.name))?.health();
    found.services.retain(|service| viewer.reads_service(&service.fields.name));
    found.checks.retain(|check| viewer.reads_owner_of(check));
    Some(found)
}

pub(super) fn check_counts(row: &NodeRow, viewer: Viewer<'_>) -> HealthCounts {
    if viewer.reads_all_services() {
        return row.checks.counts;
    }
    let mut counts = HealthCounts::default();
    row.checks.values().filter(|check| viewer.reads_owner_of(check)).for_each(|check| counts.add(check.fields.status));
    counts
}

fn services<'a>(row: &'a NodeRow, viewer: Viewer<'_>) -> impl Iterator<Item = &'a str> {
    row.services.values().map(|service| &*service.fields.name).filter(move |name| viewer.reads_service(name))
}

impl<'a> Node<'a> {
    fn of_catalog(row: &'a NodeRow, viewer: Viewer<'_>, member: Option<&'a ListedMember>, build: &str) -> Self {
        let service_count =
            if viewer.reads_all_services() { row.services.len() } else { services(row, viewer).count() };
        let is_in_catalog_as_server =
            || row.services.contains_key(SERVER_SERVICE) && viewer.reads_service(SERVER_SERVICE);
        // Only a node with an agent has the check `serfHealth`.
        let has_agent = row.checks.contains_key(&fold(SERF_HEALTH));
        let listed = ListedNode {
            name: row.node.fields.name.clone(),
            address: row.node.fields.address.clone(),
            node: Some(Arc::clone(&row.node)),
            status: member.map(|member| member.status).or(has_agent.then_some(MemberStatus::Alive)),
            is_server: member.map_or_else(is_in_catalog_as_server, |it| it.is_server),
            build: member.map_or(if has_agent { build } else { "" }, |member| &member.build).to_owned(),
            services: count(service_count),
            checks: check_counts(row, viewer),
        };
        Self {
            listed,
            role: member.and_then(|member| member.role.as_deref()),
            maintenance: row.checks.get(&maintenance_id(None)).map(|check| &*check.fields.notes),
            is_registered: row.is_registered(),
            services: Vec::new(),
        }
    }

    fn of_member(member: &'a ListedMember) -> Self {
        let listed = ListedNode {
            name: member.name.clone(),
            address: member.address.clone(),
            node: None,
            status: Some(member.status),
            is_server: member.is_server,
            build: member.build.clone(),
            services: 0,
            checks: HealthCounts::default(),
        };
        Self { listed, role: member.role.as_deref(), maintenance: None, is_registered: false, services: Vec::new() }
    }

    fn row(&self) -> node::NodeRow<'_> {
        let registration = match self.listed.status {
            None => Registration::NotExpected,
            Some(_) if self.is_registered => Registration::Done,
            Some(_) => Registration::Missing,
        };
        let services = Some(&self.services[..]);
        node::NodeRow { role: self.role, maintenance: self.maintenance, registration, services, ..self.listed.row() }
    }
}
