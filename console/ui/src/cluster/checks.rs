//! Health checks of the datacenter, worst first, each with its recent history.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use shared_lists::health::{Health, is_maintenance, maintenance_id};
use shared_time::WallTime;

use crate::messages::check::{Check, CheckDefinition, CheckKey};
use crate::messages::check_history::{CheckHistory, ObservationGaps};
use crate::messages::polled::CheckAges;
use crate::table::table_state::TableState;

/// The most nodes whose check definitions are kept.
const DEFINITIONS_MAX: usize = 1_000;
/// All health values in the order in which a check is searched for among them, the most frequent first.
const HEALTHS: [Health; 4] = [Health::Passing, Health::Critical, Health::Warning, Health::Other];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Checks {
    /// Sorted worst first, then by node and ID. Copies of the model share the list, or its unchanged rows.
    rows: Arc<Vec<Arc<Check>>>,
    /// Worst health by node and service ID; a missing entry means passing. Node checks have an empty service ID.
    worst: Arc<HashMap<String, HashMap<String, Health>>>,
    /// The reason of each node that is in maintenance.
    pub maintenance: Arc<HashMap<String, String>>,
    /// Definitions reported by the node's own agent, by node and check ID.
    agent_definitions: HashMap<String, HashMap<String, CheckDefinition>>,
    /// Whether the catalog has responded at least once.
    pub known: bool,
    pub gaps: ObservationGaps,
    pub table: TableState<CheckKey>,
}

/// The effect of [`Checks::update`].
pub struct Update {
    /// The checks whose status has changed, with the previous one.
    pub changed: Vec<(Check, String)>,
    /// The rows that were replaced or removed.
    pub outdated: Vec<Arc<Check>>,
    /// Whether any node or instance has another health than before.
    pub has_health_changed: bool,
}

impl Checks {
    pub fn rows(&self) -> &[Arc<Check>] {
        &self.rows
    }

    pub fn selected(&self) -> Option<&Check> {
        self.rows.get(self.table.selected()?).map(Arc::as_ref)
    }

    pub fn find(&self, node: &str, id: &str) -> Option<&Check> {
        self.position(node, id).map(|at| &*self.rows[at])
    }

    fn position(&self, node: &str, id: &str) -> Option<usize> {
        let search = |health| self.rows.binary_search_by(|it| it.sort_key().cmp(&(health, node, id))).ok();
        HEALTHS.into_iter().find_map(search)
    }

    /// Returns the new or changed rows, and the keys of the checks that `rows` lacks.
    pub fn diff(&self, rows: &[Arc<Check>]) -> (Vec<Arc<Check>>, Vec<CheckKey>) {
        let mut changed = Vec::new();
        let mut is_present = vec![false; self.rows.len()];
        for row in rows {
            let old = self.position(&row.node, &row.id).inspect(|at| is_present[*at] = true);
            if !old.is_some_and(|at| self.rows[at].has_same_report(row)) {
                changed.push(Arc::clone(row));
            }
        }
        let removed = self.rows.iter().zip(is_present).filter(|(_, is_present)| !is_present);
        (changed, removed.map(|(old, _)| (old.node.clone(), old.id.clone())).collect())
    }

    /// Definition reported by the node's own agent.
    pub fn agent_definition(&self, node: &str, id: &str) -> Option<&CheckDefinition> {
        self.agent_definitions.get(node)?.get(id)
    }

    /// Sets or removes a reported definition.
    pub fn set_agent_definition(&mut self, node: &str, id: &str, definition: Option<CheckDefinition>) {
        if !self.agent_definitions.contains_key(node) {
            if self.agent_definitions.len() >= DEFINITIONS_MAX {
                // At the limit, forget all definitions. Those of the displayed instance are requested again.
                self.agent_definitions.clear();
            }
            self.agent_definitions.insert(node.to_owned(), HashMap::new());
        }
        let Some(definitions) = self.agent_definitions.get_mut(node) else { return };
        match definition {
            Some(definition) => definitions.insert(id.to_owned(), definition),
            None => definitions.remove(id),
        };
    }

