//! Instances of the selected service with their checks, and the state of the instance table.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_cluster::health::{Health, is_maintenance};
use shared_go::addr::host_optional_port;
use shared_i18n::t;
use shared_time::WallTime;

use crate::model::filter::Filter;
use crate::model::search_texts::SearchTexts;
use crate::model::table_state::{TableSettings, TableState};
use crate::subjects::checks::state::{Check, CheckDefinition, Checks, head};
use crate::subjects::services::state::{InstanceKey, ListedInstance, Service};

/// Maximum length of a check's output in bytes: Consul's own limit, and less for services with many instances.
pub const OUTPUT_MAX: usize = 4_096;
const OUTPUT_OF_MANY_MAX: usize = 256;
const MANY: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceCheck {
    pub id: String,
    pub name: String,
    /// Whether this is a check of the node, not of this service.
    pub is_node_check: bool,
    /// Check type such as `http` or `ttl`; empty if unknown.
    pub kind: String,
    pub health: Health,
    /// The status word as the agent has sent it.
    pub status: String,
    pub output: String,
    pub notes: String,
    pub definition: CheckDefinition,
}

impl InstanceCheck {
    /// Converts a check from the list of all checks. That list lacks type and definition, so they are taken from
    /// `earlier`, the same check in a previous response about its instance.
    pub(crate) fn of(check: &Check, earlier: Option<&Self>) -> Self {
        let failure = check.failure.as_deref();
        let output = format!("{}{}", check.output, failure.map_or("", |it| &it.more_output));
        let whole =
            earlier.filter(|it| it.status == check.status && !output.is_empty() && it.output.starts_with(&output));
        Self {
            id: check.id.clone(),
            name: check.name.clone(),
            is_node_check: check.service_id.is_empty(),
            kind: earlier.map(|it| it.kind.clone()).unwrap_or_default(),
            health: check.health,
            status: check.status.clone(),
            output: whole.map_or(output, |it| it.output.clone()),
            notes: failure.map(|it| &it.notes).or(earlier.map(|it| &it.notes)).cloned().unwrap_or_default(),
            definition: earlier.map(|it| it.definition.clone()).unwrap_or_default(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub node: String,
    pub node_address: String,
    pub id: String,
    /// Address of the instance, or of its node if it has none.
    pub address: String,
    pub port: u64,
    pub tags: Vec<String>,
    pub meta: BTreeMap<String, String>,
    /// DNS weights while passing and while warning.
    pub weights: (u64, u64),
    pub tag_override: bool,
    /// The checks of the instance and of its node, worst first.
    pub checks: Vec<InstanceCheck>,
}

impl Instance {
    pub fn key(&self) -> InstanceKey {
        (self.node.clone(), self.id.clone())
    }

    pub fn listed(&self) -> ListedInstance {
        let own = self.checks.iter().filter(|check| !check.is_node_check);
        ListedInstance::new(self.key(), own.map(|check| check.id.as_str()))
    }

    /// Whether address, tags and weights are known. A past moment may have only the checks of an instance.
    pub fn has_registration(&self) -> bool {
        !self.address.is_empty()
    }

    pub fn health(&self) -> Health {
        self.checks.first().map_or(Health::Passing, |check| check.health)
    }

    /// Whether the instance or its node is in maintenance mode.
    pub fn is_in_maintenance(&self) -> bool {
        self.checks.iter().any(|check| is_maintenance(&check.id))
    }

    pub fn status(&self) -> &str {
        match self.checks.first() {
            _ if self.is_in_maintenance() => "maint",
            Some(check) => &check.status,
            None => "passing",
        }
    }

    /// The worst check, which determines the health. Service checks take precedence over node checks.
    pub fn deciding_check(&self) -> Option<&InstanceCheck> {
        self.checks.first()
    }

    /// A sentence that says whether DNS returns this instance of the service, and if not, why.
    pub fn in_dns(&self, service: &str) -> String {
        let check = self.checks.iter().find(|check| is_maintenance(&check.id)).or(self.deciding_check());
        let Some(check) = check.filter(|check| check.health != Health::Passing) else {
            return match service.chars().find(|c| !c.is_ascii_alphanumeric() && !"-_".contains(*c)) {
                Some(bad) => t!("not returned: '{bad}' in the name of the service is invalid in DNS", bad),
                None => {
                    t!("returned for {service}.service.consul; with ACLs, if the default token may read it", service)
                }
            };
        };
        let name = &check.name;
        match check.health {
            _ if is_maintenance(&check.id) => t!("not returned: in maintenance, which M ends").to_owned(),
            Health::Critical if check.is_node_check => {
                t!("not returned: the check {name} of its node is critical", name)
            }
            Health::Critical => t!("not returned: its check {name} is critical", name),
            _ => t!("returned unless dns_config.only_passing is set: its check {name} does not pass", name),
        }
    }

    pub fn host_port(&self) -> String {
        host_optional_port(&self.address, self.port)
    }

    /// Time of the last status change, if observed.
    pub fn since(&self, checks: &Checks) -> Option<WallTime> {
        self.dated_check(checks)?.since
    }

    /// If [`Self::since`] is unknown, the earliest time at which the instance is known to have had its present status.
    pub fn known_since(&self, checks: &Checks) -> Option<WallTime> {
        Some(self.dated_check(checks)?.history.start())
    }

    fn dated_check<'a>(&self, checks: &'a Checks) -> Option<&'a Check> {
        let deciding = self.deciding_check()?;
        checks.find(&self.node, &deciding.id).filter(|check| check.status == deciding.status)
    }
}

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

#[cfg(test)]
mod tests {
    use crate::subjects::checks::check_history::CheckHistory;

    use super::*;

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
