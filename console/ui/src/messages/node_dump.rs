//! The response of `/v1/internal/ui/nodes`, which has all instances and checks of the catalog at one index.
//!
//! Consul's summary of services is smaller, but it counts checks, from which the health of instances does not follow.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use shared_api::health::HealthCheck;

use super::instance::{Instance, InstanceCheck, Registrations};
use super::polled::{EntryNode, EntryService, InstanceEntry};

#[derive(Debug, Default, Deserialize)]
pub struct NodeDump(Option<Vec<DumpedNode>>);

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DumpedNode {
    node: String,
    address: String,
    services: Option<Vec<DumpedService>>,
    checks: Option<Vec<HealthCheck>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DumpedService {
    service: String,
    #[serde(flatten)]
    registration: EntryService,
}

impl NodeDump {
    pub fn checks(&self) -> impl Iterator<Item = &HealthCheck> {
        self.0.iter().flatten().flat_map(|node| node.checks.iter().flatten())
    }

    /// The instances by service. Their checks have no results, so that a change of health changes no registration.
    pub fn into_registrations(self) -> BTreeMap<String, Registrations> {
        let mut by_service: BTreeMap<String, Vec<Instance>> = BTreeMap::new();
        for DumpedNode { node, address, services, checks } in self.0.into_iter().flatten() {
            let node = EntryNode { node, address, ..EntryNode::default() };
            let mut checks = by_instance(checks.unwrap_or_default());
            for DumpedService { service, registration } in services.into_iter().flatten() {
                let checks = checks.remove(&registration.id).unwrap_or_default();
                let entry = InstanceEntry { node: node.clone(), service: registration, checks: None };
                by_service.entry(service).or_default().push(Instance { checks, ..entry.into() });
            }
        }
        let sorted = |(service, mut instances): (String, Vec<Instance>)| {
            instances.sort_by(|a, b| a.id_on_node().cmp(&b.id_on_node()));
            (service, Arc::new(instances))
        };
        by_service.into_iter().map(sorted).collect()
    }
}

/// Groups the checks of one node by the ID of their instance, and drops their results.
fn by_instance(checks: Vec<HealthCheck>) -> BTreeMap<String, Vec<InstanceCheck>> {
    let mut by_instance: BTreeMap<String, Vec<InstanceCheck>> = BTreeMap::new();
    for check in checks {
        let own = by_instance.entry(check.service_id.clone()).or_default();
        let check = HealthCheck { status: String::new(), output: String::new(), ..check };
        own.push(check.into());
    }
    by_instance
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn registrations(status: &str) -> BTreeMap<String, Registrations> {
        let check = |id: &str, of: &str| json!({"CheckID": id, "ServiceID": of, "Status": status, "Output": status});
        let dump = json!([
            {"Node": "n2", "Address": "fd00::2", "Checks": [check("serfHealth", ""), check("up", "web-b")],
                "Services": [{"ID": "web-b", "Service": "web", "Port": 80}, {"ID": "web-a", "Service": "web"}]},
            {"Node": "n1", "Address": "fd00::1", "Services": [{"ID": "db", "Service": "db", "Address": "db.example"}]},
            {"Node": "n0", "Services": null, "Checks": null},
        ]);
        serde_json::from_value::<NodeDump>(dump).expect("a dump").into_registrations()
    }

    #[test]
    fn instances_are_sorted_by_service_with_their_own_checks() {
        let all = registrations("passing");
        let rows = all.values().flat_map(|rows| rows.iter());
        let rows: Vec<_> = rows.map(|it| format!("{} {} {}", it.id, it.host_port(), it.checks.len())).collect();
        assert_eq!(rows, ["db db.example 0", "web-a fd00::2 0", "web-b [fd00::2]:80 1"]);
    }

    #[test]
    fn a_change_of_health_changes_no_registration() {
        assert_eq!(registrations("passing"), registrations("critical"));
    }
}
