//! Queries of the catalog: nodes, services, checks and health.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use shared_api::operator::ServiceUsage;
use shared_api::registration::UNREGISTERED_META;

use super::Store;
use super::catalog::{Catalog, NodeRow};
use super::command::CheckStatus;
use super::name::{fold, is_same};
use super::query::{Check, InstanceHealth, Node, NodeHealth, NodeMeta, NodeServices, Service};

impl Store {
    pub fn nodes(&self, meta: &NodeMeta) -> Vec<Arc<Node>> {
        let has = |row: &NodeRow, name: &String, value: &String| {
            if name == UNREGISTERED_META { !row.is_registered() } else { row.node.fields.meta.get(name) == Some(value) }
        };
        let rows = self.catalog.nodes.values().filter(|row| meta.iter().all(|(name, value)| has(row, name, value)));
        rows.map(|row| Arc::clone(&row.node)).collect()
    }

    pub fn node_services(&self, node: &str) -> Option<NodeServices> {
        let row = self.catalog.node(node)?;
        Some(NodeServices { node: Arc::clone(&row.node), services: row.services.values().cloned().collect() })
    }

    pub fn node_checks(&self, node: &str) -> Vec<Arc<Check>> {
        self.catalog.node(node).map(|row| row.checks.values().cloned().collect()).unwrap_or_default()
    }

    /// Returns a node for the anti-entropy of its agent. After a restore, the metadata that only the agent writes is
    /// left out until the agent has registered with these servers, so that it finds a difference and does register.
    pub fn node_for_agent(&self, node: &str) -> Option<NodeHealth> {
        self.catalog.node(node).map(|row| row.for_agent())
    }

    /// All nodes with their services and checks.
    pub fn node_dump(&self) -> Vec<NodeHealth> {
        self.catalog.nodes.values().map(|row| row.health()).collect()
    }

    /// Finds an IP address for a reverse lookup. Returns the first node with this address, without its services; or
    /// else the first service with this address, together with its node.
    pub fn at_address(&self, address: IpAddr) -> Option<NodeServices> {
        self.catalog.at_address(address)
    }

    /// The names of the services with the union of their instances' tags, in the order of the instances.
    pub fn service_names(&self, meta: &NodeMeta) -> BTreeMap<String, Vec<String>> {
        self.catalog.service_names(meta)
    }

    pub fn service_nodes(&self, service: &str, tag: Option<&str>, meta: &NodeMeta) -> Vec<(Arc<Node>, Arc<Service>)> {
        let instances = self.catalog.instances(service, tag).filter(|(row, _)| row.has_meta(meta));
        instances.map(|(row, service)| (Arc::clone(&row.node), Arc::clone(service))).collect()
    }

    pub fn service_health(&self, service: &str, tag: Option<&str>, meta: &NodeMeta) -> Vec<InstanceHealth> {
        let instances = self.catalog.instances(service, tag).filter(|(row, _)| row.has_meta(meta));
        instances.map(|(row, service)| instance_health(row, service)).collect()
    }

    /// Returns the mesh proxies whose destination is `service`, and the Connect-native instances of that service. Scans
    /// the instances of all services.
    pub fn connect_health(&self, service: &str, meta: &NodeMeta) -> Vec<InstanceHealth> {
        let serves = |it: &&Arc<Service>| match it.fields.destination() {
            Some(destination) => is_same(&destination, service),
            None => it.fields.is_connect_native() && is_same(&it.fields.name, service),
        };
        let rows = self.catalog.nodes.values().filter(|row| row.has_meta(meta));
        rows.flat_map(|row| row.services.values().filter(serves).map(|it| instance_health(row, it))).collect()
    }

    pub fn usage(&self) -> ServiceUsage {
        let kinds = [
            "connect-native",
            "connect-proxy",
            "ingress-gateway",
            "mesh-gateway",
            "terminating-gateway",
            "api-gateway",
        ];
        let mut usage = ServiceUsage {
            nodes: self.catalog.nodes.len(),
            services: self.catalog.services.len(),
            connect_service_instances: kinds.map(|kind| (kind.to_owned(), 0)).into(),
            ..ServiceUsage::default()
        };
        for fields in self.catalog.nodes.values().flat_map(|row| row.services.values()).map(|it| &it.fields) {
            usage.service_instances += 1;
            usage.billable_service_instances +=
                usize::from(fields.kind.is_empty() && fields.name != super::SERVER_SERVICE);
            let kind = if fields.is_connect_native() { kinds[0] } else { &fields.kind };
            if let Some(count) = usage.connect_service_instances.get_mut(kind) {
                *count += 1;
            }
        }
        usage
    }

