//! Services of the datacenter and the state of the service table. The catalog lists only names, so instances are
//! requested service by service. The checks are always current: they give the health, and the instances that have any.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use shared_cluster::health::{Health, HealthCounts};

use super::checks::Checks;
use crate::messages::check::Check;
use crate::messages::instance::{Instance, ListedInstance};
use crate::table::table_state::TableState;
use crate::text::text_width;

/// Instance keys kept for all services together. Services beyond that are counted again when they become visible.
const INSTANCES_MAX: usize = 100_000;
/// The most full registrations that are kept for past moments, for all services together. [`SERVICE_REGISTRATIONS_MAX`]
/// is the limit for one service.
const REGISTRATIONS_MAX: usize = 5_000;
const SERVICE_REGISTRATIONS_MAX: usize = 500;
/// The most services whose instances are requested at a time.
const REQUESTS_MAX: usize = 16;

/// The suffix with which Consul, Nomad and Kubernetes name the sidecar proxy of a service.
const SIDECAR_SUFFIX: &str = "-sidecar-proxy";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub name: String,
    /// Union of the tags of all instances.
    pub tags: Vec<String>,
    /// The keys of the service's instances; `None` until they were requested. Copies of the model share them.
    instances: Option<Arc<[ListedInstance]>>,
    /// The instances with their addresses and tags, if there is room to keep them. Their checks may be outdated.
    pub registrations: Option<Arc<Vec<Instance>>>,
    /// Whether the catalog has changed since the instances were requested.
    is_stale: bool,
    /// The checks of the service's instances, sorted by instance. They are derived from the list of all checks.
    checks: Arc<[Arc<Check>]>,
    /// The instances by health, derived; `None` while no instance is known. Until the instances are requested, only
    /// those with checks count.
    pub counts: Option<HealthCounts>,
    /// Worst health of the instances.
    pub health: Option<Health>,
    is_counted: bool,
    /// A number that grows each time the instances are counted, so that views can tell that they are outdated.
    pub revision: u64,
}

impl Service {
    /// Node and ID of each instance, with its own checks.
    pub fn instances(&self) -> impl Iterator<Item = ((&str, &str), &[Arc<Check>])> {
        let checked = self.checks.chunk_by(|a, b| a.instance() == b.instance()).map(|own| (own[0].instance(), own));
        let unchecked = self.listed().filter(|it| !it.has_checks && !self.is_checked(it));
        checked.chain(unchecked.map(|it| (it.key(), &[][..])))
    }

    /// Whether no instance of the service can serve requests.
    pub fn is_down(&self) -> bool {
        self.counts.is_some_and(|counts| counts.is_down())
    }

    fn listed(&self) -> impl Iterator<Item = &ListedInstance> {
        self.instances.as_deref().unwrap_or_default().iter()
    }

    fn is_checked(&self, instance: &ListedInstance) -> bool {
        self.checks.binary_search_by(|check| check.instance().cmp(&instance.key())).is_ok()
    }

    fn needs_request(&self) -> bool {
        self.is_stale || self.instances.is_none()
    }

    fn registration_count(&self) -> usize {
        self.registrations.as_ref().map_or(0, |rows| rows.len())
    }

    fn set_checks(&mut self, mut checks: Vec<Arc<Check>>) {
        let has_fewer = checks.len() < self.checks.len();
        checks.sort_by(|a, b| a.instance().cmp(&b.instance()));
        self.checks = checks.into();
        // Request the instances again if one has lost its checks, since the instance itself may still exist.
        self.is_stale |= has_fewer && self.listed().any(|it| it.has_checks && !self.is_checked(it));
        self.is_counted = false;
    }

