//! Nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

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
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub fields: NodeFields,
    pub create_index: u64,
    pub modify_index: u64,
}

impl Node {
    /// None when the address is a name.
    pub fn ip(&self) -> Option<IpAddr> {
        ip(&self.fields.address)
    }
}
