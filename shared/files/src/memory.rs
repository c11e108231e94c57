//! The memory that this process may use, so that a reader can refuse a file instead of being killed over it.
//!
//! Only Linux tells the limits. Each estimate is a low one, so that a file that fits is not refused.

use std::io::{self, ErrorKind};
use std::path::Path;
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

fn physical(read: Reader<'_>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mut limits = Vec::from_iter(of_host(read, "MemTotal:"));
    for line in groups.lines() {
        let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        let limit = |group: &Path| number(read, &Path::new(root).join(group).join(file), "");
        limits.extend(Path::new(group.trim_start_matches('/')).ancestors().filter_map(limit));
    }
    limits.into_iter().min()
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
