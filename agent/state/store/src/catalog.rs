//! The tables of nodes, services and checks, and the registrations that change them.
//!
//! Queries are in `catalog_query.rs`. Names are looked up in lower case and shown as they were registered, as in
//! Consul. A command that changes nothing raises no index, and a refused one changes nothing.

use std::sync::Arc;

use imbl::OrdMap;
use shared_api::catalog::NodeService;
use shared_api::changes::{Action, Kind, Object};

use super::catalog_index::CatalogIndex;
use super::changes::{Changes, Topic, difference};
use super::command::{
    CheckFields, CheckStatus, Deregistration, LISTED_STATE_FORMAT, NodeFields, REDEFINITION_FORMAT, Registration,
    ServiceFields,
};
use super::coordinates::Coordinates;
use super::log_position::LogPosition;
use super::modify_index::{NodeIndexes, ServiceIndexes, TableIndexes};
use super::name::{Name, fold, is_same};
use super::node_checks::NodeChecks;
use super::record::{Check, Node, Service};
use super::refusal::{Refusal, ReservedName};
use super::service_summary::{BySpelling, InstanceCounts, Memo};
use super::status_changes::StatusChanges;

/// The ID of the check that reflects a node's status in gossip.
pub const SERF_HEALTH: &str = "serfHealth";
/// The name and ID of the service that each server has.
pub const SERVER_SERVICE: &str = "consul";

#[derive(Clone, Debug, PartialEq)]
pub(super) struct NodeRow {
    pub(super) node: Arc<Node>,
    pub(super) services: OrdMap<Name, Arc<Service>>,
    pub(super) checks: NodeChecks,
    pub(super) indexes: NodeIndexes,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ServiceRow {
    /// The service's instances, by node and service ID.
    pub(super) instances: OrdMap<(Name, Name), Arc<Service>>,
    pub(super) indexes: ServiceIndexes,
    pub(super) tags: Memo<BySpelling<Vec<String>>>,
    pub(super) counts: Memo<BySpelling<InstanceCounts>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Catalog {
    pub(super) nodes: OrdMap<Name, Arc<NodeRow>>,
    pub(super) services: OrdMap<Name, Arc<ServiceRow>>,
    /// Node names by node ID, both folded.
    pub(super) node_ids: OrdMap<Name, Name>,
    pub(super) derived: CatalogIndex,
    pub(super) coordinates: Coordinates,
    pub(super) indexes: TableIndexes,
    pub(super) status_changes: StatusChanges,
}

/// A change of the catalog that ends the sessions which depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lost {
    /// A deregistered node.
    Node(Name),
    /// A check that became critical or was deregistered.
    Check { node: Name, id: String, is_critical: bool },
}

impl Catalog {
    pub(super) fn register(
        &mut self,
        index: u64,
        format: u32,
        registration: Registration,
        changes: &mut Changes,
    ) -> Result<Vec<Lost>, Refusal> {
        self.validate(&registration)?;
        let Registration { node, skip_node_update, service, checks } = registration;
        let name: Name = fold(&node.name).into();
        let mut txn = self.write(index, format, changes);
        if !(skip_node_update && txn.catalog.nodes.contains_key(&*name)) {
            txn.put_node(&name, node);
        }
        if let Some(service) = service {
            txn.put_service(&name, service);
        }
        for check in checks {
            txn.put_check(&name, check);
        }
        Ok(txn.lost)
    }

    pub(super) fn deregister(
        &mut self,
        index: u64,
        format: u32,
        what: &Deregistration,
        changes: &mut Changes,
    ) -> Vec<Lost> {
        let mut txn = self.write(index, format, changes);
        match what {
            Deregistration::Node { node } => txn.remove_node(&fold(node).into()),
            Deregistration::Service { node, service_id } => {
                txn.remove_service(&fold(node).into(), &fold(service_id));
            }
            Deregistration::Check { node, check_id } => txn.remove_check(&fold(node).into(), &fold(check_id)),
        }
        txn.lost
    }

    pub(super) fn write<'a>(&'a mut self, index: u64, format: u32, changes: &'a mut Changes) -> WriteTxn<'a> {
        WriteTxn { catalog: self, changes, index, format, lost: Vec::new() }
    }

