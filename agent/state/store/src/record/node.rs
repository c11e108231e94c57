//! The record of a node in the catalog, and its conversion to and from Consul's form.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_codec::is_default;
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
    #[serde(default, skip_serializing_if = "is_default")]
    pub empty_maps: EmptyMaps,
}

/// The maps of a node that were given as empty. Consul returns those as `{}`, and omitted ones as `null`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyMaps {
    tagged_addresses: bool,
    meta: bool,
}

impl EmptyMaps {
    pub fn of(tagged_addresses: Option<&BTreeMap<String, String>>, meta: Option<&BTreeMap<String, String>>) -> Self {
        Self {
            tagged_addresses: tagged_addresses.is_some_and(BTreeMap::is_empty),
            meta: meta.is_some_and(BTreeMap::is_empty),
        }
    }

    pub fn any(self) -> bool {
        self.tagged_addresses || self.meta
    }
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
        let if_given = |map: &BTreeMap<String, String>, was_empty| (was_empty || !map.is_empty()).then(|| map.clone());
        let fields = &stored.fields;
        Self {
            id: fields.id.clone(),
            node: fields.name.clone(),
            address: fields.address.clone(),
            datacenter: fields.datacenter.clone(),
            tagged_addresses: if_given(&fields.tagged_addresses, fields.empty_maps.tagged_addresses),
            meta: if_given(&fields.meta, fields.empty_maps.meta),
            locality: fields.locality.clone(),
            create_index: stored.create_index,
            modify_index: stored.modify_index,
        }
    }
}

impl From<api::Node> for Node {
    fn from(node: api::Node) -> Self {
        let fields = NodeFields {
            empty_maps: EmptyMaps::of(node.tagged_addresses.as_ref(), node.meta.as_ref()),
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
