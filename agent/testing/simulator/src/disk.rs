//! The disks of hosts. Files are real, but never synced: the kernel keeps what each unsynced write has replaced, and a
//! power failure puts any part of that back.
//!
//! Truncations and allocations of space count as durable at once. `directories` has the names of files, and `capacity`
//! the size of a disk.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::{Range, RangeInclusive};
use std::os::fd::RawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::Duration;

use libc::{EIO, ENOSPC};
use rand::RngExt;

use crate::chaos::preemption_point;
use crate::host::Host;
use crate::kernel::{self, Kernel, Result};
use crate::libc_calls::files::{close_real, metadata_of};
use crate::process::Process;
use crate::scheduler::{self, Wait};

/// The unit of atomic writes.
const SECTOR_BYTES: u64 = 512;
/// Linux writes a dirty page back after this time, also without a sync.
pub(crate) const WRITEBACK: Duration = Duration::from_secs(30);

/// The speed and the faults of a disk.
#[derive(Clone, Debug)]
pub struct Disk {
    pub sync_time: RangeInclusive<Duration>,
    /// Syncs do not return.
    pub hangs: bool,
    /// The disk hangs after this many further syncs, so that a test can cut the power at a chosen one.
    pub syncs_until_hang: Option<u32>,
    /// Writes that extend a file fail.
    pub is_full: bool,
    /// Overwrites need space too, as on ZFS and Btrfs: every write to a full disk fails.
    pub copies_on_write: bool,
    /// Syncs fail.
    pub is_broken: bool,
    /// Syncs report success without any effect.
    pub ignores_syncs: bool,
    /// The range of the probability that a power failure loses an unsynced change.
    pub loss: RangeInclusive<f64>,
}

impl Default for Disk {
    fn default() -> Self {
        let sync_time = Duration::from_micros(500)..=Duration::from_millis(2);
        Self {
            sync_time,
            hangs: false,
            syncs_until_hang: None,
            is_full: false,
            copies_on_write: false,
            is_broken: false,
            ignores_syncs: false,
            loss: 0.0..=1.0,
        }
    }
}

/// The writes to a file between the beginnings of two syncs.
pub(crate) struct DirtyFile {
    /// A descriptor of the kernel's own, which outlives renames and the writer.
    file: File,
    inode: u64,
    written_at: Duration,
    /// The time at which the first sync after these writes began.
    synced_from: Option<Duration>,
    durable_length: u64,
    /// The durable contents of the overwritten sectors, by offset.
    sectors: BTreeMap<u64, Vec<u8>>,
}

pub(crate) fn path_of(fd: RawFd) -> String {
    format!("/proc/self/fd/{fd}")
}

impl Kernel {
    /// Prepares for a write of these bytes of an open file.
    pub(crate) fn before_write(&mut self, fd: RawFd, bytes: Range<u64>) -> Result<()> {
        let Some(metadata) = metadata_of(fd).ok().filter(|it| it.is_file()) else { return Ok(()) };
        self.capacity().make_room(fd, &metadata, bytes.end)?;
        let now = self.now;
        let host = self.process().host;
        let host = self.host(host);
        if host.disk.is_full && (host.disk.copies_on_write || bytes.end > metadata.len()) {
            return Err(ENOSPC);
        }
        let known =
            host.dirty_files.iter().position(|dirty| dirty.inode == metadata.ino() && dirty.synced_from.is_none());
        let mut dirty = match known {
            Some(at) => host.dirty_files.remove(at),
            None => DirtyFile {
                file: File::options().read(true).write(true).open(path_of(fd)).map_err(|_| EIO)?,
                inode: metadata.ino(),
                written_at: now,
                synced_from: None,
                durable_length: metadata.len(),
                sectors: BTreeMap::new(),
            },
        };
        dirty.written_at = now;
        let first_sector = bytes.start - bytes.start % SECTOR_BYTES;
        let end = bytes.end.next_multiple_of(SECTOR_BYTES).min(dirty.durable_length).min(metadata.len());
        let mut replaced = vec![0; end.saturating_sub(first_sector) as usize];
        dirty.file.read_exact_at(&mut replaced, first_sector).map_err(|_| EIO)?;
        let offsets = (first_sector..).step_by(SECTOR_BYTES as usize);
        for (offset, sector) in offsets.zip(replaced.chunks(SECTOR_BYTES as usize)) {
            dirty.sectors.entry(offset).or_insert_with(|| sector.to_vec());
        }
        host.dirty_files.retain(|other| now - other.written_at < WRITEBACK);
        host.dirty_files.push(dirty);
        Ok(())
    }

    pub(crate) fn lose_unsynced_writes(&mut self, host: Host) {
        let now = self.now;
        let dirty_files = std::mem::take(&mut self.host(host).dirty_files);
        for dirty in dirty_files.into_iter().rev().filter(|dirty| now - dirty.written_at < WRITEBACK) {
            let loss = self.rng.random_range(self.hosts[host.0].disk.loss.clone());
            for (offset, sector) in &dirty.sectors {
                if self.rng.random_bool(loss) {
                    dirty.file.write_all_at(sector, *offset).expect("the real disk works");
                }
            }
            let length = dirty.file.metadata().expect("an open file").len();
            if length > dirty.durable_length && self.rng.random_bool(loss) {
                let kept = self.rng.random_range(dirty.durable_length..length);
                dirty.file.set_len(kept).expect("the real disk works");
            }
        }
    }

    /// Closes the real files of a process that has exited, which releases its locks.
    pub(crate) fn close_files_of(&mut self, process: Process) {
        self.files.extract_if(.., |_, owner| *owner == process).for_each(|(fd, _)| close_real(fd));
    }
}

/// Blocks for the time of a sync, and makes the changes durable that the file or directory had when the sync began.
pub(crate) fn sync(fd: RawFd) -> Result<()> {
    preemption_point();
    let inode = kernel::with(|_| metadata_of(fd))?.ino();
    let (host, began) = kernel::with(|kernel| (kernel.process().host, kernel.now));
    kernel::with(|kernel| {
        let disk = &mut kernel.host(host).disk;
        disk.hangs |= disk.syncs_until_hang == Some(0);
        disk.syncs_until_hang = disk.syncs_until_hang.and_then(|left| left.checked_sub(1));
        for dirty in kernel.host(host).dirty_files.iter_mut().filter(|dirty| dirty.inode == inode) {
            dirty.synced_from.get_or_insert(began);
        }
    });
    scheduler::sleep(kernel::with(|kernel| kernel.rng.random_range(kernel.hosts[host.0].disk.sync_time.clone())));
    while kernel::with(|kernel| kernel.host(host).disk.hangs) {
        scheduler::block(Wait::Disk(host), None);
    }
    kernel::with(|kernel| {
        let host = kernel.host(host);
        if host.disk.is_broken {
            return Err(EIO);
        }
        if !host.disk.ignores_syncs {
            host.dirty_files.retain(|dirty| dirty.inode != inode || dirty.synced_from.is_none_or(|from| from > began));
            host.dirty_entries.retain(|dirty| dirty.directory_inode != inode || dirty.changed_at > began);
        }
        Ok(())
    })
}
