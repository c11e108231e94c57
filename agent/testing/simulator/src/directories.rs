//! The creations, renames and removals of files that a power failure may undo, until their directory is synced.
//!
//! Only chaos mode records them. The names of directories, and moves to another directory, are durable at once.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use rand::RngExt;

use crate::disk::WRITEBACK;
use crate::host::Host;
use crate::kernel::{Kernel, Result};

/// One atomic change of a directory.
pub(crate) struct DirtyEntries {
    pub directory_inode: u64,
    pub changed_at: Duration,
    /// Each changed path, and a hard link to the file that it named before.
    previous: Vec<(PathBuf, Option<PathBuf>)>,
}

impl Kernel {
    /// Makes the system call `change`, which creates, renames or removes the files at these paths.
    pub(crate) fn change_entries<T>(&mut self, paths: &[&Path], change: impl FnOnce() -> Result<T>) -> Result<T> {
        let dirty = if self.is_chaotic { self.save_entries(paths) } else { None };
        let result = change()?;
        let host = self.process().host;
        self.host(host).dirty_entries.extend(dirty);
        Ok(result)
    }

    fn save_entries(&mut self, paths: &[&Path]) -> Option<DirtyEntries> {
        let paths: Vec<PathBuf> = paths.iter().map(|path| std::path::absolute(path).ok()).collect::<Option<_>>()?;
        let directory = paths.first()?.parent()?;
        if paths.iter().any(|path| path.is_dir() || path.parent() != Some(directory)) {
            return None;
        }
        let directory_inode = directory.metadata().ok()?.ino();
        let save = |path: PathBuf| {
            self.saved_entries_total += 1;
            let link = env::temp_dir().join(format!("simulation-entry-{}", self.saved_entries_total));
            let saved = fs::hard_link(&path, &link).ok().map(|()| link);
            (path, saved)
        };
        let previous = paths.into_iter().map(save).collect();
        Some(DirtyEntries { directory_inode, changed_at: self.now, previous })
    }

    /// Undoes the latest unsynced changes, since a file system's journal keeps their order.
    pub(crate) fn lose_unsynced_entries(&mut self, host: Host) {
        let dirty_entries = std::mem::take(&mut self.host(host).dirty_entries);
        for dirty in dirty_entries.into_iter().rev() {
            let loss = self.rng.random_range(self.hosts[host.0].disk.loss.clone());
            if self.now - dirty.changed_at >= WRITEBACK || !self.rng.random_bool(loss) {
                return;
            }
            for (path, saved) in dirty.previous {
                // An error is ignored, because the directory may have been moved or removed since.
                let _ = saved.map_or_else(|| fs::remove_file(&path), |saved| fs::rename(saved, &path));
            }
        }
    }
}