    fn count(&mut self, checks: &Checks) {
        let mut counts = HealthCounts::default();
        let healths = self.instances().map(|((node, id), _)| checks.of_instance(node, id));
        let worst = healths.inspect(|health| counts.count(*health)).min();
        let is_known = checks.known && (self.instances.is_some() || worst.is_some());
        self.counts = is_known.then_some(counts);
        self.health = if is_known { worst } else { None };
        self.is_counted = true;
        self.revision += 1;
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Services {
    /// The services, sorted by name.
    rows: Vec<Service>,
    /// Whether the catalog has responded at least once.
    pub known: bool,
    pub table: TableState<String>,
    /// Whether instances or checks have changed since the instances were last counted.
    is_count_outdated: bool,
    /// Number of instance keys in all rows.
    instance_count: usize,
    registration_count: usize,
    /// Whether services or checks have changed since the checks were last assigned to their services.
    are_checks_outdated: bool,
    /// Derived: the rows with a failing instance, worst first.
    unhealthy: Vec<usize>,
    /// Columns of the longest name.
    pub name_width: usize,
    pub has_sidecars: bool,
    /// Whether sidecars are folded into their services, and have rows of their own only if they fail.
    pub are_sidecars_folded: bool,
}

impl Services {
    pub fn count(&self) -> usize {
        self.rows.len()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.rows.iter().map(|row| row.name.as_str())
    }

    pub fn find(&self, name: &str) -> Option<&Service> {
        self.position(name).map(|at| &self.rows[at])
    }

    pub fn sidecar_of(&self, name: &str) -> Option<&Service> {
        self.find(&format!("{name}{SIDECAR_SUFFIX}"))
    }

    /// The service whose sidecar has this name.
    pub fn proxied_by(&self, name: &str) -> Option<&Service> {
        self.find(name.strip_suffix(SIDECAR_SUFFIX)?)
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.rows.binary_search_by(|row| row.name.as_str().cmp(name)).ok()
    }

    pub fn rows(&self) -> &[Service] {
        &self.rows
    }

    /// Number of rows after filtering.
    pub fn shown(&self) -> usize {
        self.table.len()
    }

    pub fn shown_at(&self, at: usize) -> Option<&Service> {
        self.rows.get(self.table.row(at)?)
    }

    pub fn selected(&self) -> Option<&Service> {
        self.rows.get(self.table.selected()?)
    }

    /// Replaces the list of services. Marks all known instances as stale.
    pub fn replace(&mut self, named: BTreeMap<String, Vec<String>>) {
        let before = std::mem::take(&mut self.rows);
        let mut before: HashMap<String, Service> = before.into_iter().map(|row| (row.name.clone(), row)).collect();
        self.rows = named
            .into_iter()
            .map(|(name, tags)| match before.remove(&name) {
                Some(row) => Service { tags, is_stale: true, ..row },
                None => Service { name, tags, is_stale: true, ..Service::default() },
            })
            .collect();
        self.instance_count = self.rows.iter().filter_map(|row| row.instances.as_ref()).map(|keys| keys.len()).sum();
        self.registration_count = self.rows.iter().map(Service::registration_count).sum();
        self.name_width = self.names().map(text_width::of).max().unwrap_or(0);
        let has_sidecars = self.names().any(|name| self.proxied_by(name).is_some());
        self.has_sidecars = has_sidecars;
        self.known = true;
        self.recount();
    }

    /// The services that are down, then the degraded ones.
    pub fn unhealthy(&self) -> impl Iterator<Item = &Service> {
        self.unhealthy.iter().filter_map(|at| self.rows.get(*at))
    }

    /// Whether [`Self::set_registrations`] would keep this many.
    pub fn has_room_for(&self, name: &str, count: usize) -> bool {
        let others = self.registration_count - self.find(name).map_or(0, Service::registration_count);
        count <= SERVICE_REGISTRATIONS_MAX && others + count <= REGISTRATIONS_MAX
    }

    /// Sets the instances of one service. Their full registrations are kept too, if the limits leave room for them.
    pub fn set_registrations(&mut self, name: &str, rows: &Arc<Vec<Instance>>) {
        self.set_instances(name, rows.iter().map(Instance::listed).collect());
        if let Some(at) = self.position(name)
            && self.has_room_for(name, rows.len())
        {
            self.registration_count += rows.len();
            self.rows[at].registrations = Some(Arc::clone(rows));
        }
    }

    /// Sets the instances of one service.
    pub fn set_instances(&mut self, name: &str, instances: Arc<[ListedInstance]>) {
        let Some(at) = self.position(name) else { return };
        self.registration_count -= self.rows[at].registrations.take().map_or(0, |rows| rows.len());
        let before = self.rows[at].instances.as_ref().map_or(0, |keys| keys.len());
        self.instance_count = self.instance_count - before + instances.len();
        while self.instance_count > INSTANCES_MAX {
            // Evict any other service: it is requested again when it becomes visible.
            let Some(other) = (0..self.rows.len()).rev().find(|row| *row != at && self.rows[*row].instances.is_some())
            else {
                break;
            };
            self.instance_count -= self.rows[other].instances.take().map_or(0, |instances| instances.len());
        }
        self.rows[at].instances = Some(instances);
        self.rows[at].is_stale = false;
        self.rows[at].is_counted = false;
        self.is_count_outdated = true;
        self.table.invalidate();
    }

    /// The next services whose instances should be requested: visible ones first, then any that never were.
    pub fn services_to_count(&self) -> Vec<String> {
        let list = &self.table.list;
        let visible = (list.top..list.top + list.page).filter_map(|at| self.shown_at(at));
        let visible = visible.filter(|row| row.needs_request()).map(|row| row.name.clone());
        let mut names: Vec<String> = visible.take(REQUESTS_MAX).collect();
        if names.is_empty() && self.instance_count < INSTANCES_MAX {
            let others = self.rows.iter().filter(|row| row.instances.is_none()).map(|row| row.name.clone());
            names.extend(others.take(REQUESTS_MAX));
        }
        names
    }

    /// The next services whose instances the Overview needs. These are the unhealthy services and, while a node is
    /// failing, the services without checks, which may run on that node. A healthy catalog costs no request.
    pub fn unhealthy_to_count(&self, checks: &Checks) -> Vec<String> {
        let worst = self.unhealthy().take(REQUESTS_MAX).filter(|row| row.needs_request());
        let may_hide_failure = checks.has_failing_node() && self.instance_count < INSTANCES_MAX;
        let unchecked = self.rows.iter().filter(|row| may_hide_failure && row.counts.is_none());
        worst.chain(unchecked).take(REQUESTS_MAX).map(|row| row.name.clone()).collect()
    }

    pub fn clear(&mut self) {
        *self = Self { table: std::mem::take(&mut self.table), ..Self::default() };
        self.recount();
    }

    /// Schedules a new count for the next refresh.
    pub fn recount(&mut self) {
        self.are_checks_outdated = true;
        self.is_count_outdated = true;
        self.table.invalidate();
    }

    /// Counts the instances by health, if instances or checks changed.
    pub fn count_instances(&mut self, checks: &Checks) {
        if std::mem::take(&mut self.is_count_outdated) {
            self.measure(checks);
        }
    }

    fn measure(&mut self, checks: &Checks) {
        if std::mem::take(&mut self.are_checks_outdated) {
            let mut by_service: HashMap<&str, Vec<Arc<Check>>> = HashMap::new();
            for check in checks.rows().iter().filter(|check| !check.service.is_empty()) {
                by_service.entry(&check.service).or_default().push(Arc::clone(check));
            }
            for row in &mut self.rows {
                row.set_checks(by_service.remove(row.name.as_str()).unwrap_or_default());
            }
        }
        self.rows.iter_mut().filter(|row| !row.is_counted).for_each(|row| row.count(checks));
        let is_unhealthy = |at: &usize| self.rows[*at].health.is_some_and(|health| health <= Health::Warning);
        self.unhealthy = (0..self.rows.len()).filter(is_unhealthy).collect();
        self.unhealthy.sort_by_key(|at| (!self.rows[*at].is_down(), self.rows[*at].health));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> BTreeMap<String, Vec<String>> {
        names.iter().map(|name| ((*name).to_owned(), Vec::new())).collect()
    }

    fn instances(n: usize) -> Arc<[ListedInstance]> {
        (0..n).map(|at| ListedInstance { key: (format!("n{at}"), "web".to_owned()), has_checks: false }).collect()
    }

    /// Shows the first rows in the order of their names.
    fn refresh(services: &mut Services, page: usize) {
        services.count_instances(&Checks::default());
        services.table.set_order((0..services.count()).collect());
        services.table.reconcile(page, |_, _| false, |_| None);
    }

    #[test]
    fn visible_services_are_requested_before_others() {
        let mut services = Services::default();
        services.replace(named(&["a", "b", "c", "d"]));
        refresh(&mut services, 2);
        assert_eq!(services.services_to_count(), ["a", "b"]);
        services.set_instances("a", instances(1));
        services.set_instances("b", instances(2));
        refresh(&mut services, 2);
        assert_eq!(services.services_to_count(), ["c", "d"]);
        services.set_instances("c", instances(1));
        services.set_instances("d", instances(1));
        assert_eq!(services.services_to_count(), [""; 0]);
        // A changed catalog marks all services as stale, but only visible ones are requested again.
        services.replace(named(&["a", "b", "c", "d"]));
        refresh(&mut services, 2);
        assert_eq!(services.services_to_count(), ["a", "b"]);
    }

    #[test]
    fn registrations_are_bounded() {
        let mut services = Services::default();
        services.replace((0..20).map(|at| (at.to_string(), Vec::new())).collect());
        let rows = Arc::new(vec![Instance::default(); SERVICE_REGISTRATIONS_MAX]);
        for at in (0..20).chain(0..20) {
            services.set_registrations(&at.to_string(), &rows);
        }
        assert_eq!(services.rows.iter().map(Service::registration_count).sum::<usize>(), REGISTRATIONS_MAX);
    }

    #[test]
    fn instance_keys_are_bounded() {
        let mut services = Services::default();
        services.replace(named(&["a", "b", "c"]));
        for name in ["a", "b", "c"] {
            services.set_instances(name, instances(INSTANCES_MAX / 2));
        }
        assert!(services.instance_count <= INSTANCES_MAX, "{}", services.instance_count);
        assert!(services.find("c").is_some_and(|row| row.instances.is_some()), "the newest is kept");
    }
}
