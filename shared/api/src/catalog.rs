//! Nodes and services: `/v1/catalog/…`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::encoding::null_as_default;
use crate::health::HealthCheck;
use crate::service_options::{InService, InServiceNode, Locality, ServiceOptions};
use crate::settings::{Connect, Proxy};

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
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Weights {
    #[serde(default)]
    pub passing: i64,
    #[serde(default)]
    pub warning: i64,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceAddress {
    pub address: String,
    pub port: i64,
}

/// A service of a node. Consul does not check the ranges of its numbers everywhere.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeService {
    /// The kind of the service, such as `connect-proxy`; empty for an ordinary one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub service: String,
    pub tags: Option<Vec<String>>,
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tagged_addresses: Option<BTreeMap<String, ServiceAddress>>,
    pub meta: Option<BTreeMap<String, String>>,
    pub port: i64,
    #[serde(deserialize_with = "null_as_default")]
    pub weights: Weights,
    #[serde(flatten, with = "InService")]
    pub options: ServiceOptions,
    pub proxy: Proxy,
    pub connect: Connect,
    /// The cluster that the service was imported from.
    pub peer_name: String,
    pub create_index: u64,
    pub modify_index: u64,
}

impl NodeService {
    /// Copies the default one of the named ports into `Port`, for clients that do not know named ports. The result is
    /// meant for responses, and must not be used for anti-entropy or archives.
    #[must_use]
    pub fn with_default_port(self) -> Self {
        Self { port: self.options.default_port().map_or(self.port, i64::from), ..self }
    }
}

/// An element of `/v1/catalog/service/…`: a service joined with its node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceNode {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    pub address: String,
    pub datacenter: String,
    pub tagged_addresses: Option<BTreeMap<String, String>>,
    pub node_meta: Option<BTreeMap<String, String>>,
    pub service_kind: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service_name: String,
    pub service_tags: Option<Vec<String>>,
    pub service_address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_tagged_addresses: Option<BTreeMap<String, ServiceAddress>>,
    #[serde(deserialize_with = "null_as_default")]
    pub service_weights: Weights,
    pub service_meta: Option<BTreeMap<String, String>>,
    pub service_port: i64,
    #[serde(flatten, with = "InServiceNode")]
    pub options: ServiceOptions,
    pub service_proxy: Proxy,
    pub service_connect: Connect,
    pub create_index: u64,
    pub modify_index: u64,
}

impl ServiceNode {
    pub fn join(node: Node, service: NodeService) -> Self {
        let service = service.with_default_port();
        Self {
            id: node.id,
            node: node.node,
            address: node.address,
            datacenter: node.datacenter,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            service_kind: service.kind,
            service_id: service.id,
            service_name: service.service,
            // Consul: tags and metadata are never null in this row, whereas empty tagged addresses are.
            service_tags: Some(service.tags.unwrap_or_default()),
            service_meta: Some(service.meta.unwrap_or_default()),
            service_tagged_addresses: service.tagged_addresses.filter(|addresses| !addresses.is_empty()),
            service_address: service.address,
            service_weights: service.weights,
            service_port: service.port,
            options: service.options,
            service_proxy: service.proxy,
            service_connect: service.connect,
            create_index: service.create_index,
            modify_index: service.modify_index,
        }
    }

    /// Splits the row into its node and its service. The node gets the indexes of the service, since the row has no
    /// others.
    pub fn split(self) -> (Node, NodeService) {
        let create_index = self.create_index;
        let modify_index = self.modify_index;
        let node = Node {
            id: self.id,
            node: self.node,
            address: self.address,
            datacenter: self.datacenter,
            tagged_addresses: self.tagged_addresses,
            meta: self.node_meta,
            locality: None,
            create_index,
            modify_index,
        };
        let service = NodeService {
            kind: self.service_kind,
            id: self.service_id,
            service: self.service_name,
            tags: self.service_tags,
            address: self.service_address,
            tagged_addresses: self.service_tagged_addresses,
            meta: self.service_meta,
            port: self.service_port,
            weights: self.service_weights,
            options: self.options,
            proxy: self.service_proxy,
            connect: self.service_connect,
            peer_name: String::new(),
            create_index,
            modify_index,
        };
        (node, service)
    }
}

/// A node with its services: by their IDs in `/v1/catalog/node/…`, as a list in `/v1/catalog/node-services/…`.
/// Both fields are null when the node does not exist.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeServices<S> {
    pub node: Option<Node>,
    pub services: Option<S>,
}

/// A node with its services and checks, in a dump. HashiCorp's servers omit its datacenter and its indexes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeInfo {
    #[serde(flatten)]
    pub node: Node,
    #[serde(deserialize_with = "null_as_default")]
    pub services: Vec<NodeService>,
    #[serde(deserialize_with = "null_as_default")]
    pub checks: Vec<HealthCheck>,
}

/// A node, alone or with a service and checks: the arguments of `Catalog.Register`, and a record of archives.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Registration {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    pub address: String,
    pub datacenter: String,
    pub tagged_addresses: Option<BTreeMap<String, String>>,
    pub node_meta: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
    pub skip_node_update: bool,
    pub service: Option<NodeService>,
    pub check: Option<HealthCheck>,
    pub checks: Option<Vec<HealthCheck>>,
    pub token: String,
    /// The cluster that the node was imported from.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub peer_name: String,
    pub create_index: u64,
    pub modify_index: u64,
}

impl From<Node> for Registration {
    fn from(node: Node) -> Self {
        let Node { id, node, address, datacenter, tagged_addresses, meta, locality, create_index, modify_index } = node;
        Self {
            id,
            node,
            address,
            datacenter,
            tagged_addresses,
            node_meta: meta,
            locality,
            create_index,
            modify_index,
            ..Self::default()
        }
    }
}

impl Registration {
    pub fn to_node(&self) -> Node {
        Node {
            id: self.id.clone(),
            node: self.node.clone(),
            address: self.address.clone(),
            datacenter: self.datacenter.clone(),
            tagged_addresses: self.tagged_addresses.clone(),
            meta: self.node_meta.clone(),
            locality: self.locality.clone(),
            create_index: self.create_index,
            modify_index: self.modify_index,
        }
    }
}
