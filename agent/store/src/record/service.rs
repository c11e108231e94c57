//! Services of nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_codec::is_default;
use serde::{Deserialize, Serialize};
use shared_api::service_options::ServiceOptions;

use super::address::ip;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceFields {
    pub id: String,
    pub name: String,
    pub tags: Vec<String>,
    /// Empty: the node's address.
    pub address: String,
    pub tagged_addresses: BTreeMap<String, (String, u16)>,
    pub meta: BTreeMap<String, String>,
    pub port: u16,
    /// Weights while passing and while warning.
    pub weights: (u32, u32),
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: ServiceOptions,
    /// Consul's `Kind`, such as `connect-proxy`. Empty for an ordinary service.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: String,
    /// The JSON of Consul's `Proxy`, stored for clients. Empty when none was given.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proxy: String,
    /// The JSON of Consul's `Connect`, stored for clients. Empty when none was given.
    #[serde(default, skip_serializing_if = "is_default")]
    pub connect: String,
    /// The tags were given as an empty list, not left out. Consul's clients compare the two.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_empty_tags: bool,
    /// The metadata were given as an empty map, not left out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_empty_meta: bool,
}

impl ServiceFields {
    /// The service whose requests a proxy receives. Consul: registering the proxy needs the right to write that one too.
    pub fn destination(&self) -> Option<String> {
        (self.kind == "connect-proxy").then(|| {
            let proxy: serde_json::Value = serde_json::from_str(&self.proxy).unwrap_or_default();
            proxy["DestinationServiceName"].as_str().unwrap_or_default().to_owned()
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub node: String,
    pub fields: ServiceFields,
    pub create_index: u64,
    pub modify_index: u64,
}

impl Service {
    /// The service's own address. None when that is a name, or empty because the node's counts.
    pub fn ip(&self) -> Option<IpAddr> {
        ip(&self.fields.address)
    }
}