    /// Removes all reported definitions of a node.
    pub fn clear_agent_definitions(&mut self, node: &str) {
        self.agent_definitions.remove(node);
    }

    /// The checks of a node itself, which count for each of its instances.
    pub fn of_node<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a Arc<Check>> {
        self.on_node(node).filter(|check| check.service_id.is_empty())
    }

    /// The checks of a node and of its instances.
    pub fn on_node<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a Arc<Check>> {
        let with = move |health| {
            let first = self.rows.partition_point(|it| it.sort_key() < (health, node, ""));
            self.rows[first..].iter().take_while(move |it| it.health == health && it.node == node)
        };
        HEALTHS.into_iter().flat_map(with)
    }

    /// The critical checks, then those that warn.
    pub fn failing(&self) -> impl Iterator<Item = &Check> {
        self.rows.iter().map(Arc::as_ref).take_while(|it| it.health <= Health::Warning)
    }

    pub fn count(&self, health: Health) -> usize {
        self.rows.partition_point(|it| it.health <= health) - self.rows.partition_point(|it| it.health < health)
    }

    /// Health of an instance: the worst of its own and its node's checks, or passing without any.
    pub fn of_instance(&self, node: &str, service_id: &str) -> Health {
        let Some(worst) = self.worst.get(node) else { return Health::Passing };
        let of = |id: &str| worst.get(id).copied().unwrap_or(Health::Passing);
        of("").min(of(service_id))
    }

    /// Whether the service instance, or without an ID the node, is in maintenance mode.
    pub fn is_in_maintenance(&self, node: &str, service_id: Option<&str>) -> bool {
        self.find(node, &maintenance_id(service_id)).is_some()
    }

    /// Replaces all checks. Returns the changed ones with their previous status.
    pub fn replace(&mut self, mut rows: Vec<Arc<Check>>, at: WallTime) -> Vec<(Check, String)> {
        let changed = self.inherit_histories(&mut rows, at);
        self.set_rows(rows);
        changed
    }

    /// Adds or replaces some checks, and removes others. Afterwards `rows` has the checks as they are stored.
    pub fn update(&mut self, rows: &mut [Arc<Check>], removed: &[CheckKey], at: WallTime) -> Update {
        let changed = self.inherit_histories(rows, at);
        let keys = rows.iter().map(|row| (&row.node, &row.id)).chain(removed.iter().map(|(node, id)| (node, id)));
        let positions: BTreeSet<usize> = keys.filter_map(|(node, id)| self.position(node, id)).collect();
        let outdated = positions.iter().map(|at| Arc::clone(&self.rows[*at])).collect();
        let kept: Vec<_> =
            (self.rows.iter().enumerate()).filter(|(at, _)| !positions.contains(at)).map(|it| it.1).collect();
        let mut rest = &kept[..];
        let mut merged = Vec::with_capacity(kept.len() + rows.len());
        for row in &*rows {
            let (before, after) = rest.split_at(rest.partition_point(|old| old.sort_key() < row.sort_key()));
            merged.extend(before.iter().copied().chain([row]).cloned());
            rest = after;
        }
        merged.extend(rest.iter().copied().cloned());
        let worst = Arc::clone(&self.worst);
        self.set_rows(merged);
        Update { changed, outdated, has_health_changed: worst != self.worst }
    }

    /// Gives new rows the history of the checks that they replace, and sorts them. Returns those whose status has
    /// changed, with the previous one.
    fn inherit_histories(&mut self, rows: &mut [Arc<Check>], at: WallTime) -> Vec<(Check, String)> {
        // The time of a change during a gap is unknown.
        let found_at = self.gaps.open_since().is_none().then_some(at);
        self.gaps.end(at);
        let mut changed = Vec::new();
        for row in &mut *rows {
            let old = self.position(&row.node, &row.id).map(|at| &self.rows[at]);
            if let Some(same) = old.filter(|old| old.has_same_report(row)) {
                *row = Arc::clone(same);
                continue;
            }
            let row = Arc::make_mut(row);
            let Some(old) = old else {
                // A check that appeared while connected has its status since now.
                row.since = found_at.filter(|_| self.known);
                row.is_dated_by_sight = row.since.is_some();
                row.history = CheckHistory::new(at, row.health);
                continue;
            };
            row.history = old.history.clone();
            row.since = old.since;
            row.is_dated_by_sight = old.is_dated_by_sight && old.status == row.status;
            if old.status != row.status {
                let is_recorded = old.health != row.health && row.history.latest().to == row.health;
                if is_recorded {
                    row.since = Some(row.history.latest().at);
                } else {
                    row.since = found_at;
                    row.history.record(at, row.health);
                }
                changed.push((row.clone(), old.status.clone()));
            }
        }
        rows.sort_unstable_by(|a, b| a.sort_key().cmp(&b.sort_key()));
        changed
    }

