//! The list of services, with their instances counted by status.

use std::collections::{BTreeMap, HashSet};

use shared_lists::field::Row;
use shared_lists::filter::Filter;
use shared_lists::health::Health;
use shared_lists::order::sort;
use shared_lists::rows::service::{Placement, Selection, ServiceRow};
use shared_lists::value::Now;

use super::super::catalog::{Catalog, NodeRow};
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows, ListedService};
use super::{count, take};

pub(super) fn list(catalog: &Catalog, query: &ListQuery) -> ListPage {
    let fields = Selection::fields(ServiceRow::fields());
    let selection = Selection::new(&Filter::parse(&query.filter, &fields), &fields);
    // Collecting the tags visits every instance, so a plain page does it only for its own rows.
    let needs_tags = !query.filter.is_empty() || query.order.contains("tag");
    let mut all = Vec::new();
    for (name, instances) in placements(catalog) {
        let tags = if needs_tags { tags(catalog, name) } else { Vec::new() };
        let value = |counts, at| ServiceRow { name, tags: &tags, counts: Some(counts) }.value(at);
        if let Some(counts) = selection.counts(&instances, Now::default(), &value) {
            all.push(ListedService { name: name.to_owned(), tags, counts: counts.into(), other: count(counts.other) });
        }
    }
    let mut counts = HealthCounts::default();
    all.iter().for_each(|service| counts.merge(service.counts));
    let rows = take(sort(all.iter().collect(), &query.order, |service| service.row()), query);
    let rows = rows.into_iter().map(|service| ListedService { tags: tags(catalog, &service.name), ..service.clone() });
    let rows = ListRows::Services(rows.collect());
    ListPage { total: count(catalog.services.len()), matched: count(all.len()), counts, rows, ..ListPage::default() }
}

/// The instances of each service.
fn placements(catalog: &Catalog) -> BTreeMap<&str, Vec<Placement<'_>>> {
    let mut services: BTreeMap<&str, Vec<Placement<'_>>> = BTreeMap::new();
    for row in catalog.nodes.values() {
        let node = &row.node.fields;
        let of_node = worst(row, "");
        for service in row.services.values().map(|service| &service.fields) {
            let health = of_node.min(worst(row, &service.id));
            let locality = service.options.locality.as_deref().or(node.locality.as_deref());
            let placement = Placement {
                node: &node.name,
                node_meta: Some(&node.meta),
                meta: Some(&service.meta),
                locality,
                health,
            };
            services.entry(&service.name).or_default().push(placement);
        }
    }
    services
}

/// The health of the worst check of an instance; with an empty ID, of the node itself.
fn worst(row: &NodeRow, service_id: &str) -> Health {
    row.checks.of(service_id).map(|check| Health::parse(check.fields.status_text())).min().unwrap_or(Health::Passing)
}

/// Each tag of the service's instances once.
fn tags(catalog: &Catalog, name: &str) -> Vec<String> {
    let mut seen = HashSet::new();
    catalog.tags_of(name).filter(|tag| seen.insert(*tag)).map(str::to_owned).collect()
}
