//! JSON bodies of `/v1/agent/…`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::catalog::{ServiceAddress, Weights};
use super::service_options::{InService, ServiceOptions};

/// An element of `/v1/agent/members`, with serf's status codes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentMember {
    pub name: String,
    pub addr: String,
    pub port: u16,
    pub tags: BTreeMap<String, String>,
    /// 1 alive, 2 leaving, 3 left, 4 failed.
    pub status: u8,
    pub protocol_min: u8,
    pub protocol_max: u8,
    pub protocol_cur: u8,
    pub delegate_min: u8,
    pub delegate_max: u8,
    pub delegate_cur: u8,
}

/// A service of the agent: the values of `/v1/agent/services`, and the body of `/v1/agent/service/…`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentService {
    /// The kind of the service, such as `connect-proxy`; empty for an ordinary one.
    #[serde(skip_serializing_if = "String::is_empty", default)]
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub service: String,
    pub tags: Vec<String>,
    pub meta: BTreeMap<String, String>,
    pub port: i64,
    pub address: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub tagged_addresses: BTreeMap<String, ServiceAddress>,
    pub weights: Weights,
    #[serde(flatten, with = "InService")]
    pub options: ServiceOptions,
    /// A hash of the service's definition. Only the response for a single service has it.
    #[serde(skip_serializing_if = "String::is_empty", default)]
    pub content_hash: String,
    /// The settings of a proxy or gateway. Other services have none.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub proxy: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub connect: Option<serde_json::Value>,
    #[serde(default)]
    pub datacenter: String,
}
