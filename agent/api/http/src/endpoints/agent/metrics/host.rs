//! The gauges `consul.host.*`, which `telemetry.enable_host_metrics` turns on.

use std::collections::BTreeMap;

use agent_telemetry::INTERVAL;
use metrics::gauge;
use tokio_util::sync::CancellationToken;

use crate::endpoints::agent::host::Machine;

/// The memory gauges: the last part of each gauge's name, and the field of `/v1/agent/host` that supplies its value.
const MEMORY: [(&str, &str); 5] = [
    ("total", "total"),
    ("available", "available"),
    ("free", "free"),
    ("used", "used"),
    ("used_percent", "usedPercent"),
];
const DISK: [(&str, &str); 5] = [
    ("size", "total"),
    ("available", "free"),
    ("used", "used"),
    ("used_percent", "usedPercent"),
    ("inodes_percent", "inodesUsedPercent"),
];

/// The time counters of one CPU in `/proc/stat`. The guest columns are left out, because the user and nice columns
/// include them.
type Ticks = [u64; 8];

/// Records the gauges in each interval, until `end`.
pub async fn record_host_gauges(data_dir: Option<String>, end: CancellationToken) {
    let mut cpus = BTreeMap::new();
    while !end.is_cancelled() {
        record(data_dir.as_deref(), &mut cpus);
        end.run_until_cancelled(tokio::time::sleep(INTERVAL)).await;
    }
}

fn record(data_dir: Option<&str>, cpus: &mut BTreeMap<String, Ticks>) {
    let mut machine = Machine::default();
    gauge!("consul.host.uptime").set(machine.uptime_seconds().floor());
    let memory = machine.memory();
    for (name, field) in MEMORY {
        gauge!(format!("consul.host.memory.{name}")).set(memory[field].as_f64().unwrap_or_default());
    }
    if let Some(path) = data_dir {
        let disk = machine.disk(path);
        for (name, field) in DISK {
            gauge!(format!("consul.host.disk.{name}"), "path" => path.to_owned())
                .set(disk[field].as_f64().unwrap_or_default());
        }
    }
    for (cpu, ticks) in machine.read("/proc/stat").lines().filter_map(parse_cpu) {
        let before = cpus.insert(cpu.to_owned(), ticks).unwrap_or_default();
        for (name, percent) in cpu_percents(before, ticks) {
            gauge!(format!("consul.host.cpu.{name}"), "cpu" => cpu.to_owned()).set(percent);
        }
    }
}

/// Parses the line of one CPU in `/proc/stat`. None for other lines, and for the sum of all CPUs.
fn parse_cpu(line: &str) -> Option<(&str, Ticks)> {
    let mut words = line.split_whitespace();
    let name = words.next().filter(|name| name.starts_with("cpu") && *name != "cpu")?;
    Some((name, std::array::from_fn(|_| words.next().and_then(|word| word.parse().ok()).unwrap_or(0))))
}

fn cpu_percents(before: Ticks, now: Ticks) -> [(&'static str, f64); 5] {
    let spent: Ticks = std::array::from_fn(|at| now[at].saturating_sub(before[at]));
    let all: u64 = spent.iter().sum();
    let [user, _nice, system, idle, iowait, ..] = spent;
    [("user", user), ("system", system), ("idle", idle), ("iowait", iowait), ("total", all - idle)]
        .map(|(name, ticks)| (name, 100.0 * ticks as f64 / all.max(1) as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_shares_are_those_since_the_last_reading() {
        assert_eq!(parse_cpu("cpu  1 1 1 1 1 1 1 1"), None);
        let (_, now) = parse_cpu("cpu0 21 3 11 161 9 1 1 1 7 0").unwrap();
        assert_eq!(
            cpu_percents([1; 8], now),
            [("user", 10.0), ("system", 5.0), ("idle", 80.0), ("iowait", 4.0), ("total", 20.0)]
        );
    }
}
