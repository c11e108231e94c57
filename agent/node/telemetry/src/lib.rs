//! Records the agent's metrics in intervals of ten seconds, like Consul, for `/v1/agent/metrics`, and sends them to the
//! servers of the configuration.
//!
//! Code reports with the macros of the crate `metrics`. Metrics with the same meaning as in Consul have its names
//! (`consul.…`), all others start with `quorate.`.

mod agent_recorder;
mod derived;
mod error;
mod line;
pub mod logs;
mod naming;
mod push;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_config::Config;
use agent_runtime::clock;
use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use parking_lot::{Mutex, MutexGuard};
use shared_time::{Moment, WallTime};

pub use self::derived::Role;
pub use self::error::{AddressError, Error};
use self::naming::Naming;
use self::push::{Queue, Value};

/// The length of an interval.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// Limit for the number of series. Further ones are dropped and counted.
const SERIES_MAX: usize = 4096;

/// Counters of servers that the alert rules watch. They start at 0, or Prometheus would miss their first increase.
const ALERT_COUNTERS: [&str; 7] = [
    "quorate.raft.digest.comparisons",
    "quorate.raft.digest.mismatches",
    "quorate.raft.disk_hangs",
    "quorate.raft.refused_no_space",
    "quorate.raft.snapshots_failed",
    "quorate.rpc.reads_refused",
    "quorate.rpc.writes_refused",
];

/// The quantiles in Consul's Prometheus format.
pub const QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];

/// The metrics of an agent. Clones refer to the same ones.
#[derive(Clone, Default)]
pub struct Telemetry(Arc<Inner>);

#[derive(Default)]
struct Inner {
    table: Mutex<Table>,
    naming: Arc<Naming>,
    queues: Queues,
}

/// One queue for each server that metrics are sent to.
type Queues = Arc<[Arc<Queue>]>;

#[derive(Default)]
struct Table {
    gauges: BTreeMap<Series, Arc<GaugeValue>>,
    counters: BTreeMap<Series, Arc<Sampled>>,
    samples: BTreeMap<Series, Arc<Sampled>>,
    dropped: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Gauge,
    Counter,
    Sample,
}

/// The name and labels of a series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    pub name: String,
    pub labels: BTreeMap<String, String>,
}

impl Series {
    pub fn named(name: &str) -> Self {
        Self { name: name.to_owned(), labels: BTreeMap::new() }
    }
}

impl From<&Key> for Series {
    fn from(key: &Key) -> Self {
        let labels = key.labels().map(|label| (label.key().to_owned(), label.value().to_owned())).collect();
        Self { name: key.name().to_owned(), labels }
    }
}

/// The values of all series at one time.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// The start of the interval of `counters` and `samples`.
    pub start: WallTime,
    pub gauges: Vec<(Series, f64)>,
    pub counters: Vec<(Series, Summary)>,
    pub samples: Vec<(Series, Summary)>,
}

/// The values of a series in one interval, and totals since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Summary {
    pub count: u64,
    pub sum: f64,
    pub min: f64,
    pub max: f64,
    pub squares: f64,
    pub total_count: u64,
    pub total_sum: f64,
    /// The values for [`QUANTILES`], accurate to 7%. None for counters and for empty intervals.
    pub quantiles: Option<[f64; 3]>,
}

impl Summary {
    pub fn mean(&self) -> f64 {
        if self.count == 0 { 0.0 } else { self.sum / self.count as f64 }
    }

    pub fn deviation(&self) -> f64 {
        let count = self.count as f64;
        let pairs = count * (count - 1.0);
        if pairs == 0.0 { 0.0 } else { ((count * self.squares - self.sum * self.sum).max(0.0) / pairs).sqrt() }
    }

    /// The sum divided by the seconds of an interval.
    pub fn rate(&self) -> f64 {
        self.sum / INTERVAL.as_secs_f64()
    }

    fn add(&mut self, value: f64, times: u64) {
        let is_first = self.count == 0;
        self.min = if is_first { value } else { self.min.min(value) };
        self.max = if is_first { value } else { self.max.max(value) };
        self.count += times;
        self.sum += value * times as f64;
        self.squares += value * value * times as f64;
    }
}

impl Telemetry {
    /// Installs the metrics of this agent. Called once.
    pub fn install(config: &Config, hostname: &str) -> Result<Self, Error> {
        let telemetry = Self::open(config, hostname)?;
        agent_recorder::install(&telemetry);
        if config.server {
            for name in ALERT_COUNTERS {
                metrics::counter!(name).increment(0);
            }
        }
        Ok(telemetry)
    }

