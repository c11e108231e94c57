//! The list of services, with their instances counted by status.
//!
//! Terms of the filter that concern nodes select the instances that count, the others test the service. So
//! `status=critical meta.rack=3` lists the services that fail in rack 3.

use std::collections::HashMap;

use shared_text::row_filter::RowFilter;

use super::super::catalog::Catalog;
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows, ListedService};
use super::super::record::CheckStatus;
use super::{META, Order, count, instances_of, take};

struct Row<'a> {
    name: &'a str,
    counts: HealthCounts,
}

pub(super) fn list(catalog: &Catalog, query: &ListQuery, filter: &RowFilter) -> ListPage {
    let mut admitted: HashMap<&str, HealthCounts> = HashMap::new();
    for (of_nodes, of_service) in filter.split(is_node_field) {
        for (name, counts) in count_instances(catalog, &of_nodes) {
            if of_service.matches(|field, test| service_field(catalog, (name, counts), field, test)) {
                // Several alternatives of the filter may admit the service. Keep the counts of the one that selects the
                // most instances.
                let known = admitted.entry(name).or_default();
                if counts.total() >= known.total() {
                    *known = counts;
                }
            }
        }
    }
    let mut rows: Vec<Row<'_>> = admitted.into_iter().map(|(name, counts)| Row { name, counts }).collect();
    let order = Order::of(query);
    rows.sort_unstable_by(|a, b| compare(a, b, order).then_with(|| a.name.cmp(b.name)));
    let mut counts = HealthCounts::default();
    rows.iter().for_each(|row| counts.merge(row.counts));
    let matched = count(rows.len());
    let rows = take(rows, query).into_iter().map(|row| ListedService {
        name: row.name.to_owned(),
        tags: tags(catalog, row.name),
        counts: row.counts,
    });
    let total = count(catalog.services.len());
    ListPage { total, matched, counts, rows: ListRows::Services(rows.collect()), ..ListPage::default() }
}

fn is_node_field(field: Option<&str>) -> bool {
    field.is_some_and(|field| field == "node" || field.starts_with(META))
}

/// The instances of each service on nodes that the filter admits.
fn count_instances<'a>(catalog: &'a Catalog, of_nodes: &RowFilter) -> HashMap<&'a str, HealthCounts> {
    let mut services: HashMap<&str, HealthCounts> = HashMap::with_capacity(catalog.services.len());
    for row in catalog.nodes.values() {
        instances_of(row, |instance| {
            if of_nodes.matches(|field, test| field.is_some_and(|it| instance.node_field(it, test).unwrap_or(false))) {
                services.entry(&instance.service.fields.name).or_default().add(instance.status);
            }
        });
    }
    services
}

fn service_field(
    catalog: &Catalog,
    (name, counts): (&str, HealthCounts),
    field: Option<&str>,
    test: &dyn Fn(&str) -> bool,
) -> bool {
    let status = || counts.worst().is_some_and(|worst| test(worst.as_str()));
    let tag = || catalog.tags_of(name).any(test);
    match field {
        None => test(name) || status() || tag(),
        Some("service" | "name") => test(name),
        Some("status") => status(),
        Some("tag" | "tags") => tag(),
        Some("instances") => test(&counts.total().to_string()),
        Some("passing") => test(&counts.passing.to_string()),
        Some("warning") => test(&counts.warning.to_string()),
        Some("critical") => test(&counts.critical.to_string()),
        Some(_) => false,
    }
}

fn compare(a: &Row<'_>, b: &Row<'_>, order: Order<'_>) -> std::cmp::Ordering {
    let by = |of: fn(&HealthCounts) -> u32| order.apply(of(&b.counts).cmp(&of(&a.counts)));
    match order.column {
        "service" | "name" => order.apply(a.name.cmp(b.name)),
        "instances" => by(|counts| counts.total()),
        "passing" => by(|counts| counts.passing),
        "warning" => by(|counts| counts.warning),
        "critical" => by(|counts| counts.critical),
        // By default, sort the services with the worst status first. A service without instances ranks as passing.
        _ => {
            let urgency = |row: &Row<'_>| row.counts.worst().unwrap_or(CheckStatus::Passing);
            order.apply(urgency(b).cmp(&urgency(a)))
        }
    }
}

/// Each tag of the service's instances once.
fn tags(catalog: &Catalog, name: &str) -> Vec<String> {
    let mut tags: Vec<String> = Vec::new();
    for tag in catalog.tags_of(name) {
        if !tags.iter().any(|known| known == tag) {
            tags.push(tag.to_owned());
        }
    }
    tags
}
