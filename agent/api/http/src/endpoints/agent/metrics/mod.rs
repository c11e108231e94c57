//! `/v1/agent/metrics`: telemetry as Consul's JSON or in Prometheus' text format.
//!
//! `gauges` reads current values, on request or to send them, `process` reads `/proc`.

mod declared;
mod gauges;
mod host;
mod process;
mod services;

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::Arc;
use std::time::Duration;

use agent_telemetry::{QUANTILES, Role, Series, Snapshot, Summary};
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::{ACCEPT, CONTENT_TYPE, HeaderMap};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use jiff::Timestamp;
use serde::Serialize;
use shared_time::WallTime;
use tokio_util::sync::CancellationToken;

pub use self::host::record_host_gauges;
use self::services::ServiceGauges;
use crate::endpoints::operator::top;
use crate::handler::access::Needs;
use crate::handler::context::Context;
use crate::handler::error::ErrorResponse;
use crate::handler::request::ApiRequest;
use crate::handler::response;

/// The interval at which gauges are sent to the metrics servers, as in Consul.
const PUSH_INTERVAL: Duration = Duration::from_secs(1);
/// The interval that each report of the metrics stream covers, as in Consul.
const STREAM_INTERVAL: Duration = Duration::from_secs(10);
/// How many pushes of gauges pass between two samples of the gossip queues, which Consul samples every 30 seconds.
const PUSHES_PER_QUEUE_SAMPLE: u64 = 30;

/// Periodically reads the gauges that are not recorded when they change, and sends them to the configured metrics
/// servers, until `end`.
pub async fn push_gauges(context: Arc<Context>, end: CancellationToken) {
    let push = async {
        for count in (0..PUSHES_PER_QUEUE_SAMPLE).cycle() {
            if count == 0 {
                gauges::sample_queues(&context);
            }
            context.monitoring.telemetry.push_gauges(gauges::read_gauges(&context).await);
            tokio::time::sleep(PUSH_INTERVAL).await;
        }
    };
    end.run_until_cancelled(push).await;
}

/// All metrics in Prometheus' format.
pub fn metrics_text(context: &Context) -> BoxFuture<'_, String> {
    async { prometheus(&snapshot(context, true, Vec::new()).await) }.boxed()
}

