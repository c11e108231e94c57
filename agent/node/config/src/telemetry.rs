//! The block `telemetry`: where metrics are sent, and their names. `builder` calls [`read`].

use super::Notice;
use super::values::Values;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Telemetry {
    /// The addresses of the metric sinks, as configured. An empty one disables its sink.
    pub statsd_address: String,
    pub statsite_address: String,
    pub dogstatsd_addr: String,
    pub dogstatsd_tags: Vec<String>,
    /// Replaces `consul` in the names.
    pub metrics_prefix: String,
    /// Leaves the host's name out of the names of gauges.
    pub disable_hostname: bool,
    /// The prefixes that `prefix_filter` allows, without their `+`.
    pub allowed_prefixes: Vec<String>,
    /// The prefixes that `prefix_filter` blocks, without their `-`.
    pub blocked_prefixes: Vec<String>,
    /// Whether metrics are kept that no prefix matches.
    pub filter_default: bool,
    pub enable_host_metrics: bool,
}

/// Reads the block `telemetry`. As in Consul, an invalid rule in `prefix_filter` causes a warning and is ignored.
pub(super) fn read(v: &mut Values<'_>) -> Telemetry {
    let mut allowed_prefixes = Vec::new();
    let mut blocked_prefixes = Vec::new();
    for rule in v.texts("telemetry.prefix_filter") {
        let text = match (rule.strip_prefix('+'), rule.strip_prefix('-')) {
            (Some(prefix), _) => {
                allowed_prefixes.push(prefix.to_owned());
                continue;
            }
            (_, Some(prefix)) => {
                blocked_prefixes.push(prefix.to_owned());
                continue;
            }
            _ if rule.is_empty() => "Cannot have empty filter rule in prefix_filter".to_owned(),
            _ => format!("Filter rule must begin with either '+' or '-': {rule:?}"),
        };
        v.notices.push(Notice { is_warning: true, text });
    }
    let metrics_prefix = v.text("telemetry.metrics_prefix");
    if v.bool("telemetry.disable_compat_1.9") {
        blocked_prefixes.push(format!("{metrics_prefix}.http.").trim_start_matches('.').to_owned());
    }
    Telemetry {
        statsd_address: v.text("telemetry.statsd_address"),
        statsite_address: v.text("telemetry.statsite_address"),
        dogstatsd_addr: v.text("telemetry.dogstatsd_addr"),
        dogstatsd_tags: v.texts("telemetry.dogstatsd_tags"),
        metrics_prefix,
        disable_hostname: v.bool("telemetry.disable_hostname"),
        allowed_prefixes,
        blocked_prefixes,
        filter_default: v.bool("telemetry.filter_default"),
        enable_host_metrics: v.bool("telemetry.enable_host_metrics"),
    }
}
