//! The list of services, with their instances counted by status.

use std::borrow::Cow;

use shared_lists::field::Row;
use shared_lists::filter::Filter;
use shared_lists::health;
use shared_lists::order::sort;
use shared_lists::rows::service::{Placement, Selection, ServiceRow};
use shared_lists::value::Now;

use super::super::catalog::{self, Catalog};
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows, ListedService};
use super::super::viewer::Viewer;
use super::{count, take};

/// One spelling of a service's name.
struct Service<'a> {
    stored: &'a catalog::ServiceRow,
    name: String,
    /// Empty unless the filter or the order may need them.
    tags: Cow<'a, [String]>,
    counts: health::HealthCounts,
}

pub(super) fn list(catalog: &Catalog, viewer: Viewer<'_>, query: &ListQuery) -> ListPage {
    let fields = Selection::fields(ServiceRow::fields());
    let filter = Filter::parse(&query.filter, &fields);
    let selects_instances = Selection::is_needed(&filter, &fields);
    let selection = Selection::new(&filter, &fields);
    let needs_tags = !query.filter.is_empty() || query.order.contains("tag");
    let mut total = 0;
    let mut all = Vec::new();
    for stored in catalog.services.values() {
        let spellings = catalog.counts_of(stored, viewer);
        let mut spellings = spellings.iter().filter(|(name, _)| viewer.reads_service(name)).peekable();
        total += u32::from(spellings.peek().is_some());
        for (name, counts) in spellings {
            let tags = if needs_tags { tags(catalog, stored, name, viewer) } else { Cow::default() };
            let value = |counts, at| ServiceRow { name, tags: &tags, counts: Some(counts) }.value(at);
            let counts = if selects_instances {
                selection.counts(&placements(catalog, stored, name, viewer), Now::default(), &value)
            } else {
                Some(counts.all()).filter(|counts| selection.admits(Now::default(), &|at| value(*counts, at)))
            };
            all.extend(counts.map(|counts| Service { stored, name: name.clone(), tags, counts }));
        }
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    let mut counts = HealthCounts::default();
    all.iter().for_each(|service| counts.merge(service.counts.into()));
    let listed = |service: &Service<'_>| ListedService {
        name: service.name.clone(),
        tags: tags(catalog, service.stored, &service.name, viewer).into_owned(),
        counts: service.counts.into(),
        other: count(service.counts.other),
    };
    let rows = take(sort(all.iter().collect(), &query.order, |service| service.row()), query);
    let rows = ListRows::Services(rows.into_iter().map(listed).collect());
    ListPage { total, matched: count(all.len()), counts, rows, ..ListPage::default() }
}

impl Service<'_> {
    fn row(&self) -> ServiceRow<'_> {
        ServiceRow { name: &self.name, tags: &self.tags, counts: Some(self.counts) }
    }
}

fn tags<'a>(catalog: &Catalog, stored: &'a catalog::ServiceRow, name: &str, viewer: Viewer<'_>) -> Cow<'a, [String]> {
    match catalog.tags_of(stored, viewer) {
        Cow::Borrowed(all) => all.get(name).map_or(&[][..], Vec::as_slice).into(),
        Cow::Owned(mut all) => all.remove(name).unwrap_or_default().into(),
    }
}

fn placements<'a>(
    catalog: &'a Catalog,
    stored: &'a catalog::ServiceRow,
    name: &str,
    viewer: Viewer<'_>,
) -> Vec<Placement<'a>> {
    let mut placements = Vec::new();
    for (row, service) in catalog.instances_of(stored) {
        let node = &row.node.fields;
        let service = &service.fields;
        if service.name == name && viewer.reads_node(&node.name) {
            placements.push(Placement {
                node: &node.name,
                node_meta: Some(&node.meta),
                meta: Some(&service.meta),
                locality: service.options.locality.as_deref().or(node.locality.as_deref()),
                health: row.health_of(&service.id).0,
            });
        }
    }
    placements
}
