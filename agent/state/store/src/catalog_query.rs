//! Queries of the catalog: nodes, services, checks and health.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use shared_api::operator::ServiceUsage;
use shared_api::registration::UNREGISTERED_META;

use super::Store;
use super::catalog::{Catalog, NodeRow, ServiceRow};
use super::command::CheckStatus;
use super::name::{Name, fold, is_same};
use super::query::{ChangedChecks, Check, InstanceHealth, Joined, Node, NodeHealth, NodeMeta, NodeServices, Service};
use super::service_summary::tags_by_name;
use super::viewer::Viewer;

impl Store {
    pub fn nodes(&self, meta: &NodeMeta) -> Vec<Arc<Node>> {
        let mut stored = meta.clone();
        let wants_unregistered = stored.remove(UNREGISTERED_META).is_some();
        let rows = self.catalog.nodes_with(&stored).filter(|(_, row)| !(wants_unregistered && row.is_registered()));
        rows.map(|(_, row)| Arc::clone(&row.node)).collect()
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
        if !meta.is_empty() {
            return tags_by_name(self.instances(meta).map(|Joined(_, service)| service));
        }
        self.catalog.services.values().flat_map(|row| self.catalog.tags_of(row, Viewer::ALL).into_owned()).collect()
    }

    /// The instances of all services on the nodes that have this metadata.
    pub fn instances<'a>(&'a self, meta: &'a NodeMeta) -> impl Iterator<Item = Joined<'a>> {
        let rows = self.catalog.nodes_with(meta);
        rows.flat_map(|(_, row)| row.services.values().map(|service| Joined(&row.node, service)))
    }

    pub fn service_nodes(&self, service: &str, tag: Option<&str>, meta: &NodeMeta) -> Vec<(Arc<Node>, Arc<Service>)> {
        let instances = self.catalog.instances(service, tag, meta);
        instances.map(|(row, service)| (Arc::clone(&row.node), Arc::clone(service))).collect()
    }

    pub fn service_health(&self, service: &str, tag: Option<&str>, meta: &NodeMeta) -> Vec<InstanceHealth> {
        self.catalog.instances(service, tag, meta).map(|(row, service)| instance_health(row, service)).collect()
    }

    /// Returns the mesh proxies whose destination is `service`, and the Connect-native instances of that service.
    pub fn connect_health(&self, service: &str, meta: &NodeMeta) -> Vec<InstanceHealth> {
        let health = |(node, id): (&Name, &Name)| {
            let row = self.catalog.nodes.get(&**node).filter(|row| row.has_meta(meta))?;
            Some(instance_health(row, row.services.get(&**id)?))
        };
        self.catalog.derived.mesh_of(service).filter_map(health).collect()
    }

    pub fn usage(&self) -> ServiceUsage {
        let Catalog { nodes, services, derived, .. } = &self.catalog;
        ServiceUsage { nodes: nodes.len(), services: services.len(), ..derived.usage() }
    }

    pub fn service_checks(&self, service: &str, meta: &NodeMeta) -> Vec<Arc<Check>> {
        let instances = self.catalog.instances(service, None, meta);
        instances.flat_map(|(row, service)| row.checks.of(&service.fields.id)).cloned().collect()
    }

    /// The checks in this state, or in any state for `None`, on the nodes that have this metadata.
    pub fn checks_in_state(&self, state: Option<CheckStatus>, meta: &NodeMeta) -> Vec<Arc<Check>> {
        let is_listed = |check: &&Arc<Check>| state.is_none() || check.fields.listed_state() == state;
        if state.is_some_and(|state| state != CheckStatus::Passing) {
            let failing = self.catalog.failing_checks().filter(|(row, _)| row.has_meta(meta));
            return failing.map(|(_, check)| check).filter(is_listed).cloned().collect();
        }
        self.catalog.nodes_with(meta).flat_map(|(_, row)| row.checks.values()).filter(is_listed).cloned().collect()
    }

