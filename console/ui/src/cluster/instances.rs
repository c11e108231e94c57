//! Instances of the selected service with their checks, and the state of the instance table.

use std::collections::HashSet;
use std::sync::Arc;

use shared_lists::health::{Health, is_maintenance};
use shared_time::WallTime;

use super::checks::Checks;
use super::services::Service;
use crate::messages::check::{Check, head};
use crate::messages::check_history::{CELLS, cells};
use crate::messages::instance::{Instance, InstanceCheck, InstanceKey};
use crate::table::filter::Filter;
use crate::table::search_texts::SearchTexts;
use crate::table::table_state::{TableSettings, TableState};

/// Maximum length of a check's output in bytes: Consul's own limit, and less for services with many instances.
pub const OUTPUT_MAX: usize = 4_096;
const OUTPUT_OF_MANY_MAX: usize = 256;
const MANY: usize = 500;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Instances {
    /// Name of the selected service.
    pub service: String,
    /// The instances. They are behind an `Arc`, so that the copies of the model in the history share them.
    rows: Arc<Vec<Instance>>,
    /// Whether some node has several of the instances. Derived from the rows.
    pub shares_nodes: bool,
    /// Whether the ID of some instance differs from the name of the service. Derived from the rows.
    pub has_ids: bool,
    /// Whether the instances were received since the service was selected.
    pub known: bool,
    /// The [`Service::revision`] that the rows of a past moment were rebuilt from.
    rebuilt_from: Option<u64>,
    /// Texts that filters search, derived from the rows before they are filtered.
    pub texts: Arc<SearchTexts>,
    pub table: TableState<InstanceKey>,
}

impl Instances {
    pub fn count(&self) -> usize {
        self.rows.len()
    }

    pub fn rows(&self) -> &[Instance] {
        &self.rows
    }

    pub fn shown(&self) -> usize {
        self.table.len()
    }

    pub fn shown_at(&self, at: usize) -> Option<&Instance> {
        self.rows.get(self.table.row(at)?)
    }

    pub fn selected(&self) -> Option<&Instance> {
        self.rows.get(self.table.selected()?)
    }

    pub fn shared_rows(&self) -> Arc<Vec<Instance>> {
        Arc::clone(&self.rows)
    }

    /// Selects another service, or none.
    pub fn select_service(&mut self, name: &str) {
        if self.service != name {
            let mut next = Self { service: name.to_owned(), ..Self::default() };
            next.table.settings = TableSettings { filter: Filter::default(), ..self.table.settings.clone() };
            *self = next;
        }
    }

    /// Rebuilds the rows for a past moment, of which nothing can be requested. The checks are always watched, so they
    /// decide status and output; the last response about the service adds the registrations.
    pub fn rebuild(&mut self, service: &Service, checks: &Checks) {
        if self.rebuilt_from == Some(service.revision) || service.counts.is_none() {
            return;
        }
        let earlier = service.registrations.as_ref().unwrap_or(&self.rows);
        let row = |(key, own): ((&str, &str), &[Arc<Check>])| {
            let (node, id) = key;
            let mut row = match earlier.binary_search_by(|it| (it.node.as_str(), it.id.as_str()).cmp(&key)) {
                Ok(at) => earlier[at].clone(),
                Err(_) => Instance { node: node.to_owned(), id: id.to_owned(), ..Instance::default() },
            };
            let all = own.iter().chain(checks.of_node(node));
            row.checks =
                all.map(|check| InstanceCheck::of(check, row.checks.iter().find(|it| it.id == check.id))).collect();
            row
        };
        self.replace(arrange(service.instances().map(row).collect()));
        self.rebuilt_from = Some(service.revision);
    }

    /// Replaces all instances with those that [`arrange`] returned.
    pub fn replace(&mut self, rows: Arc<Vec<Instance>>) {
        let mut nodes = HashSet::new();
        self.shares_nodes = !rows.iter().all(|row| nodes.insert(row.node.as_str()));
        self.has_ids = rows.iter().any(|row| row.id != self.service);
        (self.rows, self.known, self.texts) = (rows, true, Arc::default());
        self.table.invalidate();
    }
}

