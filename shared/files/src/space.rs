//! The space that new files may take.
//!
//! Free space and allocations go through the C library, where the simulator sees them. rustix would call the kernel.

use std::fs::File;
use std::io;
use std::path::Path;

/// Files in memory may take one of this many parts of the available memory. The rest is for the heap, which grows with
/// them.
const PARTS_OF_AVAILABLE_MEMORY: u64 = 2;

/// The free space of a directory's file system, if it reports any size. A quota may allow less.
///
/// The files of a `tmpfs` count as the memory of their writer. Its size is often far above a container's limit, at which
/// the process is killed without an error.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = nix::sys::statvfs::statvfs(directory).ok()?;
    #[allow(clippy::useless_conversion, reason = "these numbers have 32 bits on some systems")]
    let [free_blocks, block_bytes] = [u64::from(disk.blocks_available()), u64::from(disk.fragment_size())];
    let of_disk = (disk.blocks() > 0).then(|| free_blocks.saturating_mul(block_bytes));
    let of_memory = is_in_memory(directory).then(crate::memory::available_bytes).flatten();
    of_disk.into_iter().chain(of_memory.map(|bytes| bytes / PARTS_OF_AVAILABLE_MEMORY)).min()
}

/// Allocates `length` bytes of a file from `offset` on. Fails with `Unsupported` if the file system cannot do so.
pub fn allocate(file: &File, offset: u64, length: u64) -> io::Result<()> {
    use rustix::io::{Errno, retry_on_intr};
    match retry_on_intr(|| fallocate(file, offset, length)) {
        Err(errno) if [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS].contains(&errno) => {
            Err(io::ErrorKind::Unsupported.into())
        }
        result => Ok(result?),
    }
}

#[cfg(target_os = "linux")]
fn fallocate(file: &File, offset: u64, length: u64) -> rustix::io::Result<()> {
    use rustix::io::Errno;
    let signed = |bytes: u64| bytes.try_into().map_err(|_| Errno::FBIG);
    nix::fcntl::fallocate(file, nix::fcntl::FallocateFlags::empty(), signed(offset)?, signed(length)?)
        .map_err(|errno| Errno::from_raw_os_error(errno as i32))
}

#[cfg(not(target_os = "linux"))]
fn fallocate(file: &File, offset: u64, length: u64) -> rustix::io::Result<()> {
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), offset, length)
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
