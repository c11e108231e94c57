//! The checks that do not pass, worst first, and the number of all checks by status.

use std::sync::Arc;

use shared_text::row_filter::RowFilter;

use super::super::catalog::Catalog;
use super::super::list::{HealthCounts, ListPage, ListQuery, ListRows};
use super::super::record::{Check, CheckStatus};
use super::{count, node_field, take};

pub(super) fn list(catalog: &Catalog, query: &ListQuery, filter: &RowFilter) -> ListPage {
    let mut counts = HealthCounts::default();
    let mut rows: Vec<&Arc<Check>> = Vec::new();
    for row in catalog.nodes.values() {
        for check in row.checks.values() {
            counts.add(check.fields.status);
            if check.fields.status != CheckStatus::Passing
                && filter.matches(|field, test| match field {
                    Some(field) if node_field(&row.node, field, test).is_some() => {
                        node_field(&row.node, field, test).unwrap_or(false)
                    }
                    field => check_field(check, field, test),
                })
            {
                rows.push(check);
            }
        }
    }
    rows.sort_by_key(|check| std::cmp::Reverse(check.fields.status));
    let matched = count(rows.len());
    let rows = take(rows, query).into_iter().cloned().collect();
    ListPage { total: counts.total(), matched, counts, rows: ListRows::Problems(rows), ..ListPage::default() }
}

fn check_field(check: &Check, field: Option<&str>, test: &dyn Fn(&str) -> bool) -> bool {
    let fields = &check.fields;
    let name = || test(&fields.name) || test(&fields.id);
    match field {
        None => test(&check.node) || test(&check.service_name) || name() || test(&fields.output),
        Some("service") => test(&check.service_name),
        Some("check") => name(),
        Some("status") => test(fields.status_text()),
        Some("output") => test(&fields.output),
        Some(_) => false,
    }
}
