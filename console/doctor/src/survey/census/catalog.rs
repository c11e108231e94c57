//! The nodes of the catalog with their instances and checks, from one request.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::IpAddr;

use serde::Deserialize;
use shared_diagnosis::{DoubtfulCheck, Instances, Peculiarity, Record, tells_of_failure};
use shared_lists::check_output::masked;
use shared_lists::health::{Health, SERF_HEALTH, is_maintenance};

use super::tally::Tally;
use crate::survey::AgentApi;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Node {
    #[serde(rename = "Node")]
    pub(crate) name: String,
    pub(crate) address: String,
    services: Option<Vec<Instance>>,
    checks: Option<Vec<Check>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Instance {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) service: String,
    address: String,
    pub(crate) port: i64,
    tags: Option<Vec<String>>,
    pub(crate) modify_index: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Check {
    #[serde(rename = "CheckID")]
    pub(crate) id: String,
    #[serde(rename = "ServiceID")]
    pub(crate) service_id: String,
    pub(crate) service_name: String,
    pub(crate) status: String,
    output: String,
    pub(crate) modify_index: u64,
}

/// A row of `/v1/health/service`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ServiceEntry {
    node: Node,
    service: Instance,
    checks: Option<Vec<Check>>,
}

impl From<ServiceEntry> for Node {
    fn from(entry: ServiceEntry) -> Self {
        Self { services: Some(vec![entry.service]), checks: entry.checks, ..entry.node }
    }
}

impl Node {
    pub(crate) fn instances(&self) -> impl Iterator<Item = &Instance> {
        self.services.iter().flatten()
    }

    pub(crate) fn checks(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().flatten()
    }

    /// Each instance with the worst status of its own checks and of the node's.
    pub(crate) fn health(&self) -> impl Iterator<Item = (&Instance, Health)> {
        let mut worst: BTreeMap<&str, Health> = BTreeMap::new();
        for check in self.checks() {
            let known = worst.entry(&check.service_id).or_insert(Health::Passing);
            *known = Health::parse(&check.status).min(*known);
        }
        let of = move |id: &str| worst.get(id).copied().unwrap_or(Health::Passing);
        self.instances().map(move |instance| (instance, of(&instance.id).min(of(""))))
    }

    pub(crate) fn address_of<'a>(&'a self, instance: &'a Instance) -> &'a str {
        if instance.address.is_empty() { &self.address } else { &instance.address }
    }
}

/// The nodes of the catalog, which are read once and then shared by all parts of a survey.
pub(crate) async fn shared<'a>(api: &AgentApi<'a>) -> Option<&'a [Node]> {
    api.run.catalog.get_or_init(|| read(api)).await.as_deref()
}

pub(super) async fn read(api: &AgentApi<'_>) -> Option<Vec<Node>> {
    let nodes = async { api.read("/v1/internal/ui/nodes").send().await?.large_json().await };
    api.or_omit("numbers, addresses and DNS answers of instances", "node:read", nodes.await)
}

pub(crate) fn services(nodes: &[Node]) -> BTreeMap<String, Instances> {
    let mut services: BTreeMap<String, Instances> = BTreeMap::new();
    for node in nodes {
        let checks = node.checks().filter(|check| !is_maintenance(&check.id));
        let checked: HashSet<&String> = checks.map(|check| &check.service_id).collect();
        for (instance, health) in node.health() {
            let ip = node.address_of(instance).parse::<IpAddr>();
            let peculiarities = [
                (Peculiarity::Unchecked, !checked.contains(&instance.id)),
                (Peculiarity::NoPort, instance.port == 0),
                (Peculiarity::HostName, ip.is_err()),
                (Peculiarity::Ipv6, ip.is_ok_and(|ip| ip.is_ipv6())),
            ];
            let service = services.entry(instance.service.clone()).or_default();
            service.is_down = health == Health::Critical && (service.is_down || service.nodes.is_empty());
            service.nodes.push(node.name.clone());
            if health != Health::Critical {
                service.healthy_nodes.push(node.name.clone());
            }
            for (peculiarity, _) in peculiarities.into_iter().filter(|(_, applies)| *applies) {
                service.peculiar.entry(peculiarity).or_default().push(node.name.clone());
            }
        }
        for check in
            node.checks().filter(|it| Health::parse(&it.status) == Health::Passing && tells_of_failure(&it.output))
        {
            let doubtful =
                || DoubtfulCheck { node: node.name.clone(), id: check.id.clone(), output: masked(&check.output) };
            if let Some(service) = services.get_mut(&check.service_name) {
                service.doubtful.get_or_insert_with(doubtful);
            }
        }
    }
    services
}

/// The nodes that have an instance or a check with each ID.
pub(crate) fn nodes_by_id(nodes: &[Node]) -> BTreeMap<String, BTreeSet<String>> {
    let mut by_id: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for node in nodes {
        let ids = node.instances().map(|instance| &instance.id).chain(node.checks().map(|check| &check.id));
        for id in ids {
            by_id.entry(id.clone()).or_default().insert(node.name.clone());
        }
    }
    by_id
}

pub(super) fn tally(nodes: &[Node]) -> Tally {
    let mut tally = Tally::default();
    let mut services = HashSet::new();
    let mut tags = HashSet::new();
    for node in nodes {
        tally.add_shaped(Record::Node, &node.name, "");
        let mut critical = HashSet::new();
        for check in node.checks() {
            let owner = if check.service_name.is_empty() { &check.id } else { &check.service_name };
            tally.add_shaped(Record::Check, owner, &node.name);
            let is_failing = Health::parse(&check.status) == Health::Critical && !is_maintenance(&check.id);
            if is_failing && check.id == SERF_HEALTH {
                tally.add_shaped(Record::FailedNode, &node.name, "");
            } else if is_failing && !check.service_id.is_empty() && critical.insert(&check.service_id) {
                tally.add(Record::CriticalInstance, &check.service_name, &node.name);
            }
        }
        for instance in node.instances() {
            tally.add(Record::Instance, &instance.service, &node.name);
            if services.insert(&instance.service) {
                tally.add_shaped(Record::Service, &instance.service, "");
            }
            for _ in instance.tags.iter().flatten().filter(|tag| tags.insert((&instance.service, *tag))) {
                tally.add(Record::Tag, &instance.service, &node.name);
            }
        }
    }
    tally
}
