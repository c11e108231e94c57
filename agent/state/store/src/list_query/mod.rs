//! Answers for pages of lists: filtered, ordered and counted inside the state, so that only the rows shown leave it.

mod checks;
mod instances;
mod keys;
mod nodes;
mod services;
mod sessions;

use std::sync::Arc;

use shared_lists::rows::check::CheckRow;
use shared_lists::rows::instance::{Checks, InstanceRow};

use super::Store;
use super::catalog::NodeRow;
use super::list::{ListOf, ListPage, ListQuery, ListRows, check_row, instance_row};
use super::record::{Check, Service};
use super::viewer::Viewer;

/// The most rows of a page, whatever the request says.
const ROWS_MAX: usize = 500;

/// Answers a page of a list.
pub(super) fn list(store: &Store, viewer: Viewer<'_>, query: &ListQuery) -> ListPage {
    let catalog = &store.catalog;
    let mut page = match &query.of {
        ListOf::Services => services::list(catalog, viewer, query),
        ListOf::Instances { service } => instances::list(catalog, viewer, service, query),
        ListOf::Nodes { members, build } => nodes::list(catalog, viewer, members, build, query),
        ListOf::Node { node } => {
            ListPage { rows: ListRows::Node(nodes::one(catalog, viewer, node)), ..ListPage::default() }
        }
        ListOf::Problems => checks::list(catalog, viewer, query),
        ListOf::Keys { prefix } => keys::list(&store.kv, viewer, prefix, query),
        ListOf::Sessions => sessions::list(store, viewer, query),
        ListOf::Locks => sessions::locks(store, viewer, query),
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

/// An instance of a service, with the row of its node.
struct Instance<'a> {
    row: &'a NodeRow,
    service: &'a Arc<Service>,
}

impl<'a> Instance<'a> {
    /// The checks of the node, and then those of the instance.
    fn checks(&self) -> impl Iterator<Item = &'a Arc<Check>> {
        self.row.checks.of("").chain(self.row.checks.of(&self.service.fields.id))
    }

    fn listed(&self) -> InstanceRow<'_> {
        instance_row(&self.row.node, self.service, self)
    }
}

impl Checks for Instance<'_> {
    fn each<'a>(&'a self, see: &mut dyn FnMut(CheckRow<'a>)) {
        self.checks().for_each(|check| see(check_row(check)));
    }
}
