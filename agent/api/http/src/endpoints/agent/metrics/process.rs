//! Metrics of the process from `/proc`, under Prometheus' standard names. Missing values are omitted.

use agent_telemetry::{Series, Snapshot, Summary};
use rustix::process::{Resource, getrlimit};

/// Memory sizes in bytes.
pub(super) struct Memory {
    virtual_size: u64,
    pub(super) resident: u64,
    /// Resident memory that is not backed by files: heap and stacks.
    pub(super) anonymous: u64,
}

pub(super) fn memory() -> Option<Memory> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let page = rustix::param::page_size() as u64;
    let mut fields = text.split_whitespace().map_while(|field| field.parse::<u64>().ok()).map(|pages| pages * page);
    let virtual_size = fields.next()?;
    let resident = fields.next()?;
    let of_files = fields.next()?;
    Some(Memory { virtual_size, resident, anonymous: resident.saturating_sub(of_files) })
}

pub(super) fn add(snapshot: &mut Snapshot) {
    let mut gauge =
        |name: &str, value: Option<f64>| snapshot.gauges.extend(value.map(|value| (Series::named(name), value)));
    let memory = memory();
    gauge("process_resident_memory_bytes", memory.as_ref().map(|memory| memory.resident as f64));
    gauge("process_virtual_memory_bytes", memory.map(|memory| memory.virtual_size as f64));
    // Like the Go client of Prometheus, report the largest possible value if there is no limit.
    let limit = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
    gauge("process_virtual_memory_max_bytes", Some(limit as f64));
    gauge("process_open_fds", std::fs::read_dir("/proc/self/fd").ok().map(|all| all.count() as f64));
    gauge("process_max_fds", getrlimit(Resource::Nofile).current.map(|limit| limit as f64));
    let Some(times) = times() else { return };
    gauge("process_start_time_seconds", Some(times.started));
    let used = Summary { total_count: 1, total_sum: times.used, ..Summary::default() };
    snapshot.counters.push((Series::named("process_cpu_seconds_total"), used));
}

/// Times in seconds.
struct Times {
    /// CPU time.
    used: f64,
    /// Start time since 1970.
    started: f64,
}

fn times() -> Option<Times> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The program's name may contain spaces and parentheses.
    let (_, stat) = stat.rsplit_once(')')?;
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let field = |number: usize| stat.split_whitespace().nth(number - 3)?.parse::<f64>().ok().map(|value| value / ticks);
    let system = std::fs::read_to_string("/proc/stat").ok()?;
    let boot = system.lines().find_map(|line| line.strip_prefix("btime "))?.parse::<f64>().ok()?;
    Some(Times { used: field(14)? + field(15)?, started: boot + field(22)? })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn all_metrics_of_this_process_are_available() {
        let mut snapshot = Snapshot::default();
        add(&mut snapshot);
        assert_eq!(snapshot.gauges.len(), 6, "{:?}", snapshot.gauges);
        assert!(snapshot.gauges.iter().all(|(_, value)| *value > 0.0), "{:?}", snapshot.gauges);
        let started =
            snapshot.gauges.iter().find(|(series, _)| series.name == "process_start_time_seconds").expect("is there").1;
        let now = agent_runtime::clock::wall().micros() as f64 / 1e6;
        assert!((0.0..86_400.0).contains(&(now - started + 1.0)), "{started} at {now}");
        assert_eq!(snapshot.counters.len(), 1);
    }
}
