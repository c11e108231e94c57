//! The memory that this process may use, so that a reader can refuse a file instead of being killed over it.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::LazyLock;

/// The lowest of the host's memory and the limits of this process and its control groups. Only Linux tells them.
pub fn limit_bytes() -> u64 {
    static LIMIT: LazyLock<Option<u64>> = LazyLock::new(|| limit(&|path| std::fs::read_to_string(path).ok()));
    LIMIT.unwrap_or(u64::MAX)
}

/// Fails if work that needs this many bytes cannot fit.
pub fn require(bytes: u64) -> io::Result<()> {
    if bytes <= limit_bytes() {
        return Ok(());
    }
    let needed = bytes >> 20;
    let limit = limit_bytes() >> 20;
    let text =
        format!("it needs {needed} MiB of memory, and this process may use {limit} MiB; split it, or allow more");
    Err(io::Error::new(ErrorKind::OutOfMemory, text))
}

fn limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let number = |path: &Path, label: &str| {
        read(path)?.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse::<u64>().ok()
    };
    let kibibytes = |label| number(Path::new("/proc/meminfo"), label);
    let of_host = kibibytes("MemTotal:").map(|memory| (memory + kibibytes("SwapTotal:").unwrap_or(0)) << 10);
    let of_process = ["Max address space", "Max data size"].map(|label| number(Path::new("/proc/self/limits"), label));
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let group = groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let of_groups =
        Path::new(group).ancestors().map(|it| number(&Path::new("/sys/fs/cgroup").join(it).join("memory.max"), ""));
    of_groups.chain(of_process).chain([of_host]).flatten().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts() {
        let files = [
            ("/proc/meminfo", "MemTotal:  6 kB\nSwapTotal:  2 kB\n"),
            ("/proc/self/limits", "Max data size  unlimited  unlimited  bytes\nMax address space  5000  9000  bytes\n"),
            ("/proc/self/cgroup", "0::/a/b\n"),
            ("/sys/fs/cgroup/a/b/memory.max", "max\n"),
            ("/sys/fs/cgroup/a/memory.max", "3000\n"),
        ];
        for (count, expected) in [(0, None), (1, Some(8_192)), (4, Some(5_000)), (5, Some(3_000))] {
            let read =
                |path: &Path| Some(files[..count].iter().find(|(name, _)| path == Path::new(name))?.1.to_owned());
            assert_eq!(limit(&read), expected);
        }
    }
}
