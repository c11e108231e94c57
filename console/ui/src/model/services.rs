//! Services of the datacenter and the state of the service table. The catalog lists only names, so instances are
//! requested service by service. Their health comes from the checks.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_cluster::health::Health;

use super::checks::Checks;
use super::table_state::TableState;

/// Instance keys kept for all services together. Services beyond that are counted again when they become visible.
const INSTANCES_MAX: usize = 100_000;
/// Services requested at a time.
const REQUESTS_MAX: usize = 16;

/// Number of instances by health.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCounts {
    pub passing: usize,
    pub warning: usize,
    pub critical: usize,
    pub other: usize,
}

impl HealthCounts {
    pub fn total(&self) -> usize {
        self.passing + self.warning + self.critical + self.other
    }

    pub fn count(&mut self, health: Health) {
        let count = match health {
            Health::Passing => &mut self.passing,
            Health::Warning => &mut self.warning,
            Health::Critical => &mut self.critical,
            Health::Other => &mut self.other,
        };
        *count += 1;
    }
}

/// Node name and service ID.
pub type InstanceKey = (String, String);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub name: String,
    /// Union of the tags of all instances.
    pub tags: Vec<String>,
    /// `None` until requested. Copies of the model share them.
    instances: Option<Arc<[InstanceKey]>>,
    /// The catalog changed since the instances were requested.
    is_stale: bool,
    /// Derived; `None` while the instances are unknown.
    pub counts: Option<HealthCounts>,
    /// Worst health of the instances. While they are unknown, worst health of the service's checks.
    pub health: Option<Health>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Services {
    /// Sorted by name.
    rows: Vec<Service>,
    /// The catalog responded at least once.
    pub known: bool,
    pub table: TableState<String>,
    /// Instances or checks changed since the last count.
    is_count_outdated: bool,
    /// Number of instance keys in all rows.
    instance_count: usize,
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
                None => Service { name, tags, instances: None, is_stale: true, counts: None, health: None },
            })
            .collect();
        self.instance_count = self.rows.iter().filter_map(|row| row.instances.as_ref()).map(|keys| keys.len()).sum();
        self.known = true;
        self.recount();
    }

    /// Sets the instances of one service.
    pub fn set_instances(&mut self, name: &str, instances: Arc<[InstanceKey]>) {
        let Some(at) = self.position(name) else { return };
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
        self.recount();
    }

    /// The next services whose instances should be requested: visible ones first, then any that never were.
    pub fn services_to_count(&self) -> Vec<String> {
        let list = &self.table.list;
        let visible = (list.top..list.top + list.page).filter_map(|at| self.shown_at(at));
        let visible = visible.filter(|row| row.is_stale || row.instances.is_none()).map(|row| row.name.clone());
        let mut names: Vec<String> = visible.take(REQUESTS_MAX).collect();
        if names.is_empty() && self.instance_count < INSTANCES_MAX {
            let others = self.rows.iter().filter(|row| row.instances.is_none()).map(|row| row.name.clone());
            names.extend(others.take(REQUESTS_MAX));
        }
        names
    }

    pub fn clear(&mut self) {
        (self.rows, self.known, self.instance_count) = (Vec::new(), false, 0);
        self.recount();
    }

    /// Schedules a new count for the next refresh.
    pub fn recount(&mut self) {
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
        let mut by_service: HashMap<&str, Health> = HashMap::new();
        // Checks are sorted worst first, so the first one of a service decides.
        for check in checks.rows().iter().filter(|check| !check.service.is_empty()) {
            by_service.entry(&check.service).or_insert(check.health);
        }
        for row in &mut self.rows {
            row.health = by_service.get(row.name.as_str()).copied();
            row.counts = None;
            let Some(instances) = row.instances.as_ref().filter(|_| checks.known) else { continue };
            let mut counts = HealthCounts::default();
            let mut worst = None;
            for (node, id) in instances.iter() {
                let health = checks.of_instance(node, id);
                counts.count(health);
                worst = Some(worst.map_or(health, |worst: Health| worst.min(health)));
            }
            (row.counts, row.health) = (Some(counts), worst);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> BTreeMap<String, Vec<String>> {
        names.iter().map(|name| ((*name).to_owned(), Vec::new())).collect()
    }

    fn instances(n: usize) -> Arc<[InstanceKey]> {
        (0..n).map(|at| (format!("n{at}"), "web".to_owned())).collect()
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
