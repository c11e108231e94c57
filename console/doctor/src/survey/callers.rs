//! The heaviest writers and readers. Quorate servers list them; a Consul agent's metrics have only their endpoints.

use serde_json::Value;
use shared_api::top::{self, Caller, Rate, Top};
use shared_i18n::t;

use super::METRICS_INTERVAL;
use super::agent::Contact;

const WHAT: &str = "callers and their tokens";
/// The ends of the names of the timer metrics that count a server's writes.
const WRITES: [&str; 5] = ["kvs.apply", "txn.apply", "session.apply", "catalog.register", "catalog.deregister"];

/// The heaviest callers as a Quorate agent lists them. `None` if this agent keeps no such list.
pub(super) async fn listed(here: &Contact<'_>) -> Option<Top> {
    let api = &here.api;
    let top: Top = match api.wait_for(top::PATH).json().await {
        Err(error) if error.status() == Some(404) => {
            let fix = t!("the requests at other agents show on their hosts");
            api.run.omit(WHAT, t!("no list of them is kept by"), &api.node, fix);
            return None;
        }
        response => api.or_omit(WHAT, "operator:read", response)?,
    };
    for server in &top.missing {
        api.run.omit(WHAT, t!("no list of them came from"), server, t!("check that it runs, and answers on port 8300"));
    }
    Some(top)
}

/// The requests of the last interval of an agent's metrics.
pub(super) fn from_metrics(agent: &str, metrics: &Value) -> Vec<Caller> {
    let series = ["Samples", "Counters"].into_iter().filter_map(|kind| metrics[kind].as_array()).flatten();
    let caller = |series: &Value| {
        let (operation, is_write) = operation(series)?;
        let requests_per_second = series["Count"].as_f64()? / METRICS_INTERVAL.as_secs_f64();
        let subject = series["Labels"]["service"].as_str().unwrap_or_default().to_owned();
        let rate = Rate { requests_per_second, bytes_per_second: 0.0 };
        Some(Caller { is_write, operation, subject, agent: agent.to_owned(), rate, ..Caller::default() })
    };
    series.filter_map(caller).collect()
}

/// The operation that a series of metrics counts, and whether it is a write. The first part of the series' name is
/// ignored, since it is configurable.
fn operation(series: &Value) -> Option<(String, bool)> {
    let (_, name) = series["Name"].as_str()?.split_once('.')?;
    let label = |key| series["Labels"][key].as_str();
    // Consul: up to 1.8 the endpoint is part of the name, as in `http.GET.v1.kv._`. Later versions have labels such as
    // `v1_kv_`.
    let endpoint = match name.strip_prefix("http.") {
        Some(rest) => rest.split_once('.').filter(|(_, path)| path.starts_with("v1")),
        None if name == "api.http" => label("method").zip(label("path")),
        None => None,
    };
    if let Some((method, path)) = endpoint {
        let path = path.replace(['.', '_'], "/");
        return Some((format!("{method} /{}", path.trim_end_matches('/')), method != "GET"));
    }
    match name {
        "dns.domain_query" => Some(("DNS".to_owned(), false)),
        "health.service.query" | "catalog.service.query" => Some((name.to_owned(), false)),
        _ => WRITES.contains(&name).then(|| (name.to_owned(), true)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn endpoints_are_read_from_old_and_new_metrics() {
        let metrics = json!({"Samples": [
            {"Name": "consul.http.PUT.v1.kv._", "Count": 50},
            {"Name": "own.api.http", "Count": 20, "Labels": {"method": "GET", "path": "v1_health_service_"}},
            {"Name": "consul.raft.commitTime", "Count": 7},
        ]});
        let rows = from_metrics("n1", &metrics);
        let rows: Vec<_> = rows.iter().map(|it| (&*it.operation, it.is_write, it.rate.requests_per_second)).collect();
        assert_eq!(rows, [("PUT /v1/kv", true, 5.0), ("GET /v1/health/service", false, 2.0)]);
    }
}
