//! The list of nodes: those of the catalog, and members of the gossip pool that are not in it.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use shared_events::MemberStatus;
use shared_text::row_filter::RowFilter;

use super::super::catalog::{Catalog, NodeRow, SERF_HEALTH};
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows, ListedMember, ListedNode};
use super::super::name::fold;
use super::{META, Order, count, meta, take};

struct Row<'a> {
    name: &'a str,
    address: &'a str,
    row: Option<&'a NodeRow>,
    status: Option<MemberStatus>,
    is_server: bool,
    build: &'a str,
    checks: HealthCounts,
}

pub(super) fn list(
    catalog: &Catalog,
    members: &[ListedMember],
    build: &str,
    query: &ListQuery,
    filter: &RowFilter,
) -> ListPage {
    let mut by_name: HashMap<String, &ListedMember> =
        members.iter().map(|member| (fold(&member.name), member)).collect();
    let mut rows: Vec<Row<'_>> =
        catalog.nodes.iter().map(|(name, row)| node_row(row, by_name.remove(&**name), build)).collect();
    rows.extend(by_name.into_values().map(member_row));
    let total = count(rows.len());
    rows.retain(|row| filter.matches(|field, test| row.field(field, test)));
    let order = Order::of(query);
    rows.sort_unstable_by(|a, b| compare(a, b, order).then_with(|| a.name.cmp(b.name)));
    let mut counts = HealthCounts::default();
    rows.iter().for_each(|row| counts.merge(row.checks));
    let matched = count(rows.len());
    let rows = take(rows, query).into_iter().map(Row::listed).collect();
    ListPage { total, matched, counts, rows: ListRows::Nodes(rows), ..ListPage::default() }
}

fn node_row<'a>(row: &'a NodeRow, member: Option<&'a ListedMember>, build: &'a str) -> Row<'a> {
    let mut checks = HealthCounts::default();
    row.checks.values().for_each(|check| checks.add(check.fields.status));
    // Only a node with an agent has the check `serfHealth`.
    let has_agent = row.checks.contains_key(&fold(SERF_HEALTH));
    Row {
        name: &row.node.fields.name,
        address: &row.node.fields.address,
        row: Some(row),
        status: member.map(|member| member.status).or(has_agent.then_some(MemberStatus::Alive)),
        is_server: member.map_or_else(|| row.services.contains_key(crate::SERVER_SERVICE), |member| member.is_server),
        build: member.map_or(if has_agent { build } else { "" }, |member| &member.build),
        checks,
    }
}

fn member_row(member: &ListedMember) -> Row<'_> {
    let ListedMember { name, address, status, is_server, build } = member;
    let status = Some(*status);
    let is_server = *is_server;
    Row { name, address, row: None, status, is_server, build, checks: HealthCounts::default() }
}

impl Row<'_> {
    fn field(&self, field: Option<&str>, test: &dyn Fn(&str) -> bool) -> bool {
        let status = || test(status_word(self.status));
        let kind = || test(kind_word(self.status, self.is_server));
        let health = || self.checks.worst().is_some_and(|worst| test(worst.as_str()));
        match field {
            None => test(self.name) || test(self.address) || status() || kind() || test(self.build),
            Some("node" | "name") => test(self.name),
            Some("address") => test(self.address),
            Some("status") => status(),
            Some("type") => kind(),
            // Match a build such as `Consul 1.8.7` as a whole, or its program or version alone.
            Some("agent" | "build") => test(self.build) || self.build.split(' ').any(test),
            Some("registered") => {
                self.status.is_some() && test(if self.row.is_some_and(NodeRow::is_registered) { "yes" } else { "no" })
            }
            Some("checks" | "health") => health(),
            Some("id") => self.row.is_some_and(|row| test(&row.node.fields.id)),
            Some("service") => {
                self.row.is_some_and(|row| row.services.values().any(|service| test(&service.fields.name)))
            }
            Some(other) => {
                let key = other.strip_prefix(META);
                let value = key.zip(self.row).and_then(|(key, row)| meta(&row.node.fields.meta, key));
                value.is_some_and(test)
            }
        }
    }

    fn listed(self) -> ListedNode {
        ListedNode {
            name: self.name.to_owned(),
            address: self.address.to_owned(),
            node: self.row.map(|row| Arc::clone(&row.node)),
            status: self.status,
            is_server: self.is_server,
            build: self.build.to_owned(),
            services: self.row.map_or(0, |row| count(row.services.len())),
            checks: self.checks,
        }
    }
}

fn status_word(status: Option<MemberStatus>) -> &'static str {
    match status {
        Some(MemberStatus::Alive) => "alive",
        Some(MemberStatus::Suspect) => "suspect",
        Some(MemberStatus::Leaving) => "leaving",
        Some(MemberStatus::Left) => "left",
        Some(MemberStatus::Failed) => "failed",
        None => "external",
    }
}

fn kind_word(status: Option<MemberStatus>, is_server: bool) -> &'static str {
    match (status, is_server) {
        (None, _) => "external",
        (_, true) => "server",
        (_, false) => "client",
    }
}

fn compare(a: &Row<'_>, b: &Row<'_>, order: Order<'_>) -> Ordering {
    let services = |row: &Row<'_>| row.row.map_or(0, |row| row.services.len());
    order.apply(match order.column {
        "node" | "name" => a.name.cmp(b.name),
        "address" => a.address.cmp(b.address),
        "type" => b.is_server.cmp(&a.is_server),
        "agent" | "build" => a.build.cmp(b.build),
        "services" => services(b).cmp(&services(a)),
        "checks" => (b.checks.critical, b.checks.warning).cmp(&(a.checks.critical, a.checks.warning)),
        // By default, sort the most urgent nodes first, and among equally urgent ones the servers first.
        _ => (urgency(a), !a.is_server).cmp(&(urgency(b), !b.is_server)),
    })
}

fn urgency(row: &Row<'_>) -> u8 {
    match row.status {
        Some(MemberStatus::Failed) => 0,
        Some(MemberStatus::Suspect) => 1,
        Some(MemberStatus::Leaving) => 2,
        Some(MemberStatus::Alive) | None if row.checks.critical > 0 => 3,
        Some(MemberStatus::Alive) | None if row.checks.warning > 0 => 4,
        Some(MemberStatus::Alive) | None => 5,
        Some(MemberStatus::Left) => 6,
    }
}
