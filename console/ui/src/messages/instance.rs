//! An instance of a service, with its checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use shared_api::health::HealthCheck;
use shared_api::service_options::Locality;
use shared_go::addr::host_optional_port;
use shared_i18n::t;
use shared_lists::check_output;
use shared_lists::health::{Health, is_maintenance};

use super::check::{Check, CheckDefinition};
use super::polled::InstanceEntry;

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
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_meta: BTreeMap<String, String>,
    /// The locality of the instance, or else that of its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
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

    /// The [`Self::key`] without a copy.
    pub(crate) fn id_on_node(&self) -> (&str, &str) {
        (&self.node, &self.id)
    }

    /// Whether the instance has a check of its own, other than that of a maintenance.
    pub(crate) fn has_checks(&self) -> bool {
        self.checks.iter().any(|check| !check.is_node_check && !is_maintenance(&check.id))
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
}

/// Node name and service ID.
pub type InstanceKey = (String, String);

/// The instances of one service, sorted by node and ID. Copies of the model share them.
pub type Registrations = Arc<Vec<Instance>>;

impl From<InstanceEntry> for Instance {
    fn from(entry: InstanceEntry) -> Self {
        let InstanceEntry { node, service, checks } = entry;
        let address = if service.address.is_empty() { node.address.clone() } else { service.address };
        Self {
            node: node.node,
            node_address: node.address,
            id: service.id,
            address,
            port: service.port,
            tags: service.tags.unwrap_or_default(),
            meta: service.meta.unwrap_or_default(),
            node_meta: node.meta.unwrap_or_default(),
            locality: service.locality.or(node.locality),
            weights: (service.weights.passing, service.weights.warning),
            tag_override: service.enable_tag_override,
            checks: checks.unwrap_or_default().into_iter().map(InstanceCheck::from).collect(),
        }
    }
}

impl From<HealthCheck> for InstanceCheck {
    fn from(check: HealthCheck) -> Self {
        Self {
            definition: definition(&serde_json::from_str(&check.definition.0).unwrap_or_default()),
            id: check.check_id,
            name: check.name,
            is_node_check: check.service_id.is_empty(),
            kind: check.kind,
            health: Health::parse(&check.status),
            status: check.status,
            output: check_output::masked(&check.output),
            notes: check.notes,
        }
    }
}

/// Check definition from the catalog. Consul 1.8 stores none there.
fn definition(definition: &Value) -> CheckDefinition {
    let text = |name: &str| definition.get(name).and_then(Value::as_str).unwrap_or_default();
    let ms = |name: &str| {
        let span = shared_go::duration::parse(text(name)).ok().filter(|span| *span > Duration::ZERO)?;
        u64::try_from(span.as_millis()).ok()
    };
    let target = ["HTTP", "TCP", "GRPC", "AliasService", "AliasNode"].into_iter().map(text).find(|it| !it.is_empty());
    let script = || {
        let words = definition.get("ScriptArgs").and_then(Value::as_array)?;
        Some(words.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "))
    };
    CheckDefinition {
        target: target.map(shared_go::url::masked).or_else(script).unwrap_or_default(),
        interval_ms: ms("Interval"),
        timeout_ms: ms("Timeout"),
        ttl_ms: ms("TTL"),
        deregister_ms: ms("DeregisterCriticalServiceAfter"),
    }
}
