//! Health checks: `/v1/health/…`.

use serde::{Deserialize, Serialize};

use crate::catalog::{Node, NodeService};
use crate::encoding::replace_invalid_utf8;
use crate::settings::CheckDefinition;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HealthCheck {
    pub node: String,
    #[serde(rename = "CheckID")]
    pub check_id: String,
    pub name: String,
    pub status: String,
    pub notes: String,
    /// The output of the check's last run. A script may print any bytes.
    #[serde(deserialize_with = "replace_invalid_utf8")]
    pub output: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service_name: String,
    pub service_tags: Option<Vec<String>>,
    #[serde(rename = "Type")]
    pub kind: String,
    /// The check's interval in Go's notation, if the agent that runs the check has reported it.
    pub interval: String,
    pub timeout: String,
    /// Always 0, since only the service mesh exposes checks.
    pub exposed_port: i64,
    pub definition: CheckDefinition,
    pub create_index: u64,
    pub modify_index: u64,
}

/// An element of `/v1/health/service/…`: a service instance with its node and the checks of both.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceEntry {
    pub node: Node,
    pub service: NodeService,
    pub checks: Option<Vec<HealthCheck>>,
}
