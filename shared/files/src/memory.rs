//! The memory that this process may use, so that a reader can refuse a file instead of being killed over it.
//!
//! Only Linux tells the limits. Each estimate is a low one, so that a file that fits is not refused.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The memory that the trees of the parsers take for a number or a short string, as measured.
const VALUE_BYTES: u64 = 250;

type Reader<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// The host's memory, or the lowest limit of this process's control group and its parents.
pub fn physical_bytes() -> Option<u64> {
    physical(&read_text)
}

/// The physical memory, or half of a lower `ulimit`. Code, stacks and the reserves of allocators take the other half.
pub fn usable_bytes() -> Option<u64> {
    usable(&read_text)
}

/// The physical memory and the swap, or a lower `ulimit`.
pub fn limit_bytes() -> u64 {
    static LIMIT: LazyLock<Option<u64>> = LazyLock::new(|| limit(&read_text));
    LIMIT.unwrap_or(u64::MAX)
}

/// The memory that is free or can be reclaimed: the least of the host, this process's control group and its parents.
pub fn available_bytes() -> Option<u64> {
    available(&read_text)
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

/// Fails if a document in JSON, HCL or TOML cannot be parsed as a whole. Its tree may take hundreds of times its size.
pub fn require_for_tree(document: &[u8]) -> io::Result<()> {
    require(document.split(|byte| *byte == b'\n').map(weight).sum::<u64>() * VALUE_BYTES)
}

/// The memory for a line of a document, in [`VALUE_BYTES`]. It counts the signs that begin values, outside of strings.
fn weight(line: &[u8]) -> u64 {
    let mut weight = 0;
    let mut is_quoted = false;
    let mut bytes = line.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => _ = bytes.next(),
            _ if is_quoted => {}
            b',' | b'=' => weight += 1,
            b'[' | b'{' => weight += 2,
            // Each part of a dotted key is a table of TOML.
            b'.' => weight += 5,
            _ => {}
        }
    }
    weight
}

fn read_text(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// The number after the label that begins a line of a file.
fn number(read: Reader<'_>, path: &Path, label: &str) -> Option<u64> {
    read(path)?.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}

fn of_host(read: Reader<'_>, label: &str) -> Option<u64> {
    number(read, Path::new("/proc/meminfo"), label)?.checked_mul(1_024)
}

/// A control group that limits the memory of this process.
struct Group {
    limit: u64,
    /// The path of its `memory.stat`.
    statistics: PathBuf,
    /// The labels there of heap and `tmpfs`, which cannot be dropped like cached files.
    pinned: [&'static str; 2],
}

fn groups(read: Reader<'_>) -> Vec<Group> {
    let mut groups = Vec::new();
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let (root, file, pinned, own) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", own] => ("/sys/fs/cgroup", "memory.max", ["anon ", "shmem "], own),
            [_, "memory", own] => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", ["total_rss ", "total_shmem "], own)
            }
            _ => continue,
        };
        for name in Path::new(own.trim_start_matches('/')).ancestors() {
            let directory = Path::new(root).join(name);
            let limit = number(read, &directory.join(file), "");
            groups.extend(limit.map(|limit| Group { limit, statistics: directory.join("memory.stat"), pinned }));
        }
    }
    groups
}

fn available(read: Reader<'_>) -> Option<u64> {
    let left = |group: &Group| {
        let pinned = group.pinned.iter().filter_map(|label| number(read, &group.statistics, label));
        group.limit.saturating_sub(pinned.sum())
    };
    groups(read).iter().map(left).chain(of_host(read, "MemAvailable:")).min()
}

fn physical(read: Reader<'_>) -> Option<u64> {
    groups(read).iter().map(|group| group.limit).chain(of_host(read, "MemTotal:")).min()
}

/// The lower of `ulimit -v` and `ulimit -d`.
fn ulimit(read: Reader<'_>) -> Option<u64> {
    let of_process = |label| number(read, Path::new("/proc/self/limits"), label);
    ["Max address space", "Max data size"].into_iter().filter_map(of_process).min()
}