/// Sorts the instances of a service and their checks, and shortens outputs.
pub fn arrange(mut rows: Vec<Instance>) -> Arc<Vec<Instance>> {
    let most = if rows.len() > MANY { OUTPUT_OF_MANY_MAX } else { OUTPUT_MAX };
    for row in &mut rows {
        for check in &mut row.checks {
            check.output.truncate(head(&check.output, most).len());
        }
        row.checks.sort_by(|a, b| {
            let key = |check: &InstanceCheck| (check.health, !is_maintenance(&check.id), check.is_node_check);
            key(a).cmp(&key(b)).then_with(|| a.id.cmp(&b.id))
        });
    }
    // Presort by node and ID, which lets the table sort the rows faster.
    rows.sort_by(|a, b| (&a.node, &a.id).cmp(&(&b.node, &b.id)));
    Arc::new(rows)
}

impl Instance {
    /// Time of the last status change, if observed.
    pub fn since(&self, checks: &Checks) -> Option<WallTime> {
        self.dated_check(checks)?.since
    }

    /// If [`Self::since`] is unknown, the earliest time at which the instance is known to have had its present status.
    pub fn known_since(&self, checks: &Checks) -> Option<WallTime> {
        Some(self.dated_check(checks)?.history.latest().at)
    }

    /// The recent health of the instance. The checks of its node count only from the time at which one of its own is
    /// known, because it may not have existed before.
    pub fn history(&self, checks: &Checks, now: WallTime) -> [Option<Health>; CELLS] {
        let known = self.checks.iter().filter_map(|check| checks.find(&self.node, &check.id));
        // The check of a maintenance exists only while that lasts, so its short history leaves nothing unknown.
        let (maintenance, lasting): (Vec<&Check>, Vec<&Check>) = known.partition(|check| is_maintenance(&check.id));
        let own = lasting.iter().filter(|check| !check.service_id.is_empty());
        let from = own.map(|check| check.history.start()).min().unwrap_or_default();
        let [maintenance, lasting] = [maintenance, lasting].map(|of| {
            let histories: Vec<_> = of.iter().map(|check| &check.history).collect();
            cells(&histories, from, &checks.gaps, now)
        });
        std::array::from_fn(|cell| maintenance[cell].or(lasting[cell]))
    }

    fn dated_check<'a>(&self, checks: &'a Checks) -> Option<&'a Check> {
        let deciding = self.deciding_check()?;
        checks.find(&self.node, &deciding.id).filter(|check| check.status == deciding.status)
    }
}

#[cfg(test)]
mod tests {
    use crate::messages::check_history::CheckHistory;

    use super::*;
    use crate::messages::check::CheckDefinition;
    use shared_lists::health::Health;
    use std::collections::BTreeMap;

    #[test]
    fn the_time_of_another_status_is_not_shown() {
        let at = WallTime::from_micros;
        let known = |status: &str| Check {
            node: "n1".into(),
            id: "c1".into(),
            name: String::new(),
            service: "web".into(),
            service_id: "web".into(),
            health: Health::parse(status),
            status: status.into(),
            output: String::new(),
            failure: None,
            since: None,
            is_dated_by_sight: false,
            has_changed: false,
            history: CheckHistory::new(at(0), Health::parse(status)),
        };
        let mut checks = Checks::default();
        checks.replace(vec![known("passing").into()], at(1));
        checks.replace(vec![known("critical").into()], at(2));
        let instance = |status: &str| Instance {
            node: "n1".into(),
            node_address: String::new(),
            id: "web".into(),
            address: String::new(),
            port: 0,
            tags: Vec::new(),
            meta: BTreeMap::new(),
            node_meta: BTreeMap::new(),
            locality: None,
            weights: (1, 1),
            tag_override: false,
            checks: vec![InstanceCheck {
                id: "c1".into(),
                name: String::new(),
                is_node_check: false,
                kind: String::new(),
                health: Health::parse(status),
                status: status.into(),
                output: String::new(),
                notes: String::new(),
                definition: CheckDefinition::default(),
            }],
        };
        assert_eq!(instance("critical").since(&checks), Some(at(2)));
        assert_eq!(instance("passing").since(&checks), None);
    }
}
