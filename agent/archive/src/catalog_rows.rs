//! The rows of answers about the catalog, as Consul's agents send them to each other.
//!
//! Clients compare what they registered with what comes back, and register it again if it differs. So absent lists and
//! maps stay apart from empty ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_store::query::{Check, InstanceHealth, Node as StoredNode, NodeHealth, Service};
use serde::{Deserialize, Serialize};
use shared_api::catalog::Node;
use shared_api::service_options::{InServiceNode, ServiceOptions};

use super::export::{from_check, from_service};
use super::import::{to_check, to_service};
use super::record::{self, Texts};

/// `Services` is a list or a map by ID.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeServices<S> {
    pub node: Option<Node>,
    pub services: Option<S>,
}

/// An instance joined with its node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceNode {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    address: String,
    datacenter: String,
    tagged_addresses: Texts,
    node_meta: Texts,
    service_kind: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    service_name: String,
    service_tags: Option<Vec<String>>,
    service_address: String,
    service_tagged_addresses: Option<BTreeMap<String, record::ServiceAddress>>,
    service_weights: Option<record::Weights>,
    service_meta: Texts,
    service_port: i64,
    #[serde(flatten, with = "InServiceNode")]
    options: ServiceOptions,
    service_proxy: serde_json::Value,
    service_connect: serde_json::Value,
    create_index: u64,
    modify_index: u64,
}

impl ServiceNode {
    pub fn new(node: &StoredNode, service: &Service) -> Self {
        let (node, service) = (Node::from(node), from_service(service));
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
            // Consul: these two are never null here, and the next one is if it is empty.
            service_tags: Some(service.tags.unwrap_or_default()),
            service_address: service.address,
            service_meta: Some(service.meta.unwrap_or_default()),
            service_tagged_addresses: service.tagged_addresses.filter(|addresses| !addresses.is_empty()),
            service_weights: service.weights,
            service_port: service.port,
            options: service.options,
            service_proxy: service.proxy,
            service_connect: service.connect,
            create_index: service.create_index,
            modify_index: service.modify_index,
        }
    }

    pub fn into_stored(self) -> Result<(Arc<StoredNode>, Arc<Service>), String> {
        let (create_index, modify_index) = (self.create_index, self.modify_index);
        let node = Node {
            address: self.address,
            // The row has only the indexes of the service.
            create_index,
            datacenter: self.datacenter,
            id: self.id,
            meta: self.node_meta,
            modify_index,
            node: self.node,
            tagged_addresses: self.tagged_addresses,
        };
        let service = record::Service {
            address: self.service_address,
            connect: self.service_connect,
            create_index,
            options: self.options,
            id: self.service_id,
            kind: self.service_kind,
            locally_registered_as_sidecar: false,
            meta: self.service_meta,
            modify_index,
            port: self.service_port,
            proxy: self.service_proxy,
            service: self.service_name,
            tagged_addresses: self.service_tagged_addresses,
            tags: self.service_tags,
            weights: self.service_weights,
        };
        let service = to_service(service, &node.node)?;
        Ok((Arc::new(node.into()), Arc::new(service)))
    }
}

/// A service instance with the checks that count for it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Instance {
    node: Node,
    service: record::Service,
    checks: Option<Vec<record::Check>>,
}

impl Instance {
    pub fn new(stored: &InstanceHealth) -> Self {
        let services = std::slice::from_ref(&stored.service);
        Self {
            node: Node::from(&*stored.node),
            service: from_service(&stored.service),
            checks: Some(stored.checks.iter().map(|stored| check(stored, services)).collect()),
        }
    }

    pub fn into_stored(self) -> Result<InstanceHealth, String> {
        let service = Arc::new(to_service(self.service, &self.node.node)?);
        let checks =
            self.checks.into_iter().flatten().map(|check| Arc::new(to_check(check, &self.node.node))).collect();
        Ok(InstanceHealth { node: Arc::new(self.node.into()), service, checks })
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeInfo {
    address: String,
    checks: Option<Vec<record::Check>>,
    #[serde(rename = "ID")]
    id: String,
    meta: Texts,
    node: String,
    services: Option<Vec<record::Service>>,
    tagged_addresses: Texts,
}

impl NodeInfo {
    pub fn new(stored: &NodeHealth) -> Self {
        let node = Node::from(&*stored.node);
        Self {
            address: node.address,
            checks: Some(stored.checks.iter().map(|one| check(one, &stored.services)).collect()),
            id: node.id,
            meta: node.meta,
            node: node.node,
            services: Some(stored.services.iter().map(|service| from_service(service)).collect()),
            tagged_addresses: node.tagged_addresses,
        }
    }

    /// The row has neither the datacenter of the node nor its indexes.
    pub fn into_stored(self, datacenter: &str) -> Result<NodeHealth, String> {
        let Self { address, checks, id, meta, node: name, services, tagged_addresses } = self;
        let services = services.into_iter().flatten().map(|service| to_service(service, &name).map(Arc::new));
        let services = services.collect::<Result<_, _>>()?;
        let checks = checks.into_iter().flatten().map(|check| Arc::new(to_check(check, &name))).collect();
        let datacenter = datacenter.to_owned();
        let node = Node { address, datacenter, id, meta, node: name, tagged_addresses, ..Node::default() };
        Ok(NodeHealth { node: Arc::new(node.into()), services, checks })
    }
}

/// A check. The state has no difference between absent and empty tags of its service, but the service has.
pub fn check(stored: &Check, services: &[Arc<Service>]) -> record::Check {
    let mut check = from_check(stored);
    let is_of = |service: &Arc<Service>| service.fields.id == check.service_id && service.fields.has_empty_tags;
    if check.service_tags.is_none() && services.iter().any(is_of) {
        check.service_tags = Some(Vec::new());
    }
    check
}