fn usable(read: Reader<'_>) -> Option<u64> {
    physical(read).into_iter().chain(ulimit(read).map(|bytes| bytes / 2)).min()
}

fn limit(read: Reader<'_>) -> Option<u64> {
    let with_swap = physical(read).map(|bytes| bytes.saturating_add(of_host(read, "SwapTotal:").unwrap_or(0)));
    with_swap.into_iter().chain(ulimit(read)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: (&str, &str) = ("/proc/meminfo", "MemTotal:       8 kB\nMemFree:        1 kB\nSwapTotal:  2 kB\n");

    fn reader(files: &[(&str, &str)]) -> impl Fn(&Path) -> Option<String> {
        move |path| files.iter().find(|(name, _)| Path::new(name) == path).map(|it| it.1.to_owned())
    }

    #[test]
    fn heap_and_tmpfs_of_a_control_group_are_not_available_but_its_cached_files_are() {
        let host = ("/proc/meminfo", "MemAvailable: 4 kB\n");
        let second_version = [
            ("/proc/self/cgroup", "0::/\n"),
            ("/sys/fs/cgroup/memory.max", "1000\n"),
            ("/sys/fs/cgroup/memory.stat", "anon_thp 1\nanon 100\nfile 900\nshmem 200\n"),
        ];
        let first_version = [
            ("/proc/self/cgroup", "4:memory:/a\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "rss 1\ntotal_cache 900\ntotal_rss 100\ntotal_shmem 200\n"),
        ];
        assert_eq!(available(&reader(&[host])), Some(4_096));
        for group in [second_version, first_version] {
            assert_eq!(available(&reader(&[&[host], &group[..]].concat())), Some(700));
        }
    }

    #[test]
    fn the_physical_memory_is_the_lowest_of_host_and_control_groups() {
        let unit = ("/proc/self/cgroup", "0::/system.slice/agent.service\n");
        let own = "/sys/fs/cgroup/system.slice/agent.service/memory.max";
        let first_version = ("/proc/self/cgroup", "5:cpu:/docker/a\n4:memory:/docker/a\n");
        let cases: [(&[(&str, &str)], _); 6] = [
            (&[], None),
            (&[HOST, unit, (own, "max\n")], Some(8_192)),
            (&[HOST, unit, (own, "9000\n")], Some(8_192)),
            (&[HOST, unit, (own, "4096\n")], Some(4_096)),
            (&[HOST, unit, (own, "4096\n"), ("/sys/fs/cgroup/system.slice/memory.max", "100\n")], Some(100)),
            (&[HOST, first_version, ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "200\n")], Some(200)),
        ];
        for (files, expected) in cases {
            assert_eq!(physical(&reader(files)), expected, "{files:?}");
        }
    }

    #[test]
    fn the_limit_includes_the_swap_and_obeys_ulimit() {
        let limits = "Max data size  unlimited  unlimited  bytes\nMax address space  5000  9000  bytes\n";
        assert_eq!(limit(&reader(&[])), None);
        assert_eq!(limit(&reader(&[HOST])), Some(10_240));
        assert_eq!(limit(&reader(&[HOST, ("/proc/self/limits", limits)])), Some(5_000));
    }

    #[test]
    fn at_most_half_of_a_ulimit_is_usable() {
        let cases = [
            ("Max address space  unlimited  unlimited  bytes\n", 8_192),
            ("Max address space  90000  90000  bytes\n", 8_192),
            ("Max data size  unlimited  unlimited  bytes\nMax address space  9000  90000  bytes\n", 4_500),
            ("Max data size  2000  2000  bytes\nMax address space  9000  9000  bytes\n", 1_000),
        ];
        for (limits, expected) in cases {
            assert_eq!(usable(&reader(&[HOST, ("/proc/self/limits", limits)])), Some(expected), "{limits}");
        }
    }

    #[test]
    fn signs_in_strings_take_no_memory() {
        for (line, expected) in [(r#"{"a": [1, 2]}"#, 5), (r#"a = "1.2, \"[x]\\", b"#, 2), ("a.b = 1", 6)] {
            assert_eq!(weight(line.as_bytes()), expected, "{line}");
        }
    }
}
