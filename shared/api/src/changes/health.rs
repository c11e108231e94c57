//! `/v1/changes/health`: the checks whose status changed in the last hour. Quorate's own.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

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