    fn validate(&self, registration: &Registration) -> Result<(), Refusal> {
        let node = &registration.node;
        let name = fold(&node.name);
        let row = self.nodes.get(&*name);
        if !(registration.skip_node_update && row.is_some()) {
            self.validate_node_name(node, &name).map_err(Refusal::InsertNode)?;
        }
        let has_service = |id: &str| {
            let id = fold(id);
            registration.service.as_ref().is_some_and(|s| fold(&s.id) == id)
                || row.is_some_and(|row| row.services.contains_key(&*id))
        };
        match registration.checks.iter().find(|c| !c.service_id.is_empty() && !has_service(&c.service_id)) {
            None => Ok(()),
            Some(_) => Err(Refusal::CheckWithoutService { node: node.name.clone() }),
        }
    }

    /// Refuses a node whose name belongs to a node with another ID, unless the `serfHealth` check of that other node is
    /// critical or missing.
    pub(super) fn validate_node_name(&self, node: &NodeFields, name: &str) -> Result<(), Box<ReservedName>> {
        let Some(row) = self.nodes.get(name) else { return Ok(()) };
        let holder = &row.node.fields;
        if node.id.is_empty() || holder.id.eq_ignore_ascii_case(&node.id) {
            return Ok(());
        }
        let is_alive =
            row.checks.get(&fold(SERF_HEALTH)).is_some_and(|check| check.fields.status != CheckStatus::Critical);
        // Consul: a node without an ID may get one, unless the ID belongs to another node.
        let is_rename = self.node_ids.contains_key(&*fold(&node.id));
        if !is_alive || (holder.id.is_empty() && !is_rename) {
            return Ok(());
        }
        let address = is_rename.then(|| node.address.clone());
        Err(Box::new(ReservedName { id: node.id.clone(), name: node.name.clone(), address, holder: holder.clone() }))
    }
}

/// The write transaction of one command. Each change raises the indexes of its topics and touches them.
pub(super) struct WriteTxn<'a> {
    catalog: &'a mut Catalog,
    changes: &'a mut Changes,
    index: u64,
    /// The format of the state.
    format: u32,
    pub(super) lost: Vec<Lost>,
}

