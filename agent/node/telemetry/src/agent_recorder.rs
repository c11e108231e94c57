//! The one recorder of the process. It records in the metrics of the agent that the calling thread belongs to.

use std::sync::OnceLock;

use agent_runtime::scope::PerAgent;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use crate::Telemetry;

static INSTALLED: PerAgent<OnceLock<Telemetry>> = PerAgent::new(OnceLock::new);

struct AgentRecorder;

pub(crate) fn install(telemetry: &Telemetry) {
    INSTALLED.get_or_init(|| telemetry.clone());
    // The only error is that another agent of this process has set the same recorder.
    let _ = metrics::set_global_recorder(AgentRecorder);
}

impl Recorder for AgentRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        INSTALLED.get().map_or_else(Counter::noop, |telemetry| telemetry.register_counter(key, metadata))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        INSTALLED.get().map_or_else(Gauge::noop, |telemetry| telemetry.register_gauge(key, metadata))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        INSTALLED.get().map_or_else(Histogram::noop, |telemetry| telemetry.register_histogram(key, metadata))
    }
}