pub(crate) async fn metrics(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let is_prometheus = request.params.get("format") == Some("prometheus") || accepts_prometheus(&request.headers);
    if !is_prometheus {
        return response::json(&request, &Report::of(&snapshot(&request.context, false, Vec::new()).await));
    }
    let mut callers_gauges = Vec::from_iter(top::gauges(&request).await);
    let services = services::read_gauges(&request).await?;
    callers_gauges.extend(services.as_ref().map(ServiceGauges::omitted));
    let mut text = prometheus(&snapshot(&request.context, true, callers_gauges).await);
    if let Some(services) = services {
        // A series without labels gets the configured prefix, unless `prefix_filter` drops it.
        let mut named = Snapshot { gauges: vec![(Series::named(services::INSTANCES), 0.0)], ..Snapshot::default() };
        request.context.monitoring.telemetry.rename(&mut named);
        text.extend(named.gauges.iter().map(|(series, _)| prometheus_services(series, &services)));
    }
    let mut response = Response::new(text.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"));
    Ok(response)
}

/// Sends a line of JSON for each interval, while the token may read the agent.
pub(crate) async fn stream(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let lines = futures_util::stream::unfold((request, Duration::ZERO), async |(request, pause)| {
        request.stop.run_until_cancelled(tokio::time::sleep(pause)).await?;
        request.require_needed(Needs::AgentRead).await.ok()?;
        let line = serde_json::to_string(&Report::of(&snapshot(&request.context, false, Vec::new()).await));
        Some((line.map(|line| line + "\n"), (request, STREAM_INTERVAL)))
    });
    Ok(response::json_body(Body::from_stream(lines)))
}

/// Collects all metrics. The caller passes in `callers_gauges`, because they depend on the token of its request.
async fn snapshot(context: &Context, with_process: bool, callers_gauges: Vec<(Series, f64)>) -> Snapshot {
    gauges::sample_queues(context);
    let mut snapshot = context.monitoring.telemetry.snapshot();
    snapshot.gauges.extend(gauges::read_gauges(context).await);
    snapshot.gauges.extend(callers_gauges);
    let node_name = context.node.name.clone();
    let is_leader = context.backend.is_leader();
    snapshot.complete(&Role { node_name, is_server: context.node.is_server, is_leader });
    declared::add(&mut snapshot, &context.node.name, context.node.is_server);
    context.monitoring.telemetry.rename(&mut snapshot);
    if with_process {
        process::add(&mut snapshot);
    }
    snapshot.gauges.sort_by(|a, b| a.0.cmp(&b.0));
    snapshot.counters.sort_by(|a, b| a.0.cmp(&b.0));
    snapshot.samples.sort_by(|a, b| a.0.cmp(&b.0));
    snapshot
}

/// Whether `Accept` names one of Prometheus' formats. `text/plain` counts only with a `version`, because other clients
/// accept plain text too.
fn accepts_prometheus(headers: &HeaderMap) -> bool {
    let mut kinds =
        headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok()).flat_map(|all| all.split(','));
    kinds.any(|kind| {
        let kind = kind.replace([' ', '\t'], "").to_ascii_lowercase();
        kind.starts_with("application/openmetrics-text") || kind.starts_with("text/plain;version=")
    })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Report<'a> {
    timestamp: String,
    gauges: Vec<GaugeRow<'a>>,
    points: [(); 0],
    counters: Vec<SampleRow<'a>>,
    samples: Vec<SampleRow<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct GaugeRow<'a> {
    name: &'a str,
    value: f64,
    labels: &'a BTreeMap<String, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SampleRow<'a> {
    name: &'a str,
    count: u64,
    rate: f64,
    sum: f64,
    min: f64,
    max: f64,
    mean: f64,
    stddev: f64,
    labels: &'a BTreeMap<String, String>,
}

impl<'a> Report<'a> {
    fn of(snapshot: &'a Snapshot) -> Self {
        let samples =
            |all: &'a [(Series, Summary)]| all.iter().filter(|(_, s)| s.count > 0).map(SampleRow::of).collect();
        Self {
            timestamp: go_time(snapshot.start),
            gauges: snapshot
                .gauges
                .iter()
                .map(|(series, value)| GaugeRow { name: &series.name, value: *value, labels: &series.labels })
                .collect(),
            points: [],
            counters: samples(&snapshot.counters),
            samples: samples(&snapshot.samples),
        }
    }
}

impl<'a> SampleRow<'a> {
    fn of((series, summary): &'a (Series, Summary)) -> Self {
        Self {
            name: &series.name,
            count: summary.count,
            rate: summary.rate(),
            sum: summary.sum,
            min: summary.min,
            max: summary.max,
            mean: summary.mean(),
            stddev: summary.deviation(),
            labels: &series.labels,
        }
    }
}

/// Formats a time as Go does: `2006-01-02 15:04:05 +0000 UTC`.
fn go_time(at: WallTime) -> String {
    Timestamp::from_microsecond(at.micros()).unwrap_or_default().strftime("%Y-%m-%d %H:%M:%S +0000 UTC").to_string()
}

/// Encodes metrics in the text format of Prometheus. Samples become summaries.
fn prometheus(snapshot: &Snapshot) -> String {
    let mut out = PrometheusText::default();
    for (series, value) in &snapshot.gauges {
        out.begin(series, "gauge");
        out.line("", labels_of(series), value);
    }
    for (series, summary) in &snapshot.counters {
        out.begin(series, "counter");
        out.line("", labels_of(series), &summary.total_sum);
    }
    for (series, summary) in &snapshot.samples {
        out.begin(series, "summary");
        for (at, quantile) in QUANTILES.into_iter().enumerate() {
            let quantile = quantile.to_string();
            let labels = labels_of(series).chain([("quantile", &*quantile)]);
            out.line("", labels, &summary.quantiles.map_or(f64::NAN, |quantiles| quantiles[at]));
        }
        out.line("_sum", labels_of(series), &summary.total_sum);
        out.line("_count", labels_of(series), &summary.total_count);
    }
    out.text
}

fn prometheus_services(series: &Series, services: &ServiceGauges) -> String {
    let mut out = PrometheusText::default();
    for (labels, count) in services.instances() {
        out.begin(series, "gauge");
        out.line("", labels.into_iter(), &count);
    }
    out.text
}

fn labels_of(series: &Series) -> impl Iterator<Item = (&str, &str)> {
    series.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()))
}