    fn set_rows(&mut self, sorted: Vec<Arc<Check>>) {
        self.rows = Arc::new(sorted);
        self.table.invalidate();
        self.known = true;
        self.find_worst();
    }

    /// Adds a change that the servers report to the history of a check, unless a poll has found it already.
    pub(crate) fn record(&mut self, node: &str, id: &str, at: WallTime, health: Health) {
        let Some(row) = self.position(node, id).filter(|row| self.rows[*row].history.latest().to != health) else {
            return;
        };
        let check = Arc::make_mut(&mut Arc::make_mut(&mut self.rows)[row]);
        check.history.record(at.max(check.history.latest().at), health);
        if check.health == health {
            check.since = Some(at);
            check.is_dated_by_sight = false;
        }
        self.table.invalidate();
    }

    /// Sets since when each check has had its status, from the ages that a server reports. The server also saw the
    /// changes from before this console connected.
    pub fn date(&mut self, ages: &CheckAges) {
        let by_check: HashMap<_, _> = ages.checks.iter().map(|age| ((&*age.node, &*age.check_id), age)).collect();
        for row in Arc::make_mut(&mut self.rows) {
            let since = match by_check.get(&(&*row.node, &*row.id)) {
                Some(age) if age.status == row.status => Some(age.time),
                None if row.since.is_none() => None,
                // Skip a check that has changed between the two responses, because the server's time belongs to its old
                // status.
                _ => continue,
            };
            let row = Arc::make_mut(row);
            row.since = since;
            row.is_dated_by_sight = false;
            let start = since.unwrap_or(ages.since);
            if row.history.changes().next().is_none() && start < row.history.start() {
                row.history = CheckHistory::new(start, row.health);
            }
        }
        self.table.invalidate();
    }

    /// Adds an event of a check from before this console connected. Events must be added oldest first.
    pub(crate) fn backdate(&mut self, node: &str, id: &str, at: WallTime, health: Health, is_change: bool) {
        let Some(row) = self.position(node, id) else { return };
        let check = Arc::make_mut(&mut Arc::make_mut(&mut self.rows)[row]);
        if is_change {
            check.history.record(at, health);
        }
        if check.health != health {
            check.since = None;
        } else if is_change || check.since.is_none() {
            check.since = Some(at);
        }
    }

    /// Copies the time of the last change and the status history from a recording, for each check that has the same
    /// health there.
    pub(crate) fn backdate_from(&mut self, recorded: &Self) {
        for check in Arc::make_mut(&mut self.rows) {
            if let Some(past) = recorded.find(&check.node, &check.id).filter(|past| past.health == check.health) {
                let check = Arc::make_mut(check);
                (check.since, check.history) = (past.since.or(Some(past.history.latest().at)), past.history.clone());
            }
        }
    }

    fn find_worst(&mut self) {
        // Passing is the default, so passing checks are skipped.
        let mut worst: HashMap<String, HashMap<String, Health>> = HashMap::new();
        // Rows are sorted, so the first check of a service is the worst.
        for check in self.rows.iter().take_while(|check| check.health != Health::Passing) {
            worst.entry(check.node.clone()).or_default().entry(check.service_id.clone()).or_insert(check.health);
        }
        self.worst = Arc::new(worst);
        let drained = self.failing().filter(|check| check.service_id.is_empty() && is_maintenance(&check.id));
        self.maintenance = Arc::new(drained.map(|check| (check.node.clone(), check.cause().to_owned())).collect());
    }

