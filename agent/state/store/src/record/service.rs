//! The record of a service on a node, and its conversion to and from Consul's form.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_codec::is_default;
use serde::{Deserialize, Serialize};
use shared_api::catalog::{NodeService, ServiceAddress, Weights};
use shared_api::service_options::ServiceOptions;
use shared_api::settings::{Connect, Proxy};

use super::address::ip;
use super::invalid::InvalidRecord;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceFields {
    pub id: String,
    pub name: String,
    pub tags: Vec<String>,
    /// The service's address. Empty means the address of its node.
    pub address: String,
    pub tagged_addresses: BTreeMap<String, (String, u16)>,
    pub meta: BTreeMap<String, String>,
    pub port: u16,
    /// The service's DNS weights while it is passing and while it has a warning.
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
    /// Whether the tags were given as an empty list instead of being left out. Consul's clients treat these two cases
    /// as different.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_empty_tags: bool,
    /// The metadata were given as an empty map, not left out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_empty_meta: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub wide_ports: WidePorts,
}

/// A service's ports outside 0 to 65535, such as -1, which Consul stores and returns. `port` and `tagged_addresses`
/// have their low 16 bits, as Consul's SRV records do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WidePorts(BTreeSet<i64>);

impl WidePorts {
    /// Returns the low 16 bits of `port`, and keeps the port if it has more.
    pub fn narrow(&mut self, port: i64) -> u16 {
        if u16::try_from(port).is_err() {
            self.0.insert(port);
        }
        low_bits(port)
    }

    /// Returns the port as it was registered.
    pub fn widen(&self, port: u16) -> i64 {
        self.0.iter().copied().find(|wide| low_bits(*wide) == port).unwrap_or_else(|| port.into())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn low_bits(port: i64) -> u16 {
    let [low, high, ..] = port.to_le_bytes();
    u16::from_le_bytes([low, high])
}

impl ServiceFields {
    /// The service's port, or the default one of its named ports.
    pub fn default_port(&self) -> u16 {
        self.options.default_port().unwrap_or(self.port)
    }

    /// Clears `port` if it equals the default one of the named ports. Responses repeat that port as `Port`, so this
    /// lets a client register a service exactly as it has read it.
    pub fn drop_repeated_port(&mut self) {
        if self.options.default_port() == Some(self.port) {
            self.port = 0;
        }
    }

    pub fn is_connect_native(&self) -> bool {
        !self.connect.is_empty()
    }

    /// The service whose requests a proxy receives. Consul: registering the proxy needs permission to write that one
    /// too.
    pub fn destination(&self) -> Option<String> {
        (self.kind == "connect-proxy").then(|| {
            let proxy: serde_json::Value = serde_json::from_str(&self.proxy).unwrap_or_default();
            proxy["DestinationServiceName"].as_str().unwrap_or_default().to_owned()
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

    pub fn from_consul(service: NodeService, node: &str) -> Result<Self, InvalidRecord> {
        let out_of_range = |what, number| InvalidRecord::OutOfRange {
            what,
            number,
            service: service.id.clone(),
            node: node.to_owned(),
        };
        let mut wide_ports = WidePorts::default();
        let weight = |weight: i64| u32::try_from(weight).map_err(|_| out_of_range("weight", weight));
        let addresses = service.tagged_addresses.into_iter().flatten();
        let fields = ServiceFields {
            tagged_addresses: addresses.map(|(tag, at)| (tag, (at.address, wide_ports.narrow(at.port)))).collect(),
            port: wide_ports.narrow(service.port),
            wide_ports,
            weights: (weight(service.weights.passing)?, weight(service.weights.warning)?),
            has_empty_tags: service.tags.as_ref().is_some_and(Vec::is_empty),
            has_empty_meta: service.meta.as_ref().is_some_and(BTreeMap::is_empty),
            id: service.id,
            name: service.service,
            tags: service.tags.unwrap_or_default(),
            address: service.address,
            meta: service.meta.unwrap_or_default(),
            options: service.options,
            kind: service.kind,
            proxy: service.proxy.0,
            connect: service.connect.0,
        };
        Ok(Self {
            node: node.to_owned(),
            fields,
            create_index: service.create_index,
            modify_index: service.modify_index,
        })
    }
}

/// Converts a service to Consul's form, keeping absent lists and maps distinct from empty ones. HashiCorp's clients
/// compare what they registered with what they read back, and register again if it differs.
impl From<&ServiceFields> for NodeService {
    fn from(fields: &ServiceFields) -> Self {
        let address = |(tag, (address, port)): (&String, &(String, u16))| {
            (tag.clone(), ServiceAddress { address: address.clone(), port: fields.wide_ports.widen(*port) })
        };
        Self {
            kind: fields.kind.clone(),
            id: fields.id.clone(),
            service: fields.name.clone(),
            tags: (fields.has_empty_tags || !fields.tags.is_empty()).then(|| fields.tags.clone()),
            address: fields.address.clone(),
            // Always a map and never null, because Consul's agents register an empty map if there are no tagged
            // addresses.
            tagged_addresses: Some(fields.tagged_addresses.iter().map(address).collect()),
            meta: (fields.has_empty_meta || !fields.meta.is_empty()).then(|| fields.meta.clone()),
            port: fields.wide_ports.widen(fields.port),
            weights: Weights { passing: fields.weights.0.into(), warning: fields.weights.1.into() },
            options: fields.options.clone(),
            proxy: Proxy(fields.proxy.clone()),
            connect: Connect(fields.connect.clone()),
            peer_name: String::new(),
            create_index: 0,
            modify_index: 0,
        }
    }
}

impl From<&Service> for NodeService {
    fn from(service: &Service) -> Self {
        Self { create_index: service.create_index, modify_index: service.modify_index, ..Self::from(&service.fields) }
    }
}
