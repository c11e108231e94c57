//! Answers for pages of lists: filtered, ordered and counted inside the state, so that only the rows shown leave it.

mod checks;
mod instances;
mod keys;
mod nodes;
mod services;
mod sessions;

use std::cmp::Ordering;
use std::sync::Arc;

use shared_text::row_filter::RowFilter;

use super::Store;
use super::catalog::NodeRow;
use super::list::{ListOf, ListPage, ListQuery, ListRows};
use super::record::{CheckStatus, Node, Service};

/// The most rows of a page, whatever the request says.
const ROWS_MAX: usize = 500;

/// The column by which a list is ordered, and the direction. For an unknown column each list uses its default order.
#[derive(Clone, Copy)]
struct Order<'a> {
    column: &'a str,
    is_reversed: bool,
}

impl<'a> Order<'a> {
    fn of(query: &'a ListQuery) -> Self {
        match query.order.strip_prefix('-') {
            Some(column) => Self { column, is_reversed: true },
            None => Self { column: &query.order, is_reversed: false },
        }
    }

    /// Applies the direction. Rows that compare equal keep the order of their names in both directions.
    fn apply(self, ordering: Ordering) -> Ordering {
        if self.is_reversed { ordering.reverse() } else { ordering }
    }
}

/// Answers a page of a list.
pub(super) fn list(store: &Store, query: &ListQuery) -> ListPage {
    let filter = RowFilter::parse(query.filter.as_str());
    let mut page = match &query.of {
        ListOf::Services => services::list(&store.catalog, query, &filter),
        ListOf::Instances { service } => instances::list(&store.catalog, service, query, &filter),
        ListOf::Nodes { members, build } => nodes::list(&store.catalog, members, build, query, &filter),
        ListOf::Node { node } => {
            ListPage { rows: ListRows::Node(store.catalog.node_health(node)), ..ListPage::default() }
        }
        ListOf::Problems => checks::list(&store.catalog, query, &filter),
        ListOf::Keys { prefix } => keys::list(&store.kv, prefix, query, &filter),
        ListOf::Sessions => sessions::list(store, query, &filter),
        ListOf::Locks => sessions::locks(store, query, &filter),
    };
    page.histories = match &page.rows {
        ListRows::Problems(checks) => store.catalog.status_changes.histories(checks.iter()),
        ListRows::Instances(rows) => store.catalog.status_changes.histories(rows.iter().flat_map(|row| &row.checks)),
        ListRows::Node(Some(node)) => store.catalog.status_changes.histories(node.checks.iter()),
        _ => Vec::new(),
    };
    page
}

/// Returns the requested page of `rows`, which are all rows that the filter admits.
fn take<T>(rows: Vec<T>, query: &ListQuery) -> Vec<T> {
    rows.into_iter().skip(query.skip as usize).take((query.rows_max as usize).min(ROWS_MAX)).collect()
}

fn count(rows: usize) -> u32 {
    u32::try_from(rows).unwrap_or(u32::MAX)
}

/// An instance of a service with the status that its own checks and those of its node give it.
#[derive(Clone, Copy)]
struct Instance<'a> {
    row: &'a NodeRow,
    service: &'a Arc<Service>,
    status: CheckStatus,
}

impl Instance<'_> {
    /// Whether a field of the node passes the test. None when the field is not the node's.
    fn node_field(&self, field: &str, test: &dyn Fn(&str) -> bool) -> Option<bool> {
        node_field(&self.row.node, field, test).map(|passes| {
            // A `meta.` field also matches the metadata of the instance itself, not only that of its node.
            let own = field.strip_prefix(META).and_then(|key| meta(&self.service.fields.meta, key));
            passes || own.is_some_and(test)
        })
    }
}

/// The prefix of fields that name metadata: `meta.rack`.
const META: &str = "meta.";

/// The value of a metadata key in any letter case, since filters have their field names in lower case.
fn meta<'a>(meta: &'a std::collections::BTreeMap<String, String>, key: &str) -> Option<&'a str> {
    let exact = meta.get(key);
    exact.or_else(|| meta.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value)).map(|v| &**v)
}

/// Whether a field of the node passes the test. None when a node has no such field.
fn node_field(node: &Node, field: &str, test: &dyn Fn(&str) -> bool) -> Option<bool> {
    match field {
        "node" => Some(test(&node.fields.name)),
        _ => field.strip_prefix(META).map(|key| meta(&node.fields.meta, key).is_some_and(test)),
    }
}

/// Calls `see` for each instance of a node, in the order of the IDs.
fn instances_of<'a>(row: &'a NodeRow, mut see: impl FnMut(Instance<'a>)) {
    let worst = |service: &str| {
        let checks = row.checks.of(service);
        checks.map(|check| check.fields.status).max().unwrap_or(CheckStatus::Passing)
    };
    let of_node = worst("");
    for service in row.services.values() {
        let status = if of_node == CheckStatus::Critical { of_node } else { of_node.max(worst(&service.fields.id)) };
        see(Instance { row, service, status });
    }
}