    pub fn service_checks(&self, service: &str, meta: &NodeMeta) -> Vec<Arc<Check>> {
        let instances = self.catalog.instances(service, None).filter(|(row, _)| row.has_meta(meta));
        instances.flat_map(|(row, service)| row.checks.of(&service.fields.id)).cloned().collect()
    }

    /// The checks in this state, or in any state for `None`, on the nodes that have this metadata.
    pub fn checks_in_state(&self, state: Option<CheckStatus>, meta: &NodeMeta) -> Vec<Arc<Check>> {
        let checks = self.catalog.nodes.values().filter(|row| row.has_meta(meta)).flat_map(|row| row.checks.values());
        checks.filter(|check| state.is_none() || check.fields.listed_state() == state).cloned().collect()
    }
}

impl Catalog {
    fn node(&self, name: &str) -> Option<&Arc<NodeRow>> {
        self.nodes.get(&*fold(name))
    }

    pub(super) fn node_health(&self, name: &str) -> Option<NodeHealth> {
        self.node(name).map(|row| row.health())
    }

    fn at_address(&self, address: IpAddr) -> Option<NodeServices> {
        if let Some(node) = self.addresses.node_at(address) {
            let node = Arc::clone(&self.nodes.get(&**node)?.node);
            return Some(NodeServices { node, services: Vec::new() });
        }
        let (node, id) = self.addresses.service_at(address)?;
        let row = self.nodes.get(&**node)?;
        Some(NodeServices { node: Arc::clone(&row.node), services: vec![Arc::clone(row.services.get(&**id)?)] })
    }

    fn service_names(&self, meta: &NodeMeta) -> BTreeMap<String, Vec<String>> {
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let is_included = |node: &str| self.nodes.get(node).is_some_and(|row| row.has_meta(meta));
        let instances = self.services.values().flat_map(|row| row.instances.iter());
        for (_, service) in instances.filter(|((node, _), _)| is_included(node)) {
            let tags = names.entry(service.fields.name.clone()).or_default();
            for tag in &service.fields.tags {
                if !tags.contains(tag) {
                    tags.push(tag.clone());
                }
            }
        }
        names
    }

    /// The tags of a service's instances, with repetitions.
    pub(super) fn tags_of<'a>(&'a self, service: &str) -> impl Iterator<Item = &'a str> {
        let rows = self.services.get(&*fold(service)).into_iter().flat_map(|row| row.instances.values());
        rows.flat_map(|service| service.fields.tags.iter().map(String::as_str))
    }

    pub(super) fn instances<'a>(
        &'a self,
        service: &str,
        tag: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a Arc<NodeRow>, &'a Arc<Service>)> {
        self.services
            .get(&*fold(service))
            .into_iter()
            .flat_map(|row| row.instances.iter())
            .filter(move |(_, service)| tag.is_none_or(|tag| service.has_tag(tag)))
            .filter_map(|((node, _), service)| Some((self.nodes.get(&**node)?, service)))
    }
}

pub(super) fn instance_health(row: &NodeRow, service: &Arc<Service>) -> InstanceHealth {
    // The node's checks come before the service's.
    let of_service = row.checks.of(&service.fields.id).filter(|check| !check.fields.service_id.is_empty());
    let checks = row.checks.of("").chain(of_service).cloned().collect();
    InstanceHealth { node: Arc::clone(&row.node), service: Arc::clone(service), checks }
}

impl InstanceHealth {
    pub fn is_passing(&self) -> bool {
        self.checks.iter().all(|check| check.fields.status == CheckStatus::Passing)
    }
}

impl NodeRow {
    fn has_meta(&self, meta: &NodeMeta) -> bool {
        meta.iter().all(|(name, value)| self.node.fields.meta.get(name) == Some(value))
    }

    pub(super) fn health(&self) -> NodeHealth {
        NodeHealth {
            node: Arc::<Node>::clone(&self.node),
            services: self.services.values().cloned().collect(),
            checks: self.checks.values().cloned().collect(),
        }
    }
}

impl Service {
    /// Consul: tags are compared without regard to case.
    fn has_tag(&self, tag: &str) -> bool {
        self.fields.tags.iter().any(|own| is_same(own, tag))
    }
}
