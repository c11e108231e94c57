//! The instances of one service.

use std::sync::Arc;

use shared_text::row_filter::RowFilter;

use super::super::catalog::Catalog;
use super::super::catalog_query::instance_health;
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows};
use super::super::record::{Check, CheckStatus};
use super::{Instance, Order, count, take};

pub(super) fn list(catalog: &Catalog, service: &str, query: &ListQuery, filter: &RowFilter) -> ListPage {
    let mut total = 0;
    let mut counts = HealthCounts::default();
    let mut rows = Vec::new();
    for (row, service) in catalog.instances(service, None) {
        total += 1;
        let checks = || row.checks.values().filter(|check| is_of(check, &service.fields.id));
        let status = checks().map(|check| check.fields.status).max().unwrap_or(CheckStatus::Passing);
        let instance = Instance { row, service, status };
        if filter.matches(|field, test| instance_field(&instance, checks(), field, test)) {
            counts.add(status);
            rows.push(instance);
        }
    }
    let order = Order::of(query);
    rows.sort_by(|a, b| compare(a, b, order));
    let matched = count(rows.len());
    let rows = take(rows, query).into_iter().map(|instance| instance_health(instance.row, instance.service)).collect();
    ListPage { total, matched, counts, rows: ListRows::Instances(rows), ..ListPage::default() }
}

/// Whether the check affects the health of the instance `service_id`: it is a check of that instance or of its node.
fn is_of(check: &Check, service_id: &str) -> bool {
    check.fields.service_id.is_empty() || check.is_of(service_id)
}

fn instance_field<'a>(
    instance: &Instance<'_>,
    mut checks: impl Iterator<Item = &'a Arc<Check>>,
    field: Option<&str>,
    test: &dyn Fn(&str) -> bool,
) -> bool {
    let node = &instance.row.node.fields;
    let service = &instance.service.fields;
    let address = || test(if service.address.is_empty() { &node.address } else { &service.address });
    let status = || test(instance.status.as_str());
    let check = |check: &Arc<Check>| test(&check.fields.name) || test(&check.fields.id);
    match field {
        None => test(&node.name) || test(&service.id) || address() || status() || checks.any(check),
        Some("id") => test(&service.id),
        Some("address") => address(),
        Some("port") => test(&service.port.to_string()),
        Some("status") => status(),
        Some("check") => checks.any(check),
        Some("output") => checks.any(|check| test(&check.fields.output)),
        Some("tag" | "tags") => service.tags.iter().any(|tag| test(tag)),
        Some(field) => instance.node_field(field, test).unwrap_or(false),
    }
}

fn compare(a: &Instance<'_>, b: &Instance<'_>, order: Order<'_>) -> std::cmp::Ordering {
    let one = &a.service.fields;
    let other = &b.service.fields;
    let by_column = match order.column {
        "node" => a.row.node.fields.name.cmp(&b.row.node.fields.name),
        "id" => one.id.cmp(&other.id),
        "address" => (a.address(), one.port).cmp(&(b.address(), other.port)),
        // By default, sort the instances with the worst status first.
        _ => b.status.cmp(&a.status),
    };
    let names = || (&a.row.node.fields.name, &one.id).cmp(&(&b.row.node.fields.name, &other.id));
    order.apply(by_column).then_with(names)
}

impl Instance<'_> {
    fn address(&self) -> &str {
        let own = &self.service.fields.address;
        if own.is_empty() { &self.row.node.fields.address } else { own }
    }
}
