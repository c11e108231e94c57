//! Services of the datacenter and the state of the service table. The checks are always current: they give the health,
//! and the instances that have any. All instances are requested only while a screen needs them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use shared_lists::health::{Health, HealthCounts};

use super::checks::Checks;
use crate::messages::check::Check;
use crate::messages::instance::{Instance, Registrations};
use crate::table::table_state::TableState;
use crate::text::text_width;

/// The suffix with which Consul, Nomad and Kubernetes name the sidecar proxy of a service.
const SIDECAR_SUFFIX: &str = "-sidecar-proxy";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub name: String,
    /// Union of the tags of all instances.
    pub tags: Vec<String>,
    /// The instances as they were last read, whose checks may be outdated. `None` until they are requested, and if ACLs
    /// hide their nodes.
    pub registrations: Option<Registrations>,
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
        // An instance that has lost its checks counts as gone, until a new response shows that it has stayed.
        let unchecked = self.listed().filter(|it| !it.has_checks() && !self.is_checked(it));
        checked.chain(unchecked.map(|it| (it.id_on_node(), &[][..])))
    }

    /// Whether no instance of the service can serve requests.
    pub fn is_down(&self) -> bool {
        self.counts.is_some_and(|counts| counts.is_down())
    }

    fn listed(&self) -> impl Iterator<Item = &Instance> {
        self.registrations.iter().flat_map(|rows| rows.iter())
    }

    fn is_checked(&self, instance: &Instance) -> bool {
        self.checks.binary_search_by(|check| check.instance().cmp(&instance.id_on_node())).is_ok()
    }

    /// Returns whether an instance has lost its checks.
    fn set_checks(&mut self, mut checks: Vec<Arc<Check>>) -> bool {
        checks.sort_by(|a, b| (a.instance(), a.health, &a.id).cmp(&(b.instance(), b.health, &b.id)));
        self.checks = checks.into();
        self.is_counted = false;
        self.listed().any(|it| it.has_checks() && !self.is_checked(it))
    }

    fn count(&mut self, checks: &Checks) {
        let mut counts = HealthCounts::default();
        let healths = self.instances().map(|((node, id), _)| checks.of_instance(node, id));
        let worst = healths.inspect(|health| counts.count(*health)).min();
        let is_known = checks.known && (self.registrations.is_some() || worst.is_some());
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
    /// Grows whenever instances may have come or gone.
    revision: u64,
    /// Whether services or checks have changed since the checks were last assigned to their services.
    are_checks_outdated: bool,
    /// Derived: the rows with a failing instance, worst first.
    unhealthy: Vec<usize>,
    /// Columns of the longest name.
    pub name_width: usize,
    pub has_sidecars: bool,
    /// Whether sidecars are folded into their services, and have rows of their own only if they fail.
    pub are_sidecars_folded: bool,
    /// Derived: the services that a filter about nodes admits, each with the instances that it selects.
    pub selection: Option<HashMap<String, HealthCounts>>,
    /// Derived: where the instances of each service run, while a column, the filter or the grouping needs that.
    pub localities: HashMap<String, Localities>,
}

/// The zones and regions of a service's instances. An empty name stands for the instances without one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Localities {
    pub zones: BTreeSet<String>,
    pub regions: BTreeSet<String>,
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

    /// Replaces the list of services. The catalog sends it again after any change of an instance.
    pub fn replace(&mut self, named: BTreeMap<String, Vec<String>>) {
        let before = std::mem::take(&mut self.rows);
        let mut before: HashMap<String, Service> = before.into_iter().map(|row| (row.name.clone(), row)).collect();
        self.rows = named
            .into_iter()
            .map(|(name, tags)| match before.remove(&name) {
                Some(row) => Service { tags, ..row },
                None => Service { name, tags, ..Service::default() },
            })
            .collect();
        self.name_width = self.names().map(text_width::of).max().unwrap_or(0);
        let has_sidecars = self.names().any(|name| self.proxied_by(name).is_some());
        self.has_sidecars = has_sidecars;
        self.known = true;
        self.revision += 1;
        self.recount();
    }

    /// The services that are down, then the degraded ones.
    pub fn unhealthy(&self) -> impl Iterator<Item = &Service> {
        self.unhealthy.iter().filter_map(|at| self.rows.get(*at))
    }

    /// The value for [`crate::messages::CatalogWatch::all_instances`]. `None` until the names are known.
    pub fn revision(&self) -> Option<u64> {
        self.known.then_some(self.revision)
    }

    /// The services whose instances differ from those in a response about all services.
    pub fn diff(&self, mut all: BTreeMap<String, Registrations>) -> Vec<(String, Option<Registrations>)> {
        let changed = |row: &Service| {
            let registrations = all.remove(&row.name);
            (registrations != row.registrations).then(|| (row.name.clone(), registrations))
        };
        self.rows.iter().filter_map(changed).collect()
    }

    /// Sets the instances of one service.
    pub fn set_registrations(&mut self, name: &str, registrations: Option<Registrations>) {
        let Some(at) = self.position(name) else { return };
        self.rows[at].registrations = registrations;
        self.rows[at].is_counted = false;
        self.is_count_outdated = true;
        self.table.invalidate();
    }

    pub fn clear(&mut self) {
        *self = Self { table: std::mem::take(&mut self.table), revision: self.revision, ..Self::default() };
        self.recount();
    }

    /// Schedules a new count for the next refresh.
    pub fn recount(&mut self) {
        self.are_checks_outdated = true;
        self.is_count_outdated = true;
        self.table.invalidate();
    }

    /// Exchanges some checks, so that only their services are counted again.
    pub fn update_checks(&mut self, outdated: &[Arc<Check>], new: &[Arc<Check>]) {
        self.is_count_outdated = true;
        self.table.invalidate();
        if self.are_checks_outdated {
            return;
        }
        let gone: HashSet<_> = outdated.iter().map(|check| (&check.node, &check.id)).collect();
        let mut by_service: BTreeMap<&str, Vec<Arc<Check>>> =
            outdated.iter().map(|it| (&*it.service, Vec::new())).collect();
        new.iter().for_each(|check| by_service.entry(&check.service).or_default().push(Arc::clone(check)));
        for (name, mut checks) in by_service {
            let Some(at) = self.position(name) else { continue };
            let row = &mut self.rows[at];
            checks.extend(row.checks.iter().filter(|check| !gone.contains(&(&check.node, &check.id))).cloned());
            self.revision += u64::from(row.set_checks(checks));
        }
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
                let has_lost_checks = row.set_checks(by_service.remove(row.name.as_str()).unwrap_or_default());
                self.revision += u64::from(has_lost_checks);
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

    fn on_nodes(count: usize) -> Registrations {
        Arc::new((0..count).map(|at| Instance { node: format!("n{at}"), ..Instance::default() }).collect())
    }

    #[test]
    fn a_response_about_all_services_changes_only_those_that_differ() {
        let mut services = Services::default();
        services.replace(["same", "grown", "hidden", "unread"].map(|name| (name.to_owned(), Vec::new())).into());
        for name in ["same", "grown", "hidden"] {
            services.set_registrations(name, Some(on_nodes(1)));
        }
        let all = [("same", 1), ("grown", 2), ("unread", 3), ("unlisted", 4)];
        let changed = services.diff(all.map(|(name, count)| (name.to_owned(), on_nodes(count))).into());
        let counts: Vec<_> =
            changed.iter().map(|(name, rows)| (name.as_str(), rows.as_ref().map(|it| it.len()))).collect();
        assert_eq!(counts, [("grown", Some(2)), ("hidden", None), ("unread", Some(3))]);
    }
}
