//! The indexes and counts of the catalog, by which a small answer visits few rows.
//!
//! They follow each change of a row. No snapshot has them: they are rebuilt from its rows.

use imbl::OrdSet;
use shared_api::operator::ServiceUsage;

use super::address_index::AddressIndex;
use super::catalog::SERVER_SERVICE;
use super::list::HealthCounts;
use super::name::{Name, fold};
use super::record::{Check, CheckStatus, Node, Service, ServiceFields};

/// The kinds of instances that `/v1/operator/usage` counts apart.
const MESH_KINDS: [&str; 6] =
    ["connect-native", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway", "api-gateway"];

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct CatalogIndex {
    pub(super) addresses: AddressIndex,
    /// The nodes by a hash of each pair of their metadata.
    by_meta: OrdSet<(u32, Name)>,
    /// The proxies and Connect-native instances by the service that they serve, their node and their ID.
    mesh: OrdSet<(Name, Name, Name)>,
    /// The checks that do not pass, by node and ID.
    pub(super) failing: OrdSet<(Name, Name)>,
    pub(super) checks: HealthCounts,
    pub(super) instances: usize,
    billable_instances: usize,
    /// The instances of each of [`MESH_KINDS`].
    mesh_instances: [usize; MESH_KINDS.len()],
}

impl CatalogIndex {
    pub(super) fn replace_node(&mut self, name: &Name, old: Option<&Node>, new: Option<&Node>) {
        self.addresses.move_node(name, old.and_then(Node::ip), new.and_then(Node::ip));
        let keys = |node: Option<&Node>| -> Vec<_> {
            let pairs = node.into_iter().flat_map(|node| &node.fields.meta);
            pairs.map(|(key, value)| (hash_of(key, value), name.clone())).collect()
        };
        for key in keys(old) {
            self.by_meta.remove(&key);
        }
        self.by_meta.extend(keys(new));
    }

    pub(super) fn replace_service(&mut self, node: &Name, id: &Name, old: Option<&Service>, new: Option<&Service>) {
        self.addresses.move_service(node, id, old.and_then(Service::ip), new.and_then(Service::ip));
        let mesh_key = |fields: &ServiceFields| {
            let served = fields.destination().or_else(|| fields.is_connect_native().then(|| fields.name.clone()))?;
            Some((fold(&served).into(), node.clone(), id.clone()))
        };
        if let Some(Service { fields, .. }) = old {
            self.counts_of(fields).for_each(|count| *count -= 1);
            if let Some(key) = mesh_key(fields) {
                self.mesh.remove(&key);
            }
        }
        if let Some(Service { fields, .. }) = new {
            self.counts_of(fields).for_each(|count| *count += 1);
            self.mesh.extend(mesh_key(fields));
        }
    }

    pub(super) fn replace_check(&mut self, node: &Name, id: &Name, old: Option<&Check>, new: Option<&Check>) {
        let [old, new] = [old, new].map(|check| check.map(|check| check.fields.status));
        if old == new {
            return;
        }
        old.into_iter().for_each(|status| *self.checks.of(status) -= 1);
        new.into_iter().for_each(|status| self.checks.add(status));
        if new.is_some_and(|status| status != CheckStatus::Passing) {
            self.failing.insert((node.clone(), id.clone()));
        } else {
            self.failing.remove(&(node.clone(), id.clone()));
        }
    }

    /// The nodes that may have this pair of metadata, in order. All that have it are among them.
    pub(super) fn nodes_with(&self, key: &str, value: &str) -> impl Iterator<Item = &Name> + use<'_> {
        let hash = hash_of(key, value);
        let candidates = self.by_meta.range((hash, Name::from(""))..).take_while(move |(other, _)| *other == hash);
        candidates.map(|(_, node)| node)
    }

    /// The node and ID of each proxy and Connect-native instance of a service, in order.
    pub(super) fn mesh_of(&self, service: &str) -> impl Iterator<Item = (&Name, &Name)> + use<'_> {
        let service: Name = fold(service).into();
        let from = (service.clone(), Name::from(""), Name::from(""));
        self.mesh.range(from..).take_while(move |(served, ..)| *served == service).map(|(_, node, id)| (node, id))
    }

    /// The usage, without the numbers of nodes and services.
    pub(super) fn usage(&self) -> ServiceUsage {
        ServiceUsage {
            service_instances: self.instances,
            billable_service_instances: self.billable_instances,
            connect_service_instances: MESH_KINDS.map(str::to_owned).into_iter().zip(self.mesh_instances).collect(),
            ..ServiceUsage::default()
        }
    }

    /// The counts that include this instance.
    fn counts_of(&mut self, fields: &ServiceFields) -> impl Iterator<Item = &mut usize> {
        let is_billable = fields.kind.is_empty() && fields.name != SERVER_SERVICE;
        let kind = if fields.is_connect_native() { MESH_KINDS[0] } else { &fields.kind };
        let of_kind = MESH_KINDS.iter().position(|it| *it == kind).map(|at| &mut self.mesh_instances[at]);
        [Some(&mut self.instances), is_billable.then_some(&mut self.billable_instances), of_kind].into_iter().flatten()
    }
}

fn hash_of(key: &str, value: &str) -> u32 {
    let mut hash = crc32fast::Hasher::new();
    [key, "\0", value].into_iter().for_each(|part| hash.update(part.as_bytes()));
    hash.finalize()
}
