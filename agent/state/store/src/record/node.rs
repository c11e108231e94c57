//! The record of a node in the catalog, and its conversion to and from Consul's form.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use shared_api::catalog as api;
use shared_api::service_options::Locality;

use super::address::ip;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFields {
    pub name: String,
    /// The node's UUID; empty when unknown.
    pub id: String,
    pub address: String,
    pub datacenter: String,
    pub tagged_addresses: BTreeMap<String, String>,
    pub meta: BTreeMap<String, String>,
    /// The node's region and zone. They are only displayed, so a registration drops them while a server reads less than
    /// format 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub fields: NodeFields,
    pub create_index: u64,
    pub modify_index: u64,
}

impl Node {
    /// The node's IP address. `None` if its address is a host name.
    pub fn ip(&self) -> Option<IpAddr> {
        ip(&self.fields.address)
    }
}

impl From<&Node> for api::Node {
    fn from(stored: &Node) -> Self {
        // Go encodes a nil map as null.
        let null_if_empty = |map: &BTreeMap<String, String>| (!map.is_empty()).then(|| map.clone());
        let fields = &stored.fields;
        Self {
            id: fields.id.clone(),
            node: fields.name.clone(),
            address: fields.address.clone(),
            datacenter: fields.datacenter.clone(),
            tagged_addresses: null_if_empty(&fields.tagged_addresses),
            meta: null_if_empty(&fields.meta),
            locality: fields.locality.clone(),
            create_index: stored.create_index,
            modify_index: stored.modify_index,
        }
    }
}

impl From<api::Node> for Node {
    fn from(node: api::Node) -> Self {
        let fields = NodeFields {
            name: node.node,
            id: node.id,
            address: node.address,
            datacenter: node.datacenter,
            tagged_addresses: node.tagged_addresses.unwrap_or_default(),
            meta: node.meta.unwrap_or_default(),
            locality: node.locality,
        };
        Self { fields, create_index: node.create_index, modify_index: node.modify_index }
    }
}
