//! `/v1/changes/health` and `/v1/changes/checks-by-node`: the checks that have changed. Quorate's own.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

/// The checks of the nodes on which one has changed since an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ChecksByNode<Check> {
    /// The nodes whose checks are listed. `None` if those of all nodes are.
    pub nodes: Option<Vec<String>>,
    pub checks: Vec<Check>,
}

impl<Check> Default for ChecksByNode<Check> {
    fn default() -> Self {
        Self { nodes: None, checks: Vec::new() }
    }
}

/// The checks whose status changed in the last hour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HealthChanges {
    /// Changes before this time may be missing.
    pub since: WallTime,
    /// The changes, oldest first.
    pub changes: Vec<Arc<HealthChange>>,
}

/// One change of a check's status. The check may have been deregistered since.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HealthChange {
    pub time: WallTime,
    pub node: String,
    #[serde(rename = "CheckID")]
    pub check_id: String,
    /// Empty for a check of the node.
    pub service_name: String,
    /// The previous status.
    pub from: String,
    pub status: String,
    /// The start of the first line of the check's output at that time.
    pub output: String,
}
