//! Reads an agent's metrics and its disk.

use console_client::follow::metrics;
use serde_json::Value;
use shared_diagnosis::{AgentFacts, Audit, Backups, Disk};
use shared_i18n::t;
use shared_time::WallTime;

use super::agent::Contact;
use super::{certificates, dns_token};

/// Fills `facts` from the agent's metrics and, on a server that keeps no conditions, from its disk. At the agent in use
/// it also examines the DNS token and the CA root. Returns the metrics as JSON.
pub(super) async fn read(contact: &Contact<'_>, is_here: bool, facts: &mut AgentFacts) -> Value {
    let api = &contact.api;
    let is_server = facts.is_server == Some(true);
    let prometheus = async { api.get("/v1/agent/metrics").query("format", "prometheus").send().await?.text().await };
    let (prometheus, metrics) = tokio::join!(prometheus, api.get("/v1/agent/metrics").json::<Value>());
    let metrics = api.or_omit("counters and syncs of the Raft log", "agent:read", metrics).unwrap_or_default();
    let prometheus = match prometheus {
        Err(error) if error.status() == Some(415) => {
            let why = t!("Prometheus metrics are off at");
            let fix = t!("set `telemetry.prometheus_retention_time`");
            api.run.omit("file descriptors", why, &api.node, fix);
            None
        }
        text => api.or_omit("file descriptors, backups and the audit log", "agent:read", text),
    };
    let gauge = |name| gauge(prometheus.as_deref()?, name);
    facts.process.descriptors =
        gauge("process_open_fds").zip(gauge("process_max_fds")).map(|(open, limit)| (open as u64, limit as u64));
    let started_us = gauge("process_start_time_seconds").map(|seconds| (seconds * 1e6) as i64);
    facts.process.started = started_us.map(|micros| contact.by_own_clock(WallTime::from_micros(micros)));
    facts.process.goroutines = goroutines(&metrics);
    let is_set = |name| gauge(name).is_some_and(|value| value > 0.0);
    let micros = |name| gauge(name).map(|seconds| (seconds * 1e6) as u64);
    facts.process.has_mesh_settings = is_set("_mesh_ignored_settings");
    facts.process.audit =
        Audit { dropped: gauge("_audit_dropped").unwrap_or(0.0) as u64, is_failing: is_set("_audit_failing") };
    facts.process.backups = (is_server && prometheus.is_some()).then(|| Backups {
        interval_us: micros("_backup_interval"),
        age_us: micros("_backup_age"),
        is_failing: is_set("_backup_failing"),
    });
    let prometheus = prometheus.unwrap_or_default();
    certificates::read(contact, &prometheus, facts);
    facts.dns.has_queries = dns_token::has_queries(&metrics, &prometheus);
    if is_here {
        let (dns, root) = tokio::join!(dns_token::examine(contact, &prometheus), certificates::ca_root(contact));
        facts.dns.token = dns;
        facts.certificates.extend(root);
    }
    if is_server {
        facts.process.sync_ms = metrics::sample(&metrics).sync_ms;
    }
    if is_server && !contact.keeps_conditions().await {
        let host = api.get("/v1/agent/host").json::<Value>().await;
        facts.process.disk = api.or_omit("disks", "operator:read", host).and_then(|host| {
            let disk = &host["Disk"];
            let path = disk["path"].as_str()?.to_owned();
            Some(Disk { path, used_percent: disk["usedPercent"].as_f64()?, free_bytes: disk["free"].as_u64()? })
        });
    }
    metrics
}

/// The number of goroutines. Both Consul and Quorate have this gauge even without Prometheus; Consul may put its host
/// name into the name.
fn goroutines(metrics: &Value) -> Option<u64> {
    let is_wanted = |gauge: &&Value| gauge["Name"].as_str().is_some_and(|name| name.ends_with(".num_goroutines"));
    Some(metrics["Gauges"].as_array()?.iter().find(is_wanted)?["Value"].as_f64()? as u64)
}

/// The value of the first series in Prometheus' text format whose name ends in `name`.
pub(super) fn gauge(text: &str, name: &str) -> Option<f64> {
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    let line = lines.find(|line| line.split(['{', ' ']).next().is_some_and(|series| series.ends_with(name)))?;
    line.rsplit(' ').next()?.parse().ok().filter(|value: &f64| value.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gauges_are_found_with_and_without_labels() {
        let text = "# TYPE process_open_fds gauge\nprocess_open_fds 26\nconsul_agent_tls_cert_expiry{node=\"a b\"} 1.5e+06\nx NaN\n";
        assert_eq!(
            [gauge(text, "process_open_fds"), gauge(text, "_cert_expiry"), gauge(text, "x")],
            [Some(26.0), Some(1.5e6), None]
        );
    }
}
