//! Polls `/v1/agent/metrics`, and keeps the few figures that the console draws.

use std::time::Duration;

use console_ui::cluster::metrics::INTERVAL_S;
use console_ui::messages::Source;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::{Polled, Sample};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::Value;

use super::agent_session::AgentSession;
use super::poll_timer::PollTimer;

/// The metrics of the time that it takes to store log entries, on a leader and on a follower.
const SYNCS: [&str; 3] = [".raft.leader.dispatchLog", ".raft.rpc.appendEntries.storeLogs", "quorate.raft.sync"];

pub(crate) fn follow(session: &AgentSession) -> BoxFuture<'_, ConnectionError> {
    async move {
        session.catalog_wanted().await;
        session.attributable(Source::Metrics).await;
        let mut timer = PollTimer::new(session, Source::Metrics, Duration::from_secs(INTERVAL_S.into()));
        loop {
            let outcome = async {
                let metrics: Value = session.fetch_shared(session.get("/v1/agent/metrics")).await?;
                Ok(session.report_polled(Polled::Metrics(sample(&metrics))).await?)
            };
            if let Err(reason) = timer.finish(session, outcome.await).await {
                return reason;
            }
        }
    }
    .boxed()
}

/// Extracts the figures that the console draws. Metrics are matched by the ends of their names, because the prefix is
/// configurable, and gauges have the host's name after it.
pub fn sample(metrics: &Value) -> Sample {
    let values = |list: &str, field: &str, is_wanted: &dyn Fn(&str) -> bool| -> Vec<f64> {
        let series = metrics[list].as_array().into_iter().flatten();
        series.filter(|it| it["Name"].as_str().is_some_and(is_wanted)).filter_map(|it| it[field].as_f64()).collect()
    };
    let most = |list, field, ends: &[&str]| {
        values(list, field, &|name| ends.iter().any(|end| name.ends_with(end))).into_iter().reduce(f64::max)
    };
    let rate = |values: Vec<f64>| values.iter().fold(0.0, |sum, count| sum + count) / f64::from(INTERVAL_S);
    // Consul 1.9 has renamed these timers, and for some versions has both.
    let http = [
        values("Samples", "Count", &|name| name.contains(".http.")),
        values("Samples", "Count", &|name| name.ends_with(".api.http")),
    ];
    Sample {
        commit_ms: most("Samples", "Mean", &[".raft.commitTime"]),
        sync_ms: most("Samples", "Mean", &SYNCS),
        sync_max_ms: most("Samples", "Max", &SYNCS),
        requests_per_s: http.into_iter().map(rate).fold(0.0, f64::max),
        writes_per_s: rate(values("Counters", "Sum", &|name| name.ends_with(".raft.apply"))),
        cluster_writes_per_s: None,
        blocking_queries: most("Gauges", "Value", &[".rpc.queries_blocking"]),
        memory_bytes: most("Gauges", "Value", &[".runtime.sys_bytes"]),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn figures_are_found_under_the_names_of_old_and_new_versions() {
        let timer = |name, count| json!({"Name": name, "Count": count, "Mean": 2.5, "Max": 9});
        let metrics = json!({
            "Gauges": [{"Name": "consul.host-1.runtime.sys_bytes", "Value": 4096}],
            "Counters": [{"Name": "consul.raft.apply", "Sum": 50}],
            "Samples": [timer("consul.http.GET.v1.kv._", 20), timer("consul.http.PUT.v1.kv._", 10), timer("consul.api.http", 30),
                timer("consul.raft.leader.dispatchLog", 1)],
        });
        let expected = Sample {
            sync_ms: Some(2.5),
            sync_max_ms: Some(9.0),
            requests_per_s: 3.0,
            writes_per_s: 5.0,
            memory_bytes: Some(4096.0),
            ..Sample::default()
        };
        assert_eq!(sample(&metrics), expected);
    }
}