    pub fn clear(&mut self) {
        *self = Self { table: std::mem::take(&mut self.table), ..Self::default() };
        self.table.invalidate();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shared_api::health::HealthCheck;

    fn check(node: &str, status: &str) -> Arc<Check> {
        of_service(node, "serfHealth", "", status)
    }

    fn of_service(node: &str, id: &str, service_id: &str, status: &str) -> Arc<Check> {
        let [node, check_id, service_id, status] = [node, id, service_id, status].map(str::to_owned);
        Arc::new(HealthCheck { node, check_id, service_id, status, ..HealthCheck::default() }.into())
    }

    #[test]
    fn checks_of_every_status_are_found_and_unchanged_ones_are_shared() {
        let statuses = [("a", "passing"), ("b", "odd"), ("c", "critical"), ("d", "warning"), ("e", "passing")];
        let rows = || statuses.map(|(node, status)| check(node, status)).to_vec();
        let mut checks = Checks::default();
        checks.replace(rows(), WallTime::from_micros(1));
        for (node, status) in statuses {
            assert_eq!(checks.find(node, "serfHealth").map(|it| it.status.as_str()), Some(status));
        }
        assert_eq!(checks.find("a", "other"), None);
        let before = checks.clone();
        let mut next = rows();
        Arc::make_mut(&mut next[4]).output = "slow".into();
        assert_eq!(checks.diff(&next[1..]), (next[4..].to_vec(), vec![("a".into(), "serfHealth".into())]));
        checks.replace(next, WallTime::from_micros(2));
        let shared: Vec<_> = checks.rows().iter().zip(before.rows()).map(|(a, b)| Arc::ptr_eq(a, b)).collect();
        assert_eq!(shared, [true, true, true, true, false]);
    }

    #[test]
    fn status_changes_are_returned_once_and_dated() {
        let t1 = WallTime::from_micros(1);
        let t2 = WallTime::from_micros(2);
        let mut checks = Checks::default();
        assert_eq!(checks.replace(vec![check("a", "passing")], t1).len(), 0);
        assert_eq!(checks.rows()[0].since, None);
        let changed = checks.replace(vec![check("a", "critical"), check("b", "passing")], t2);
        assert_eq!(changed.len(), 1);
        assert_eq!(changed[0].1, "passing");
        assert_eq!(checks.rows()[0].since, Some(t2));
        assert_eq!(Vec::from_iter(checks.rows().iter().map(|it| it.is_dated_by_sight)), [false, true]);
        assert_eq!(checks.replace(vec![check("a", "critical")], t2).len(), 0);
    }

    #[test]
    fn instance_health_is_the_worst_of_its_own_and_its_node_checks() {
        let of = |id, service, status| of_service("a", id, service, status);
        let mut checks = Checks::default();
        let rows = vec![of("serfHealth", "", "warning"), of("1", "web", "passing"), of("2", "web", "critical")];
        checks.replace(rows, WallTime::from_micros(1));
        assert_eq!(checks.of_instance("a", "web"), Health::Critical);
        assert_eq!(checks.of_instance("a", "db"), Health::Warning);
        assert_eq!(checks.of_instance("b", "db"), Health::Passing);
        let rows = vec![of("0", "", "odd"), of("1", "web", "passing"), of("2", "web", "odd"), of("3", "db", "odd")];
        checks.replace(rows, WallTime::from_micros(2));
        assert_eq!(["web", "db"].map(|service| checks.of_instance("a", service)), [Health::Other; 2]);
    }

    #[test]
    fn repeated_status_changes_are_flapping() {
        let mut checks = Checks::default();
        for (at, status) in (1..).zip(["passing", "critical", "passing", "critical"]) {
            checks.replace(vec![check("a", status)], WallTime::from_micros(at * 1_000_000));
        }
        assert_eq!(checks.rows()[0].flaps(WallTime::from_micros(9_000_000)), Some(3));
        assert_eq!(checks.rows()[0].flaps(WallTime::from_micros(700_000_000)), None);
    }
}
