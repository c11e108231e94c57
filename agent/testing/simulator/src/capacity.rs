//! The size of a host's disk and memory. A host without one shows that of the real machine.
//!
//! A disk holds the files that its host has written, by their lengths, until they are removed. Memory is only a number
//! that programs can read: all hosts share one heap.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::os::fd::RawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use libc::{EIO, ENOSPC, O_PATH};

use crate::disk::path_of;
use crate::host::Host;
use crate::kernel::{self, Kernel, Result};

/// The unit in which files take space.
pub(crate) const BLOCK_BYTES: u64 = 4_096;

#[derive(Default)]
pub(crate) struct Capacity {
    disk_bytes: Option<u64>,
    memory_bytes: Option<u64>,
    /// The files on the disk, by inode. The descriptors are the kernel's own, and follow renames.
    files: BTreeMap<u64, File>,
}

/// The blocks of a disk.
pub(crate) struct Blocks {
    pub total: u64,
    pub free: u64,
}

impl Host {
    /// Sets the size of the disk, at any time. If the files are larger already, they stay, and the disk is full.
    pub fn set_disk_bytes(self, bytes: u64) {
        kernel::with(|kernel| kernel.host(self).capacity.disk_bytes = Some(bytes));
    }

    /// Sets the memory that the host reports, at any time. No allocation fails because of it.
    pub fn set_memory_bytes(self, bytes: u64) {
        kernel::with(|kernel| kernel.host(self).capacity.memory_bytes = Some(bytes));
    }
}

impl Kernel {
    /// The capacity of the calling thread's host.
    pub(crate) fn capacity(&mut self) -> &mut Capacity {
        let host = self.scheduler.current().host;
        &mut self.host(host).capacity
    }
}

impl Capacity {
    pub(crate) fn blocks(&mut self) -> Option<Blocks> {
        let total = self.disk_bytes? / BLOCK_BYTES;
        Some(Blocks { total, free: total.saturating_sub(self.count_used_blocks()) })
    }

    /// Counts an open file as one of this disk. Fails if the disk has no room for it to reach the length `end`.
    pub(crate) fn make_room(&mut self, fd: RawFd, file: &Metadata, end: u64) -> Result<()> {
        if !self.files.contains_key(&file.ino()) {
            self.count_used_blocks();
            let own = File::options().read(true).custom_flags(O_PATH).open(path_of(fd)).map_err(|_| EIO)?;
            self.files.insert(file.ino(), own);
        }
        let needed = end.div_ceil(BLOCK_BYTES).saturating_sub(file.len().div_ceil(BLOCK_BYTES));
        let lacks_room = needed > 0 && self.blocks().is_some_and(|blocks| blocks.free < needed);
        if lacks_room { Err(ENOSPC) } else { Ok(()) }
    }

    /// Also forgets the files that were removed.
    fn count_used_blocks(&mut self) -> u64 {
        let mut used = 0;
        self.files.retain(|_, file| {
            let metadata = file.metadata().expect("an open file");
            let exists = metadata.nlink() > 0;
            if exists {
                used += metadata.len().div_ceil(BLOCK_BYTES);
            }
            exists
        });
        used
    }

    /// The contents of a file in which Linux reports memory or its limits, if the host has a memory of its own.
    pub(crate) fn memory_file(&self, path: &Path) -> Option<String> {
        let kib = self.memory_bytes? >> 10;
        match path.to_str()? {
            "/proc/meminfo" => Some(format!("MemTotal: {kib} kB\nMemAvailable: {kib} kB\nSwapTotal: 0 kB\n")),
            "/proc/self/cgroup" | "/proc/self/limits" => Some(String::new()),
            _ => None,
        }
    }
}