    fn open(config: &Config, hostname: &str) -> Result<Self, Error> {
        let settings = &config.telemetry;
        let destinations = push::destinations(settings)?;
        let host = (!destinations.is_empty() && !settings.disable_hostname).then(|| hostname.to_owned());
        let naming = Arc::new(Naming::new(settings, host));
        let start = |(protocol, address)| {
            let role = Role { node_name: config.node_name.clone(), is_server: config.server, is_leader: false };
            push::start(protocol, address, Arc::clone(&naming), role)
        };
        let queues: Result<_, _> = destinations.into_iter().map(start).collect();
        let queues = queues.map_err(Error::Thread)?;
        Ok(Self(Arc::new(Inner { table: Mutex::default(), naming, queues })))
    }

    /// Applies the reloadable settings.
    pub fn reload(&self, config: &Config) {
        self.0.naming.reload(&config.telemetry);
    }

    /// Whether metrics are sent to any sink, such as statsd.
    pub fn is_pushed(&self) -> bool {
        !self.0.queues.is_empty()
    }

    /// Sends the recorded gauges, and `gauges` in addition, to the metric sinks.
    pub fn push_gauges(&self, gauges: Vec<(Series, f64)>) {
        for (series, value) in self.gauges().into_iter().chain(gauges) {
            Feed { series: Arc::new(series), queues: Arc::clone(&self.0.queues) }.push(Kind::Gauge, value, 1);
        }
    }

    /// Gives the series their configured names, and drops those that the filter drops.
    pub fn rename(&self, snapshot: &mut Snapshot) {
        let rename = |series: &mut Series, kind| {
            let name = self.0.naming.name(&series.name, kind);
            name.map(|name| series.name = name).is_some()
        };
        snapshot.gauges.retain_mut(|(series, _)| rename(series, Kind::Gauge));
        snapshot.counters.retain_mut(|(series, _)| rename(series, Kind::Counter));
        snapshot.samples.retain_mut(|(series, _)| rename(series, Kind::Sample));
    }

    /// Returns the recorded gauges, and the telemetry's own counts of dropped series and lost lines.
    fn gauges(&self) -> Vec<(Series, f64)> {
        let table = self.table();
        let mut gauges: Vec<_> = table.gauges.iter().map(|(id, level)| (id.clone(), level.get())).collect();
        gauges.push((Series::named("quorate.telemetry.dropped_series"), table.dropped as f64));
        if self.is_pushed() {
            let lost: u64 = self.0.queues.iter().map(|queue| queue.lost()).sum();
            gauges.push((Series::named("quorate.telemetry.lost_lines"), lost as f64));
        }
        gauges
    }

    /// The values of the last complete interval, or of the current one during the first interval.
    pub fn snapshot(&self) -> Snapshot {
        let now = clock::now();
        let running = interval(now);
        let into = now.micros() % micros(INTERVAL);
        let back = if running == 0 { into } else { into + micros(INTERVAL) };
        let wanted = running.saturating_sub(1);
        let gauges = self.gauges();
        let table = self.table();
        let sampled = |all: &BTreeMap<Series, Arc<Sampled>>| -> Vec<(Series, Summary)> {
            all.iter().filter_map(|(id, sampled)| Some((id.clone(), sampled.of(wanted, running)?))).collect()
        };
        Snapshot {
            start: WallTime::from_micros(clock::wall().micros() - i64::try_from(back).unwrap_or(0)),
            gauges,
            counters: sampled(&table.counters),
            samples: sampled(&table.samples),
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.table.lock()
    }

    fn sampled(&self, series: &Series) -> Sampled {
        let feed = || Feed { series: Arc::new(series.clone()), queues: Arc::clone(&self.0.queues) };
        Sampled { intervals: Mutex::default(), feed: self.is_pushed().then(feed) }
    }
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

fn interval(now: Moment) -> u64 {
    now.micros() / micros(INTERVAL)
}

/// Returns the series for `key`, and creates it if it is new. Returns `None` if that would exceed `SERIES_MAX`, toward
/// which the `others` series of the other kinds count too.
fn entry<T>(
    series: &mut BTreeMap<Series, Arc<T>>,
    others: usize,
    key: &Key,
    create: impl FnOnce(&Series) -> T,
) -> Option<Arc<T>> {
    let id = Series::from(key);
    if let Some(found) = series.get(&id) {
        return Some(Arc::clone(found));
    }
    if series.len() + others >= SERIES_MAX {
        return None;
    }
    let created = Arc::new(create(&id));
    Some(Arc::clone(series.entry(id).or_insert(created)))
}

impl Recorder for Telemetry {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        let mut table = self.table();
        let others = table.gauges.len() + table.samples.len();
        let found = entry(&mut table.counters, others, key, |series| self.sampled(series));
        table.dropped += u64::from(found.is_none());
        found.map_or_else(Counter::noop, Counter::from)
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        let mut table = self.table();
        let others = table.counters.len() + table.samples.len();
        let found = entry(&mut table.gauges, others, key, |_| GaugeValue::default());
        table.dropped += u64::from(found.is_none());
        found.map_or_else(Gauge::noop, Gauge::from)
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let mut table = self.table();
        let others = table.counters.len() + table.gauges.len();
        let found = entry(&mut table.samples, others, key, |series| self.sampled(series));
        table.dropped += u64::from(found.is_none());
        found.map_or_else(Histogram::noop, Histogram::from)
    }
}

/// A gauge. Stores the bits of an `f64`.
#[derive(Default)]
struct GaugeValue(AtomicU64);

impl GaugeValue {
    fn get(&self) -> f64 {
        f64::from_bits(self.0.load(Ordering::Relaxed))
    }

