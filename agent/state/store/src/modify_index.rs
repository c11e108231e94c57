//! The modify indexes of the catalog's topics: of whole tables, nodes and services.
//!
//! Consul: a name without a row has the index of the last removal, or of its table. So an index never goes back, and
//! removed names take no memory.

use serde::{Deserialize, Serialize};

use super::command::CheckStatus;

/// The modify indexes of the catalog's topics that concern a whole table, and not one named node or service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TableIndexes {
    pub(super) nodes: u64,
    pub(super) services: u64,
    /// The index of the last change of anything in the catalog.
    pub(super) catalog: u64,
    /// The index of the last change of any check.
    pub(super) checks: u64,
    /// The last change of the checks in each state: passing, warning, critical.
    pub(super) states: [u64; 3],
    /// The index of the last removal of a node.
    pub(super) node_removed: u64,
    /// The last removal of a service's last instance.
    pub(super) service_removed: u64,
}

/// Indexes of the topics of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeIndexes {
    /// The index of the last change of the node or its services.
    pub(super) node: u64,
    pub(super) checks: u64,
    pub(super) health: u64,
}

/// Indexes of the topics of one service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServiceIndexes {
    /// The index of the last change of the service's instances or their nodes.
    pub(super) nodes: u64,
    pub(super) checks: u64,
    pub(super) health: u64,
}

impl TableIndexes {
    pub(super) fn state(&mut self, status: CheckStatus) -> &mut u64 {
        &mut self.states[slot(status)]
    }

    pub(super) fn of_state(&self, status: Option<CheckStatus>) -> u64 {
        status.map_or(self.checks, |status| self.states[slot(status)])
    }
}

fn slot(status: CheckStatus) -> usize {
    match status {
        CheckStatus::Passing => 0,
        CheckStatus::Warning => 1,
        CheckStatus::Critical => 2,
    }
}
