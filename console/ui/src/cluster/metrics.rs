//! The figures of the connected agents over the last hour, and the charts that combine them.

use std::collections::{BTreeMap, VecDeque};

use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::messages::polled::Sample;

/// Agents aggregate their metrics over this time.
pub const INTERVAL_S: u32 = 10;
/// How long a sample counts as current: its interval, plus the delay of the next poll.
const COVERED_US: u64 = 13_000_000;
const SAMPLES_MAX: usize = 360;
const NODES_MAX: usize = 16;
/// The shortest time that a chart covers, so that a new console does not stretch its few samples over the whole width.
const SPAN_US_MIN: u64 = 120_000_000;

/// Which agents measure a metric: any agent, only servers, or only the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measurer {
    AnyAgent,
    Server,
    Leader,
}

/// A row of [`CHARTS`].
#[derive(Clone, Copy, Debug)]
pub struct Chart {
    /// The name of the chart's column in exports.
    pub field: &'static str,
    pub title: fn() -> &'static str,
    pub value: fn(&Sample) -> Option<f64>,
    /// Gets the figure of the whole cluster, which the chart shows instead of the agent's own.
    pub of_cluster: Option<fn(&Sample) -> Option<f64>>,
    pub measurer: Measurer,
    /// Whether the agents' values are added up. Otherwise the chart shows the highest.
    pub is_sum: bool,
    pub text: fn(f64) -> String,
}

fn time(ms: f64) -> String {
    format::rtt((ms * 1_000.0) as u64)
}

fn rate(per_second: f64) -> String {
    format::rate(per_second) + "/s"
}

pub const CHARTS: [Chart; 6] = [
    Chart {
        field: "commit_ms",
        title: || t!("Commit time"),
        value: |it| it.commit_ms,
        of_cluster: None,
        measurer: Measurer::Leader,
        is_sum: false,
        text: time,
    },
    Chart {
        field: "sync_ms",
        title: || t!("Disk sync time"),
        value: |it| it.sync_ms,
        of_cluster: None,
        measurer: Measurer::Server,
        is_sum: false,
        text: time,
    },
    Chart {
        field: "writes_per_s",
        title: || t!("Writes"),
        value: |it| Some(it.writes_per_s),
        of_cluster: Some(|it| it.cluster_writes_per_s),
        measurer: Measurer::Server,
        is_sum: false,
        text: rate,
    },
    Chart {
        field: "requests_per_s",
        title: || t!("HTTP requests"),
        value: |it| Some(it.requests_per_s),
        of_cluster: None,
        measurer: Measurer::AnyAgent,
        is_sum: true,
        text: rate,
    },
    Chart {
        field: "blocking_queries",
        title: || t!("Blocking queries"),
        value: |it| it.blocking_queries,
        of_cluster: None,
        measurer: Measurer::Server,
        is_sum: true,
        text: |count| format::count(count as u64),
    },
    Chart {
        field: "memory_bytes",
        title: || t!("Memory"),
        value: |it| it.memory_bytes,
        of_cluster: None,
        measurer: Measurer::AnyAgent,
        is_sum: false,
        text: |bytes| format!("{} MiB", format::count(bytes as u64 >> 20)),
    },
];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics {
    /// The samples of each node, oldest first.
    samples: BTreeMap<String, VecDeque<(WallTime, Sample)>>,
}

impl Metrics {
    pub fn add(&mut self, node: String, at: WallTime, sample: Sample) {
        let hour_us = SAMPLES_MAX as u64 * u64::from(INTERVAL_S) * 1_000_000;
        self.samples.retain(|_, samples| samples.back().is_some_and(|(last, _)| at.micros_since(*last) < hour_us));
        if self.samples.len() >= NODES_MAX && !self.samples.contains_key(&node) {
            // At the limit of agents, drop only the samples of an agent that has stopped answering. Otherwise the
            // surplus agents would keep displacing each other.
            let silent = self.latest().filter(|(_, last, _)| at.micros_since(*last) > 2 * COVERED_US);
            let Some(oldest) = silent.min_by_key(|(_, last, _)| *last).map(|(it, ..)| it.to_owned()) else { return };
            self.samples.remove(&oldest);
        }
        let samples = self.samples.entry(node).or_default();
        // Drop samples that seem to be from the future, which happens if the clock was set back.
        samples.retain(|(known, _)| *known < at);
        if samples.len() >= SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back((at, sample));
    }

    /// The newest sample of each agent.
    pub fn latest(&self) -> impl Iterator<Item = (&str, WallTime, &Sample)> {
        self.samples.iter().filter_map(|(node, samples)| samples.back().map(|(at, it)| (node.as_str(), *at, it)))
    }

    /// The time that the charts cover, up to `now`.
    pub fn span_us(&self, now: WallTime) -> u64 {
        let first = self.samples.values().filter_map(|samples| samples.front()).map(|(at, _)| *at).min();
        first.map_or(0, |at| now.micros_since(at) + COVERED_US).max(SPAN_US_MIN)
    }

    /// The chart's value for the time from `start` to `end`: that of its highest interval, so that no peak is lost.
    pub fn value(&self, chart: &Chart, start: WallTime, end: WallTime) -> Option<f64> {
        let of_node = |samples: &VecDeque<(WallTime, Sample)>| {
            // A sample describes the time before its arrival. The newest one also stands until the next is due.
            let first = samples.partition_point(|(at, _)| *at < start).min(samples.len().saturating_sub(1));
            let last = samples.partition_point(|(at, _)| *at < end).min(samples.len().saturating_sub(1));
            let is_near = |at: WallTime| at.micros_since(end).max(start.micros_since(at)) <= COVERED_US;
            let near = samples.iter().take(last + 1).skip(first).filter(|(at, _)| is_near(*at));
            near.filter_map(|(_, sample)| chart.of_cluster.unwrap_or(chart.value)(sample)).reduce(f64::max)
        };
        self.samples.values().filter_map(of_node).reduce(|a, b| if chart.is_sum { a + b } else { a.max(b) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_are_combined_and_gaps_stay_empty() {
        let second = |s: i64| WallTime::from_micros(s * 1_000_000);
        let mut metrics = Metrics::default();
        for (node, at, value) in [("a", 10, 1.0), ("b", 11, 2.0), ("a", 20, 5.0), ("a", 100, 3.0)] {
            metrics.add(
                node.into(),
                second(at),
                Sample { sync_ms: Some(value), requests_per_s: value, ..Sample::default() },
            );
        }
        let at = |chart: usize, start, end| metrics.value(&CHARTS[chart], second(start), second(end));
        assert_eq!([at(1, 5, 6), at(3, 5, 6), at(1, 5, 95)], [Some(2.0), Some(3.0), Some(5.0)]);
        assert_eq!([at(1, 50, 51), at(1, 105, 106), at(1, 120, 121), at(0, 5, 6)], [None, Some(3.0), None, None]);
    }

    #[test]
    fn a_new_agent_takes_the_place_of_a_silent_one_but_not_of_one_that_answers() {
        let mut metrics = Metrics::default();
        for node in 0..NODES_MAX {
            metrics.add(node.to_string(), WallTime::default(), Sample::default());
        }
        for (second, is_kept) in [(10, false), (60, true)] {
            metrics.add("new".into(), WallTime::from_micros(second * 1_000_000), Sample::default());
            assert_eq!(metrics.latest().any(|(node, ..)| node == "new"), is_kept, "{second}");
            assert_eq!(metrics.latest().count(), NODES_MAX);
        }
    }
}