    fn change(&self, change: impl Fn(f64) -> f64) {
        self.0.update(Ordering::Relaxed, Ordering::Relaxed, |bits| change(f64::from_bits(bits)).to_bits());
    }
}

impl GaugeFn for GaugeValue {
    fn increment(&self, value: f64) {
        self.change(|was| was + value);
    }

    fn decrement(&self, value: f64) {
        self.change(|was| was - value);
    }

    fn set(&self, value: f64) {
        self.0.store(value.to_bits(), Ordering::Relaxed);
    }
}

/// A histogram with eight buckets for each power of two, from 2^-14 (61 ns in milliseconds) to 2^18.
/// The outermost buckets also count smaller and larger values.
struct Buckets([u32; Self::COUNT]);

impl Buckets {
    const COUNT: usize = 256;
    /// Shifting the bits of an `f64` by this much keeps its exponent and three bits of its mantissa, which select the
    /// bucket.
    const SHIFT: u32 = 49;
    const FIRST: u64 = (1023 - 14) << 3;

    fn add(&mut self, value: f64, times: u64) {
        let at = (value.max(0.0).to_bits() >> Self::SHIFT).saturating_sub(Self::FIRST);
        let at = usize::try_from(at).unwrap_or(usize::MAX).min(Self::COUNT - 1);
        self.0[at] = self.0[at].saturating_add(u32::try_from(times).unwrap_or(u32::MAX));
    }

    /// Estimates a quantile as the middle of the bucket that holds it, clamped to the minimum and maximum in `of`.
    fn quantile(&self, quantile: f64, of: &Summary) -> f64 {
        let mut left = quantile * of.count as f64;
        let found = self.0.iter().position(|count| {
            left -= f64::from(*count);
            left <= 0.0
        });
        let edge = |at: usize| f64::from_bits((at as u64 + Self::FIRST) << Self::SHIFT);
        let at = found.unwrap_or(Self::COUNT - 1);
        f64::midpoint(edge(at), edge(at + 1)).clamp(of.min, of.max)
    }
}

/// The values of one interval.
#[derive(Default)]
struct Interval {
    summary: Summary,
    buckets: Option<Box<Buckets>>,
}

impl Interval {
    fn clear(&mut self) {
        self.summary = Summary::default();
        if let Some(buckets) = &mut self.buckets {
            buckets.0.fill(0);
        }
    }
}

/// A counter or histogram: the current interval and the one before it.
struct Sampled {
    intervals: Mutex<Intervals>,
    /// The feed to the metric sinks; `None` if metrics are not sent anywhere.
    feed: Option<Feed>,
}

/// Passes the values of one series to the queues of the metric sinks.
struct Feed {
    series: Arc<Series>,
    queues: Queues,
}

impl Feed {
    fn push(&self, kind: Kind, value: f64, times: u64) {
        for queue in &*self.queues {
            queue.push(Value { series: Arc::clone(&self.series), kind, value, times });
        }
    }
}

#[derive(Default)]
struct Intervals {
    running: u64,
    now: Interval,
    /// The values of the interval before the running one.
    last: Interval,
    total_count: u64,
    total_sum: f64,
}

impl Intervals {
    /// Moves on to a later interval.
    fn advance_to(&mut self, interval: u64) {
        if interval > self.running {
            std::mem::swap(&mut self.now, &mut self.last);
            if interval > self.running + 1 {
                self.last.clear();
            }
            self.now.clear();
            self.running = interval;
        }
    }

    fn add(&mut self, value: f64, times: u64, is_sample: bool) {
        self.now.summary.add(value, times);
        if is_sample {
            let buckets = self.now.buckets.get_or_insert_with(|| Box::new(Buckets([0; Buckets::COUNT])));
            buckets.add(value, times);
        }
        self.total_count += times;
        self.total_sum += value * times as f64;
    }

