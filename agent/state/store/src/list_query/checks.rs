//! The checks that do not pass, worst first, and the number of all checks by status.

use std::sync::Arc;

use shared_lists::filter::Filter;
use shared_lists::order::sort;
use shared_lists::rows::check::CheckRow;

use super::super::catalog::Catalog;
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows, check_row};
use super::super::record::Check;
use super::super::viewer::Viewer;
use super::{count, nodes, take};

pub(super) fn list(catalog: &Catalog, viewer: Viewer<'_>, query: &ListQuery) -> ListPage {
    let filter = Filter::of::<CheckRow<'_>>(&query.filter);
    let counts = counts(catalog, viewer);
    let failing = catalog.failing_checks().filter(|(row, _)| viewer.reads_node(&row.node.fields.name));
    let failing = failing.map(|(_, check)| check).filter(|check| viewer.reads_owner_of(check));
    let rows: Vec<&Arc<Check>> = failing.filter(|check| filter.admits(&check_row(check))).collect();
    let matched = count(rows.len());
    let rows = take(sort(rows, &query.order, |check| check_row(check)), query).into_iter().cloned().collect();
    ListPage { total: counts.total(), matched, counts, rows: ListRows::Problems(rows), ..ListPage::default() }
}

fn counts(catalog: &Catalog, viewer: Viewer<'_>) -> HealthCounts {
    if viewer.reads_all_nodes() && viewer.reads_all_services() {
        return catalog.derived.checks;
    }
    let mut counts = HealthCounts::default();
    for row in catalog.nodes.values().filter(|row| viewer.reads_node(&row.node.fields.name)) {
        counts.merge(nodes::check_counts(row, viewer));
    }
    counts
}
