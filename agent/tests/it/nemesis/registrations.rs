//! Clients that each register an instance with a check again and again, and a watcher of their health at the client
//! agent. The version of a registration is the time at which it was sent, and decides the status of its check.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use super::client::Workload;
use super::progress::Request;

pub(super) const HEALTH: &str = "/v1/health/service/web";
const WATCH_PAUSE: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct Tally {
    pub(super) count: usize,
    /// The first anomaly that was found.
    pub(super) anomaly: Option<String>,
}

/// Registers at this agent, and reads each acknowledged registration back. Counts the acknowledged ones.
pub(super) fn run(workload: &Workload, agent: SocketAddr) -> Tally {
    let node = format!("web-{}", agent.ip()).replace('.', "-");
    let mut tally = Tally::default();
    // Registrations without a response, which may take effect at any later time.
    let mut unanswered = BTreeSet::new();
    for _ in workload.turns() {
        let sent = workload.micros();
        if workload.succeed(agent, "PUT /v1/catalog/register", &registration(&node, sent).to_string()).is_none() {
            unanswered.insert(sent);
            continue;
        }
        tally.count += 1;
        workload.progress.record(Request::Registration, sent);
        let Some(answer) = workload.succeed(agent, &format!("GET {HEALTH}?consistent"), "") else { continue };
        let found = instances(&answer.json()).find(|it| it["Node"]["Node"] == node).and_then(version);
        if !found.is_some_and(|found| found == sent || unanswered.contains(&found)) {
            tally.anomaly.get_or_insert_with(|| format!("registration {sent} of {node} is lost: {}", answer.body));
        }
    }
    tally
}

/// Follows the health with blocking queries at the client agent. Counts the responses that came from a stream.
pub(super) fn watch(workload: &Workload, client: SocketAddr) -> Tally {
    let mut tally = Tally::default();
    let mut states = States::default();
    let mut index = 1;
    while workload.goes_on() {
        std::thread::sleep(WATCH_PAUSE);
        let Some(answer) = workload.succeed(client, &format!("GET {HEALTH}?index={index}&wait=500ms"), "") else {
            continue;
        };
        let health = answer.json();
        index = answer.index().unwrap_or(1);
        tally.count += usize::from(answer.header("x-consul-query-backend") == Some("streaming"));
        if let Some(flaw) = states.see(index, &health) {
            tally.anomaly.get_or_insert_with(|| format!("the health stream has {flaw} at index {index}: {health}"));
        }
        workload.progress.record(Request::HealthStream, newest(&health));
    }
    if tally.count == 0 {
        tally.anomaly.get_or_insert_with(|| "the client never answered from a stream".to_owned());
    }
    tally
}

/// Returns the highest version in a response, or 0.
pub(super) fn newest(health: &Value) -> u64 {
    instances(health).filter_map(version).max().unwrap_or(0)
}

/// The `ModifyIndex` of each node's instance, by the index of the response. That index may fall at a change of server.
#[derive(Default)]
struct States(BTreeMap<u64, BTreeMap<String, Option<u64>>>);

impl States {
    /// Records a response, and returns what is wrong with it, if anything.
    fn see(&mut self, index: u64, health: &Value) -> Option<&'static str> {
        if instances(health).any(|instance| version(instance).is_none()) {
            return Some("an instance without the check of its registration");
        }
        let entry = |it: &Value| (it["Node"]["Node"].to_string(), it["Service"]["ModifyIndex"].as_u64());
        let state: BTreeMap<_, _> = instances(health).map(entry).collect();
        let mut before = self.0.range(..=index).next_back().into_iter().flat_map(|(_, state)| state);
        if before.any(|(node, modified)| state.get(node) < Some(modified)) {
            return Some("lost a registration");
        }
        (*self.0.entry(index).or_insert_with(|| state.clone()) != state).then_some("two states")
    }
}

fn registration(node: &str, version: u64) -> Value {
    json!({
        "Node": node,
        "Address": "192.0.2.1",
        "Service": { "ID": "web", "Service": "web", "Meta": { "version": version.to_string() } },
        "Checks": [{ "Name": "web", "ServiceID": "web", "Status": status(version), "Output": version.to_string() }],
    })
}

fn status(version: u64) -> &'static str {
    if version.is_multiple_of(2) { "passing" } else { "critical" }
}

fn instances(health: &Value) -> impl Iterator<Item = &Value> {
    health.as_array().into_iter().flatten()
}

/// Returns the version of an instance's registration, or `None` unless its service and check are from the same one.
fn version(instance: &Value) -> Option<u64> {
    let text = instance["Service"]["Meta"]["version"].as_str()?;
    let version = text.parse().ok()?;
    let check = &instance["Checks"][0];
    (check["Output"] == text && check["Status"] == status(version)).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(version: u64) -> Value {
        let mut instance = registration("a", version);
        instance["Node"] = json!({ "Node": "a" });
        instance["Service"]["ModifyIndex"] = json!(version);
        json!([instance])
    }

    #[track_caller]
    fn check(index: u64, response: &Value, expected: Option<&str>) {
        let mut states = States::default();
        assert_eq!(states.see(10, &health(8)), None);
        assert_eq!(states.see(index, response), expected);
    }

    #[test]
    fn a_stream_goes_back_only_with_its_index() {
        check(11, &health(11), None);
        check(7, &health(7), None);
        check(11, &health(7), Some("lost a registration"));
        check(11, &json!([]), Some("lost a registration"));
        check(10, &health(9), Some("two states"));
        let mut torn = health(11);
        torn[0]["Checks"][0]["Status"] = json!("passing");
        check(11, &torn, Some("an instance without the check of its registration"));
    }
}
