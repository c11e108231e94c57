//! JSON bodies of `/v1/catalog/…`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::service_options::{InService, InServiceNode, ServiceOptions};

/// As JSON, and in Consul's RPC.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    pub address: String,
    pub datacenter: String,
    pub tagged_addresses: Option<BTreeMap<String, String>>,
    pub meta: Option<BTreeMap<String, String>>,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Weights {
    pub passing: u32,
    pub warning: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceAddress {
    pub address: String,
    pub port: u16,
}

/// Settings of the service mesh: Consul's default, or the JSON that was registered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum MeshSettings<D> {
    Default(D),
    Given(serde_json::Value),
}

impl<D: Default> Default for MeshSettings<D> {
    fn default() -> Self {
        Self::Default(D::default())
    }
}

/// An object without fields, such as the default of `Connect`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmptyObject {}

/// The default of `Proxy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct EmptyProxy {
    #[serde(default)]
    pub mesh_gateway: EmptyObject,
    #[serde(default)]
    pub expose: EmptyObject,
}

/// A service of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeService {
    /// Such as `connect-proxy`; empty for an ordinary service.
    #[serde(skip_serializing_if = "String::is_empty", default)]
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub service: String,
    pub tags: Vec<String>,
    pub address: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub tagged_addresses: BTreeMap<String, ServiceAddress>,
    pub meta: Option<BTreeMap<String, String>>,
    pub port: u16,
    pub weights: Weights,
    #[serde(flatten, with = "InService")]
    pub options: ServiceOptions,
    #[serde(default)]
    pub proxy: MeshSettings<EmptyProxy>,
    #[serde(default)]
    pub connect: MeshSettings<EmptyObject>,
    pub create_index: u64,
    pub modify_index: u64,
}

/// An element of `/v1/catalog/service/…`: a service instance with its node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceNode {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    pub address: String,
    pub datacenter: String,
    pub tagged_addresses: Option<BTreeMap<String, String>>,
    pub node_meta: Option<BTreeMap<String, String>>,
    #[serde(default)]
    pub service_kind: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service_name: String,
    pub service_tags: Vec<String>,
    pub service_address: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub service_tagged_addresses: BTreeMap<String, ServiceAddress>,
    pub service_weights: Weights,
    pub service_meta: BTreeMap<String, String>,
    pub service_port: u16,
    #[serde(flatten, with = "InServiceNode")]
    pub options: ServiceOptions,
    #[serde(default)]
    pub service_proxy: MeshSettings<EmptyProxy>,
    #[serde(default)]
    pub service_connect: MeshSettings<EmptyObject>,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The body of `/v1/catalog/node/…`, with the services by their ID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeServices {
    pub node: Node,
    pub services: BTreeMap<String, NodeService>,
}

/// The body of `/v1/catalog/node-services/…`. Both fields are null when the node does not exist.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeServiceList {
    pub node: Option<Node>,
    pub services: Option<Vec<NodeService>>,
}