    fn of(&self, wanted: u64) -> Option<Summary> {
        let chosen = if wanted == self.running { &self.now } else { &self.last };
        let buckets = if chosen.summary.count > 0 { chosen.buckets.as_ref() } else { None };
        let quantiles = buckets.map(|buckets| QUANTILES.map(|quantile| buckets.quantile(quantile, &chosen.summary)));
        let total_count = self.total_count;
        let total_sum = self.total_sum;
        let summary = Summary { total_count, total_sum, quantiles, ..chosen.summary };
        (summary.total_count > 0).then_some(summary)
    }
}

impl Sampled {
    fn add(&self, value: f64, times: u64, kind: Kind) {
        let interval = interval(clock::now());
        let mut intervals = self.intervals.lock();
        intervals.advance_to(interval);
        intervals.add(value, times, kind == Kind::Sample);
        drop(intervals);
        if let Some(feed) = &self.feed {
            feed.push(kind, value, times);
        }
    }

    fn of(&self, wanted: u64, running: u64) -> Option<Summary> {
        let mut intervals = self.intervals.lock();
        intervals.advance_to(running);
        intervals.of(wanted)
    }
}

impl CounterFn for Sampled {
    fn increment(&self, value: u64) {
        self.add(value as f64, 1, Kind::Counter);
    }

    /// Sets a counter from a total that is counted elsewhere, by adding its growth since the last call.
    fn absolute(&self, value: u64) {
        let known = self.intervals.lock().total_sum;
        if value as f64 > known {
            self.add(value as f64 - known, 1, Kind::Counter);
        }
    }
}

impl HistogramFn for Sampled {
    fn record(&self, value: f64) {
        self.add(value, 1, Kind::Sample);
    }

    fn record_many(&self, value: f64, count: usize) {
        self.add(value, count as u64, Kind::Sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(telemetry: &Telemetry, report: impl FnOnce()) -> Snapshot {
        metrics::with_local_recorder(telemetry, report);
        telemetry.snapshot()
    }

    #[test]
    fn a_snapshot_has_all_reported_values() {
        let snapshot = report(&Telemetry::default(), || {
            metrics::counter!("c", "kind" => "x").increment(2);
            metrics::counter!("c", "kind" => "x").increment(4);
            metrics::gauge!("g").set(1.5);
            metrics::histogram!("h").record(3.0);
        });
        assert_eq!(snapshot.gauges[0], (Series::named("g"), 1.5));
        let (id, counter) = &snapshot.counters[0];
        assert_eq!(id.labels["kind"], "x");
        assert_eq!((counter.total_count, counter.total_sum), (2, 6.0));
        assert_eq!(snapshot.samples[0].1.total_sum, 3.0);
    }

    #[test]
    fn a_summary_has_mean_and_deviation() {
        let mut summary = Summary::default();
        for value in [2.0, 4.0, 4.0, 6.0] {
            summary.add(value, 1);
        }
        assert_eq!((summary.mean(), summary.min, summary.max, summary.rate()), (4.0, 2.0, 6.0, 1.6));
        assert!((summary.deviation() - 1.632_993).abs() < 1e-6);
    }

    #[test]
    fn the_current_interval_becomes_the_last_one() {
        let mut intervals = Intervals::default();
        intervals.now.summary.add(1.0, 1);
        intervals.advance_to(1);
        assert_eq!((intervals.last.summary.count, intervals.now.summary.count), (1, 0));
        intervals.now.summary.add(1.0, 2);
        intervals.advance_to(3);
        assert_eq!((intervals.last.summary.count, intervals.now.summary.count), (0, 0));
    }

    #[test]
    fn quantiles_are_accurate_to_seven_percent() {
        let quantiles = |values: &[f64]| {
            let mut intervals = Intervals::default();
            values.iter().for_each(|value| intervals.add(*value, 1, true));
            intervals.of(0).and_then(|summary| summary.quantiles)
        };
        let values: Vec<f64> = (1..=1_000).map(|value| f64::from(value) / 10.0).collect();
        let found = quantiles(&values).expect("values came in");
        for (found, exact) in found.into_iter().zip([50.0, 90.0, 99.0]) {
            assert!((found / exact - 1.0_f64).abs() < 0.07, "{found} instead of {exact}");
        }
        assert_eq!(quantiles(&[0.3]), Some([0.3; 3]));
    }

    #[test]
    fn series_above_the_limit_are_dropped_and_counted() {
        let snapshot = report(&Telemetry::default(), || {
            for at in 0..SERIES_MAX + 3 {
                metrics::gauge!(format!("g{at}")).set(1.0);
            }
        });
        let dropped = snapshot.gauges.iter().find(|(id, _)| id.name == "quorate.telemetry.dropped_series");
        assert_eq!(dropped.map(|(_, value)| *value), Some(3.0));
    }
}