impl WriteTxn<'_> {
    pub(super) fn put_node(&mut self, name: &Name, fields: NodeFields) {
        let mut create_index = self.index;
        let id: Name = fold(&fields.id).into();
        if !id.is_empty()
            && let Some(other) = self.catalog.node_ids.get(&*id).filter(|other| *other != name).cloned()
        {
            // The ID is registered under another name. As in Consul this renames the node, and removes its services and
            // checks.
            create_index = self.catalog.nodes.get(&*other).map_or(create_index, |row| row.node.create_index);
            self.remove_node(&other);
        } else if let Some(row) = self.catalog.nodes.get(&**name) {
            create_index = row.node.create_index;
        }
        if let Some(row) = self.catalog.nodes.get(&**name) {
            if row.node.fields == fields {
                if row.awaits_agent() {
                    self.touch_node_services(name);
                }
                return;
            }
            let old_id = fold(&row.node.fields.id);
            if *old_id != *id {
                self.catalog.node_ids.remove(&*old_id);
            }
        }
        if !id.is_empty() {
            self.catalog.node_ids.insert(id, Arc::clone(name));
        }
        let action = if self.catalog.nodes.contains_key(&**name) { Action::Updated } else { Action::Created };
        self.record(Object::node(&fields.name), action);
        let node = Arc::new(Node { fields, create_index, modify_index: self.index });
        let old = self.catalog.nodes.get(&**name).map(|row| &*row.node);
        self.catalog.derived.replace_node(name, old, Some(&node));
        match self.catalog.nodes.get_mut(&**name) {
            Some(row) => Arc::make_mut(row).node = node,
            None => {
                // A new node's checks start at the index of the checks table, which is what reads of them returned
                // while the node did not exist.
                let indexes = NodeIndexes { checks: self.catalog.indexes.checks, ..NodeIndexes::default() };
                let row = NodeRow { node, services: OrdMap::new(), checks: NodeChecks::default(), indexes };
                self.catalog.nodes.insert(Arc::clone(name), Arc::new(row));
            }
        }
        self.touch_node(name);
        for service in self.services_on(name) {
            self.touch_instances(&service);
        }
        self.touch_redefined(name, None);
    }

    pub(super) fn put_service(&mut self, node: &Name, fields: ServiceFields) {
        let id: Name = fold(&fields.id).into();
        let service: Name = fold(&fields.name).into();
        let old = self.catalog.nodes.get(&**node).and_then(|row| row.services.get(&*id)).cloned();
        if old.as_ref().is_some_and(|old| old.fields == fields) {
            return;
        }
        let changes_service_names =
            old.as_ref().is_none_or(|old| old.fields.tags != fields.tags || old.fields.name != fields.name);
        let is_redefined = old.is_some();
        let is_renamed = old.as_ref().is_some_and(|old| *fold(&old.fields.name) != *service);
        if is_renamed && let Some(old) = &old {
            self.remove_instance(&fold(&old.fields.name).into(), node, &id);
        }
        let action = if old.is_some() { Action::Updated } else { Action::Created };
        let create_index = old.as_ref().map_or(self.index, |old| old.create_index);
        let Some(row) = self.catalog.nodes.get_mut(&**node) else { return };
        let row = Arc::make_mut(row);
        let name = row.node.fields.name.clone();
        let record = Arc::new(Service { node: name, fields, create_index, modify_index: self.index });
        row.services.insert(Arc::clone(&id), Arc::clone(&record));
        self.catalog.derived.replace_service(node, &id, old.as_deref(), Some(&record));
        self.record_service(&record, action);
        // A token that may read the new name need not be allowed to read the old service.
        if let Some(old) = old.as_ref().filter(|old| old.fields.name == record.fields.name) {
            let [before, after] = [&old.fields, &record.fields].map(NodeService::from);
            self.changes.describe_update(difference(&before, &after));
        }
        if !self.catalog.services.contains_key(&*service) {
            let indexes = ServiceIndexes { checks: self.catalog.indexes.checks, ..ServiceIndexes::default() };
            self.catalog.services.insert(Arc::clone(&service), Arc::new(ServiceRow { indexes, ..Default::default() }));
        }
        if let Some(row) = self.catalog.services.get_mut(&*service) {
            Arc::make_mut(row).instances.insert((Arc::clone(node), Arc::clone(&id)), record);
        }
        self.touch_node_services(node);
        self.touch_instances(&service);
        // Consul: any change of an instance wakes the list of services, by which programs follow the catalog.
        if changes_service_names || self.format >= REDEFINITION_FORMAT {
            self.touch_service_names();
        }
        if is_redefined {
            self.touch_redefined(node, Some(&id));
        }
        if is_renamed {
            self.rename_checks(node, &id);
        }
    }

    /// Updates the service name in the checks of a renamed service. Consul: the tags in them are not updated.
    fn rename_checks(&mut self, node: &Name, service_id: &str) {
        let Some(row) = self.catalog.nodes.get(&**node) else { return };
        let checks: Vec<_> = row.checks.of(service_id).cloned().collect();
        for check in checks {
            self.put_check(node, check.fields.clone());
        }
    }

    pub(super) fn put_check(&mut self, node: &Name, fields: CheckFields) {
        let id: Name = fold(&fields.id).into();
        let Some(row) = self.catalog.nodes.get(&**node) else { return };
        let service = row.services.get(&*fold(&fields.service_id));
        let check = Check {
            node: row.node.fields.name.clone(),
            service_name: service.map(|s| s.fields.name.clone()).unwrap_or_default(),
            service_tags: service.map(|s| s.fields.tags.clone()).unwrap_or_default(),
            create_index: self.index,
            modify_index: self.index,
            fields,
        };
        let old = row.checks.get(&id).cloned();
        let check = match &old {
            Some(old) if old.is_same(&check) => return,
            Some(old) => Check { create_index: old.create_index, ..check },
            None => check,
        };
        if check.fields.status == CheckStatus::Critical {
            self.lost.push(Lost::Check { node: Arc::clone(node), id: check.fields.id.clone(), is_critical: true });
        }
        let check = Arc::new(check);
        if let Some(row) = self.catalog.nodes.get_mut(&**node) {
            Arc::make_mut(row).checks.insert(Arc::clone(&id), Arc::clone(&check));
        }
        self.catalog.derived.replace_check(node, &id, old.as_deref(), Some(&check));
        self.catalog.status_changes.record(node, &id, old.as_ref().map(|old| old.fields.status_text()), &check);
        if let Some(old) = old {
            self.touch_check(node, &old);
        } else {
            self.record_check(&check, Action::Created);
        }
        self.touch_check(node, &check);
    }

    fn remove_node(&mut self, name: &Name) {
        let Some(row) = self.catalog.nodes.get(&**name).cloned() else { return };
        // The node is listed before its checks, so that its sessions end with the node's removal as their cause.
        self.lost.push(Lost::Node(Arc::clone(name)));
        // Remove the checks of services first. Otherwise the removal of each service would search all checks of the
        // node for those of that service.
        for check in row.checks.values().filter(|check| !check.fields.service_id.is_empty()) {
            self.remove_check(name, &fold(&check.fields.id));
        }
        for id in row.services.keys() {
            self.remove_service(name, id);
        }
        for id in row.checks.keys() {
            self.remove_check(name, id);
        }
        self.catalog.nodes.remove(&**name);
        self.catalog.coordinates.remove(self.index, name, self.changes);
        self.record(Object::node(&row.node.fields.name), Action::Deleted);
        self.catalog.derived.replace_node(name, Some(&row.node), None);
        let id = fold(&row.node.fields.id);
        if self.catalog.node_ids.get(&*id) == Some(name) {
            self.catalog.node_ids.remove(&*id);
        }
        self.catalog.indexes.node_removed = self.index;
        self.touch_node(name);
    }

    fn remove_service(&mut self, node: &Name, id: &str) {
        let Some(row) = self.catalog.nodes.get_mut(&**node) else { return };
        if !row.services.contains_key(id) {
            return;
        }
        let checks: Vec<Name> = row.checks.of(id).map(|check| fold(&check.fields.id).into()).collect();
        for check in checks {
            self.remove_check(node, &check);
        }
        let Some(row) = self.catalog.nodes.get_mut(&**node) else { return };
        let Some(removed) = Arc::make_mut(row).services.remove(id) else { return };
        self.catalog.derived.replace_service(node, &id.into(), Some(&removed), None);
        self.record_service(&removed, Action::Deleted);
        self.touch_node_services(node);
        self.remove_instance(&fold(&removed.fields.name).into(), node, &id.into());
        self.touch_service_names();
    }

    /// Removes an instance from its service, and the service with its last instance.
    fn remove_instance(&mut self, service: &Name, node: &Name, id: &Name) {
        let Some(row) = self.catalog.services.get_mut(&**service) else { return };
        let row = Arc::make_mut(row);
        row.instances.remove(&(Arc::clone(node), Arc::clone(id)));
        let is_last = row.instances.is_empty();
        self.touch_instances(service);
        if is_last {
            self.catalog.services.remove(&**service);
            self.catalog.indexes.service_removed = self.index;
        }
    }

    fn remove_check(&mut self, node: &Name, id: &str) {
        let Some(row) = self.catalog.nodes.get_mut(&**node) else { return };
        if !row.checks.contains_key(id) {
            return;
        }
        let Some(removed) = Arc::make_mut(row).checks.remove(id) else { return };
        self.catalog.derived.replace_check(node, &id.into(), Some(&removed), None);
        self.touch_check(node, &removed);
        self.record_check(&removed, Action::Deleted);
        self.lost.push(Lost::Check { node: Arc::clone(node), id: removed.fields.id.clone(), is_critical: false });
    }

    fn record(&mut self, object: Object, action: Action) {
        self.changes.record(LogPosition { index: self.index, time: self.catalog.status_changes.now }, object, action);
    }

    fn record_service(&mut self, service: &Service, action: Action) {
        self.record(Object::on_node(Kind::Service, &service.node, &service.fields.id, &service.fields.name), action);
    }

    /// Records the change of a check for `/v1/changes`. The gossip check is skipped, since it comes and goes with its
    /// node.
    fn record_check(&mut self, check: &Check, action: Action) {
        if check.fields.id != SERF_HEALTH {
            self.record(Object::on_node(Kind::Check, &check.node, &check.fields.id, &check.service_name), action);
        }
    }

    fn services_on(&self, node: &Name) -> Vec<Name> {
        let Some(row) = self.catalog.nodes.get(&**node) else { return Vec::new() };
        let mut names: Vec<Name> = row.services.values().map(|s| fold(&s.fields.name).into()).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Raises the indexes after the node's record was changed, added or removed.
    fn touch_node(&mut self, node: &Name) {
        self.catalog.indexes.nodes = self.index;
        self.changes.touch(Topic::Nodes);
        self.touch_node_services(node);
    }

    /// Raises the indexes after the node's record or one of its services changed.
    fn touch_node_services(&mut self, node: &Name) {
        if self.catalog.nodes.get(&**node).is_some_and(|row| row.awaits_agent()) {
            // This write ends the node's wait for its agent to register, which lists of nodes show. So the topic of all
            // nodes changes too.
            self.catalog.indexes.nodes = self.index;
            self.changes.touch(Topic::Nodes);
        }
        self.catalog.indexes.catalog = self.index;
        if let Some(row) = self.catalog.nodes.get_mut(&**node) {
            let indexes = &mut Arc::make_mut(row).indexes;
            (indexes.node, indexes.health) = (self.index, self.index);
        }
        self.changes.touch(Topic::Catalog);
        self.changes.touch(Topic::Node(node.to_string()));
        self.changes.touch(Topic::NodeHealth(node.to_string()));
    }

    /// Raises the indexes after an instance of the service, or the node of one, changed.
    fn touch_instances(&mut self, service: &Name) {
        if let Some(row) = self.catalog.services.get_mut(&**service) {
            let ServiceRow { indexes, tags, counts, .. } = Arc::make_mut(row);
            (indexes.nodes, indexes.health) = (self.index, self.index);
            tags.clear();
            counts.clear();
        }
        self.changes.touch(Topic::ServiceNodes(service.to_string()));
        self.changes.touch(Topic::ServiceHealth(service.to_string()));
    }

    /// Raises the index after the list of service names and tags changed.
    fn touch_service_names(&mut self) {
        self.catalog.indexes.services = self.index;
        self.changes.touch(Topic::Services);
    }

    /// Raises the indexes of the lists that have a check of a changed instance, or for `None` of any instance on the
    /// node. The checks stay the same, but programs such as Fabio watch only them, and then read the catalog.
    fn touch_redefined(&mut self, node: &Name, service_id: Option<&str>) {
        let Some(row) = self.catalog.nodes.get(&**node).filter(|_| self.format >= REDEFINITION_FORMAT) else { return };
        let checks: Vec<_> = match service_id {
            Some(id) => row.checks.of(id).cloned().collect(),
            None => row.checks.values().filter(|check| !check.fields.service_id.is_empty()).cloned().collect(),
        };
        for check in checks {
            self.touch_check(node, &check);
        }
    }

    fn touch_check(&mut self, node: &Name, check: &Check) {
        let listed = check.fields.listed_state().filter(|_| self.format >= LISTED_STATE_FORMAT);
        let status = listed.unwrap_or(check.fields.status);
        self.catalog.indexes.catalog = self.index;
        self.catalog.indexes.checks = self.index;
        *self.catalog.indexes.state(status) = self.index;
        if let Some(row) = self.catalog.nodes.get_mut(&**node) {
            let indexes = &mut Arc::make_mut(row).indexes;
            (indexes.checks, indexes.health) = (self.index, self.index);
        }
        self.changes.touch(Topic::Catalog);
        self.changes.touch(Topic::Checks(None));
        self.changes.touch(Topic::Checks(Some(status)));
        self.changes.touch(Topic::NodeChecks(node.to_string()));
        self.changes.touch(Topic::NodeHealth(node.to_string()));
        let services = match &*check.service_name {
            // A check of the node itself affects the health of all services on that node.
            "" => self.services_on(node),
            name => vec![fold(name).into()],
        };
        for service in services {
            let is_node_check = check.service_name.is_empty();
            if let Some(row) = self.catalog.services.get_mut(&*service) {
                let ServiceRow { indexes, counts, .. } = Arc::make_mut(row);
                counts.clear();
                indexes.health = self.index;
                if !is_node_check {
                    indexes.checks = self.index;
                }
            }
            self.changes.touch(Topic::ServiceHealth(service.to_string()));
            if !is_node_check {
                self.changes.touch(Topic::ServiceChecks(service.to_string()));
            }
        }
    }
}

impl Check {
    /// Whether two checks are equal except for their indexes.
    fn is_same(&self, other: &Self) -> bool {
        self.fields == other.fields
            && self.node == other.node
            && self.service_name == other.service_name
            && self.service_tags == other.service_tags
    }

    /// Whether this is a check of the service, whose ID is compared without regard to case.
    pub(super) fn is_of(&self, service_id: &str) -> bool {
        is_same(&self.fields.service_id, service_id)
    }
}
