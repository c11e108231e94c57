//! The checks that do not pass, worst first, and the number of all checks by status.

use std::sync::Arc;

use shared_lists::filter::Filter;
use shared_lists::order::sort;
use shared_lists::rows::check::CheckRow;

use super::super::catalog::Catalog;
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows, check_row};
use super::super::record::{Check, CheckStatus};
use super::{count, take};

pub(super) fn list(catalog: &Catalog, query: &ListQuery) -> ListPage {
    let filter = Filter::of::<CheckRow<'_>>(&query.filter);
    let mut counts = HealthCounts::default();
    let mut rows: Vec<&Arc<Check>> = Vec::new();
    for check in catalog.nodes.values().flat_map(|row| row.checks.values()) {
        counts.add(check.fields.status);
        if check.fields.status != CheckStatus::Passing && filter.admits(&check_row(check)) {
            rows.push(check);
        }
    }
    let matched = count(rows.len());
    let rows = take(sort(rows, &query.order, |check| check_row(check)), query).into_iter().cloned().collect();
    ListPage { total: counts.total(), matched, counts, rows: ListRows::Problems(rows), ..ListPage::default() }
}
