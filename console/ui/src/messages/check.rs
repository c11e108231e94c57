//! A health check as the catalog reports it, with its recent history.

use serde::{Deserialize, Serialize};
use shared_api::health::HealthCheck;
use shared_cluster::flapping::is_flapping;
use shared_lists::check_output;
use shared_lists::health::{Health, is_maintenance};
use shared_time::WallTime;

use super::check_history::{CheckHistory, SPAN_US};

/// Bytes kept of each text of a [`Failure`].
const FAILURE_BYTES_MAX: usize = 1_024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub node: String,
    pub id: String,
    pub name: String,
    /// Service name; empty for a node check.
    pub service: String,
    /// Service ID; empty for a node check.
    pub service_id: String,
    pub health: Health,
    /// The status word as the agent has sent it.
    pub status: String,
    /// The first line of the check's output.
    pub output: String,
    pub failure: Option<Box<Failure>>,
    /// Time of the last status change; `None` if it is older than the start of `history`.
    pub since: Option<WallTime>,
    /// `since` is only the time at which this console has first seen the check.
    #[serde(default)]
    pub is_dated_by_sight: bool,
    /// Whether the catalog has changed the check since its registration.
    #[serde(default)]
    pub has_changed: bool,
    pub history: CheckHistory,
}

/// The texts that are kept only of a check that does not pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The output from its first line break on.
    pub more_output: String,
    pub notes: String,
}

impl Failure {
    fn of(check: &HealthCheck) -> Option<Box<Self>> {
        let more_output = check.output.find('\n').map_or("", |at| &check.output[at..]);
        let has_text = !more_output.is_empty() || !check.notes.is_empty();
        let kept = |text| head(text, FAILURE_BYTES_MAX).to_owned();
        has_text.then(|| Box::new(Self { more_output: kept(more_output), notes: kept(&check.notes) }))
    }
}

/// Returns at most `bytes` of a text, cut at a character boundary.
pub(crate) fn head(text: &str, bytes: usize) -> &str {
    (0..=bytes.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// Node and check ID.
pub type CheckKey = (String, String);

impl From<HealthCheck> for Check {
    /// Converts a check of the catalog. Its times stay unset until `Checks::replace` fills them in.
    fn from(check: HealthCheck) -> Self {
        let health = Health::parse(&check.status);
        Self {
            failure: if health == Health::Passing { None } else { Failure::of(&check) },
            node: check.node,
            id: check.check_id,
            name: check.name,
            service: if check.service_name.is_empty() { check.service_id.clone() } else { check.service_name },
            service_id: check.service_id,
            health,
            status: check.status,
            output: check_output::masked(check.output.lines().next().unwrap_or("")),
            since: None,
            is_dated_by_sight: false,
            has_changed: check.modify_index > check.create_index,
            history: CheckHistory::new(WallTime::default(), health),
        }
    }
}

impl Check {
    /// Whether two checks agree in all fields that come from the catalog. The times and the history are not compared.
    pub(crate) fn has_same_report(&self, other: &Self) -> bool {
        let Self { node, id, name, service, service_id, status, output, failure, .. } = other;
        [&self.node, &self.id, &self.name, &self.service, &self.service_id, &self.status, &self.output]
            == [node, id, name, service, service_id, status, output]
            && self.failure == *failure
            && self.has_changed == other.has_changed
    }

    pub(crate) fn sort_key(&self) -> (Health, &str, &str) {
        (self.health, &self.node, &self.id)
    }

    /// Node and service ID.
    pub fn instance(&self) -> (&str, &str) {
        (&self.node, &self.service_id)
    }

    /// Service name, or the check ID of a node check.
    pub fn subject(&self) -> &str {
        if self.service.is_empty() { &self.id } else { &self.service }
    }

    /// The first line of the output, or the reason of a maintenance.
    pub fn cause(&self) -> &str {
        match &self.failure {
            Some(failure) if is_maintenance(&self.id) => &failure.notes,
            _ => &self.output,
        }
    }

    /// The cause as a suffix: `: connection refused`, or nothing.
    pub fn words(&self) -> String {
        if self.cause().is_empty() { String::new() } else { format!(": {}", check_output::reason(self.cause())) }
    }

    /// Number of recent status changes, if there are enough to report flapping.
    pub fn flaps(&self, now: WallTime) -> Option<usize> {
        let since = now.micros() - i64::try_from(SPAN_US).unwrap_or(i64::MAX);
        Some(self.history.count(WallTime::from_micros(since))).filter(|count| is_flapping(*count))
    }
}

/// Check definition, as far as it is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckDefinition {
    /// URL, address or command
    pub target: String,
    pub interval_ms: Option<u64>,
    pub timeout_ms: Option<u64>,
    pub ttl_ms: Option<u64>,
    /// Time in critical state after which the service is deregistered.
    pub deregister_ms: Option<u64>,
}

impl CheckDefinition {
    /// Fills missing fields from another definition.
    #[must_use]
    pub fn or(self, other: &Self) -> Self {
        Self {
            target: if self.target.is_empty() { other.target.clone() } else { self.target },
            interval_ms: self.interval_ms.or(other.interval_ms),
            timeout_ms: self.timeout_ms.or(other.timeout_ms),
            ttl_ms: self.ttl_ms.or(other.ttl_ms),
            deregister_ms: self.deregister_ms.or(other.deregister_ms),
        }
    }
}
