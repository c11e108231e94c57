//! The budget of the agent cache: `cache.max_bytes`, or else a share of the memory that this process may use.

use std::path::Path;

use agent_cache::AgentCache;
use agent_config::Config;

/// The default where the host does not tell its memory.
pub(super) const FALLBACK_BYTES: usize = 256 << 20;
/// The default is the memory divided by this.
const SHARE: usize = 4;

pub(super) fn new_cache(config: &Config) -> AgentCache {
    AgentCache::new(budget(config), config.use_streaming_backend && !config.server)
}

pub(super) fn budget(config: &Config) -> usize {
    let read = |path: &Path| std::fs::read_to_string(path).ok();
    config.limits.cache_max_bytes.unwrap_or_else(|| memory(read).map_or(FALLBACK_BYTES, |bytes| bytes / SHARE))
}

/// The host's memory, or the lowest limit of this process's control group and its parents.
fn memory(read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let meminfo = read(Path::new("/proc/meminfo")).unwrap_or_default();
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"));
    let total = total.and_then(|kibibytes| kibibytes.trim().parse::<usize>().ok()?.checked_mul(1_024));
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mut limits = Vec::from_iter(total);
    for line in groups.lines() {
        let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        let limit = |group: &Path| read(&Path::new(root).join(group).join(file))?.trim().parse::<usize>().ok();
        limits.extend(Path::new(group.trim_start_matches('/')).ancestors().filter_map(limit));
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_is_the_lowest_of_host_and_control_groups() {
        let host = ("/proc/meminfo", "MemTotal:       8 kB\nMemFree:        1 kB\n");
        let unit = ("/proc/self/cgroup", "0::/system.slice/agent.service\n");
        let own = "/sys/fs/cgroup/system.slice/agent.service/memory.max";
        let first_version = ("/proc/self/cgroup", "5:cpu:/docker/a\n4:memory:/docker/a\n");
        let cases: [(&[(&str, &str)], _); 6] = [
            (&[], None),
            (&[host, unit, (own, "max\n")], Some(8_192)),
            (&[host, unit, (own, "9000\n")], Some(8_192)),
            (&[host, unit, (own, "4096\n")], Some(4_096)),
            (&[host, unit, (own, "4096\n"), ("/sys/fs/cgroup/system.slice/memory.max", "100\n")], Some(100)),
            (&[host, first_version, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "200\n")], Some(200)),
        ];
        for (files, expected) in cases {
            let read = |path: &Path| files.iter().find(|(name, _)| Path::new(name) == path).map(|it| it.1.to_owned());
            assert_eq!(memory(read), expected, "{files:?}");
        }
    }
}
