//! Raft, autopilot and keyrings: `/v1/operator/…`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::encoding::duration;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RaftConfiguration {
    pub servers: Vec<RaftServer>,
    pub index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RaftServer {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    pub address: String,
    pub leader: bool,
    pub protocol_version: String,
    pub voter: bool,
    #[serde(default)]
    pub last_index: u64,
}

/// The response of `/v1/status/bootstrap`, which Consul lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BootstrapStatus {
    /// The index of the file of `-bootstrap-snapshot`, if this process has started from it.
    pub snapshot_index: Option<u64>,
}

/// The size of a datacenter's catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceUsage {
    pub services: usize,
    pub service_instances: usize,
    /// The number of instances in the service mesh, by the kind of their service and under `connect-native`.
    #[serde(deserialize_with = "crate::encoding::null_as_default")]
    pub connect_service_instances: BTreeMap<String, usize>,
    /// Instances that are neither proxies, gateways nor the servers themselves.
    pub billable_service_instances: usize,
    pub nodes: usize,
}

/// The gossip keys of one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeyringResponse {
    #[serde(rename = "WAN")]
    pub wan: bool,
    pub datacenter: String,
    pub segment: String,
    /// The messages that members have returned for the keyring operation, by member name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub messages: BTreeMap<String, String>,
    /// The number of members that have each key installed.
    pub keys: BTreeMap<String, usize>,
    /// The number of members that use each key as their primary one.
    pub primary_keys: BTreeMap<String, usize>,
    pub num_nodes: usize,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// The autopilot configuration. Durations are in Go's notation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AutopilotConfiguration {
    pub cleanup_dead_servers: bool,
    #[serde(with = "duration", default = "duration::zero")]
    pub last_contact_threshold: String,
    pub max_trailing_logs: u64,
    pub min_quorum: u64,
    #[serde(with = "duration", default = "duration::zero")]
    pub server_stabilization_time: String,
    pub redundancy_zone_tag: String,
    pub disable_upgrade_migration: bool,
    pub upgrade_version_tag: String,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The body of `/v1/operator/autopilot/health`: the leader's latest view of the servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OperatorHealth {
    /// All servers are healthy.
    pub healthy: bool,
    /// The number of healthy voters that may be lost without losing the quorum.
    pub failure_tolerance: u64,
    pub servers: Vec<ServerHealth>,
}

impl OperatorHealth {
    pub fn of(servers: Vec<ServerHealth>) -> Self {
        let voters = servers.iter().filter(|server| server.voter).count() as u64;
        let healthy_voters = servers.iter().filter(|server| server.voter && server.healthy).count() as u64;
        Self {
            healthy: voters > 0 && servers.iter().all(|server| server.healthy),
            failure_tolerance: healthy_voters.saturating_sub(voters / 2 + 1),
            servers,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServerHealth {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub address: String,
    /// Serf's member status: `alive`, `failed`, `left`; `none` for a server that is not in the gossip pool.
    pub serf_status: String,
    pub version: String,
    pub leader: bool,
    /// A Go duration such as `12.5ms`; `-1ns` or `never` for a server that does not answer.
    pub last_contact: String,
    pub last_term: u64,
    pub last_index: u64,
    pub healthy: bool,
    pub voter: bool,
    /// The time of the last change of `healthy`. It is Go's zero time, in the year 1, for a server that does not
    /// answer.
    pub stable_since: String,
}
