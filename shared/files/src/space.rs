//! The space that new files may take.

use std::path::Path;

/// Files in memory may take one of this many parts of the available memory. The rest is for the heap, which grows with
/// them.
const PARTS_OF_AVAILABLE_MEMORY: u64 = 2;

/// The free space of a directory's file system, if it reports any size. A quota may allow less.
///
/// The files of a `tmpfs` count as the memory of their writer. Its size is often far above a container's limit, at which
/// the process is killed without an error.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    let of_disk = (disk.f_blocks > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize));
    let of_memory = is_in_memory(directory).then(crate::memory::available_bytes).flatten();
    of_disk.into_iter().chain(of_memory.map(|bytes| bytes / PARTS_OF_AVAILABLE_MEMORY)).min()
}

#[cfg(target_os = "linux")]
fn is_in_memory(directory: &Path) -> bool {
    const TMPFS_MAGIC: u32 = 0x0102_1994;
    const RAMFS_MAGIC: u32 = 0x8584_58f6;
    rustix::fs::statfs(directory).is_ok_and(|disk| matches!(disk.f_type as u32, TMPFS_MAGIC | RAMFS_MAGIC))
}

#[cfg(not(target_os = "linux"))]
fn is_in_memory(_: &Path) -> bool {
    false
}