    /// The checks that a reader needs who has all of them as of the index `after`.
    pub fn changed_checks(&self, after: u64) -> ChangedChecks {
        let indexes = &self.catalog.indexes;
        // A removed node leaves no trace, and changed permissions may show or hide any check.
        let earliest = indexes.node_removed.max(self.acl_index());
        if !(earliest..=indexes.checks).contains(&after) {
            return ChangedChecks { nodes: None, checks: self.checks_in_state(None, &NodeMeta::new()) };
        }
        let changed: Vec<_> = self.catalog.nodes.values().filter(|row| row.indexes.checks > after).collect();
        ChangedChecks {
            nodes: Some(changed.iter().map(|row| row.node.fields.name.clone()).collect()),
            checks: changed.iter().flat_map(|row| row.checks.values()).cloned().collect(),
        }
    }
}

/// The rows of a read that has several ways to find them.
type Found<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

impl Catalog {
    pub(super) fn node(&self, name: &str) -> Option<&Arc<NodeRow>> {
        self.nodes.get(&*fold(name))
    }

    pub(super) fn node_health(&self, name: &str) -> Option<NodeHealth> {
        self.node(name).map(|row| row.health())
    }

    fn at_address(&self, address: IpAddr) -> Option<NodeServices> {
        if let Some(node) = self.derived.addresses.node_at(address) {
            let node = Arc::clone(&self.nodes.get(&**node)?.node);
            return Some(NodeServices { node, services: Vec::new() });
        }
        let (node, id) = self.derived.addresses.service_at(address)?;
        let row = self.nodes.get(&**node)?;
        Some(NodeServices { node: Arc::clone(&row.node), services: vec![Arc::clone(row.services.get(&**id)?)] })
    }

    /// The nodes that have this metadata, in order.
    pub(super) fn nodes_with<'a>(&'a self, meta: &'a NodeMeta) -> Found<'a, (&'a Name, &'a Arc<NodeRow>)> {
        let Some((key, value)) = meta.first_key_value() else { return Box::new(self.nodes.iter()) };
        let candidates = self.derived.nodes_with(key, value).filter_map(|name| Some((name, self.nodes.get(&**name)?)));
        Box::new(candidates.filter(|(_, row)| row.has_meta(meta)))
    }

    /// The checks that do not pass, with their nodes, in order.
    pub(super) fn failing_checks(&self) -> impl Iterator<Item = (&Arc<NodeRow>, &Arc<Check>)> {
        self.derived.failing.iter().filter_map(|(node, id)| {
            let row = self.nodes.get(&**node)?;
            Some((row, row.checks.get(id)?))
        })
    }

    pub(super) fn instances_of<'a>(
        &'a self,
        service: &'a ServiceRow,
    ) -> impl Iterator<Item = (&'a Arc<NodeRow>, &'a Arc<Service>)> {
        service.instances.iter().filter_map(|((node, _), service)| Some((self.nodes.get(&**node)?, service)))
    }

    /// The instances of a service that have the tag, on the nodes that have the metadata, in order.
    pub(super) fn instances<'a>(
        &'a self,
        service: &str,
        tag: Option<&'a str>,
        meta: &'a NodeMeta,
    ) -> impl Iterator<Item = (&'a Arc<NodeRow>, &'a Arc<Service>)> {
        let candidates = self.services.get(&*fold(service)).into_iter().flat_map(|row| self.candidates(row, meta));
        candidates
            .filter(move |(_, service)| tag.is_none_or(|tag| service.has_tag(tag)))
            .filter_map(|((node, _), service)| Some((self.nodes.get(&**node)?, service)))
            .filter(|(row, _)| row.has_meta(meta))
    }

    /// Returns a service's instances on the nodes that may have the metadata, or all of them if they are fewer.
    fn candidates<'a>(
        &'a self,
        row: &'a ServiceRow,
        meta: &NodeMeta,
    ) -> Found<'a, (&'a (Name, Name), &'a Arc<Service>)> {
        let all = &row.instances;
        let is_selective =
            |(key, value): &(&String, &String)| self.derived.nodes_with(key, value).nth(all.len()).is_none();
        let Some((key, value)) = meta.iter().find(is_selective) else { return Box::new(all.iter()) };
        Box::new(self.derived.nodes_with(key, value).flat_map(move |node| {
            all.range((node.clone(), Name::from(""))..).take_while(move |((on, _), _)| on == node)
        }))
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