#[derive(Default)]
struct PrometheusText<'a> {
    text: String,
    /// The name of the series that is being written, as it is recorded and as Prometheus gets it.
    recorded_name: &'a str,
    name: String,
}

impl<'a> PrometheusText<'a> {
    /// Writes the head of a metric before its first series.
    fn begin(&mut self, series: &'a Series, kind: &str) {
        if self.recorded_name == series.name {
            return;
        }
        self.recorded_name = &series.name;
        let name: String = sanitized(&series.name).collect();
        if name != self.name {
            let _ = write!(self.text, "# HELP {name} {name}\n# TYPE {name} {kind}\n");
            self.name = name;
        }
    }

    fn line<'l>(&mut self, suffix: &str, labels: impl Iterator<Item = (&'l str, &'l str)>, value: &dyn Display) {
        let text = &mut self.text;
        text.extend([&*self.name, suffix]);
        let mut separator = '{';
        for (name, value) in labels {
            text.push(std::mem::replace(&mut separator, ','));
            text.extend(sanitized(name));
            text.push_str("=\"");
            for character in value.chars() {
                match character {
                    '\\' | '"' => text.extend(['\\', character]),
                    '\n' => text.push_str("\\n"),
                    _ => text.push(character),
                }
            }
            text.push('"');
        }
        let _ = writeln!(text, "{} {value}", if separator == ',' { "}" } else { "" });
    }
}

/// Replaces characters that are invalid in Prometheus names.
fn sanitized(name: &str) -> impl Iterator<Item = char> {
    name.chars().map(|c| if c.is_ascii_alphanumeric() || c == ':' { c } else { '_' })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prometheus_text_has_names_labels_and_totals() {
        let mut labelled = Series::named("consul.members");
        labelled.labels.insert("status".to_owned(), "a\"b".to_owned());
        let summary = Summary { total_count: 2, total_sum: 0.5, ..Summary::default() };
        let snapshot = Snapshot {
            gauges: vec![(labelled, 1.0)],
            counters: vec![(Series::named("consul.rpc.request"), summary)],
            samples: vec![(
                Series::named("consul.http.GET.v1.kv._"),
                Summary { quantiles: Some([0.1, 0.2, 0.3]), ..summary },
            )],
            ..Snapshot::default()
        };
        let expected = "# HELP consul_members consul_members\n# TYPE consul_members gauge\nconsul_members{status=\"a\\\"b\"} 1\n\
            # HELP consul_rpc_request consul_rpc_request\n# TYPE consul_rpc_request counter\nconsul_rpc_request 0.5\n\
            # HELP consul_http_GET_v1_kv__ consul_http_GET_v1_kv__\n# TYPE consul_http_GET_v1_kv__ summary\n\
            consul_http_GET_v1_kv__{quantile=\"0.5\"} 0.1\nconsul_http_GET_v1_kv__{quantile=\"0.9\"} 0.2\n\
            consul_http_GET_v1_kv__{quantile=\"0.99\"} 0.3\nconsul_http_GET_v1_kv___sum 0.5\nconsul_http_GET_v1_kv___count 2\n";
        assert_eq!(prometheus(&snapshot), expected);
    }

    #[test]
    fn time_is_formatted_as_by_go() {
        assert_eq!(go_time(WallTime::from_micros(1_795_226_780_000_000)), "2026-11-21 02:06:20 +0000 UTC");
    }
}
