//! A disk with realistic faults. A power failure keeps synced data and any part of the rest, also of directory entries.
//! The disk may be full, and a sync may fail. After a failed sync any part of the data is on disk; the rest
//! is lost, although reads still return it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::storage::file::{Disk, File};

/// Unit of atomic writes, smaller than on any real disk.
const ATOM_BYTES: usize = 16;

#[derive(Clone, Default)]
struct Content {
    now: Vec<u8>,
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
    is_size_durable: bool,
}

impl Content {
    fn of(bytes: Vec<u8>) -> Self {
        Self { durable: bytes.clone(), now: bytes, dirty: BTreeSet::new(), is_size_durable: true }
    }

    /// Writes those dirty units to the disk for which `reach` returns true.
    fn write_back(&self, disk: &mut Vec<u8>, mut reach: impl FnMut() -> bool) {
        disk.resize(self.now.len(), 0);
        for atom in &self.dirty {
            let range = atom * ATOM_BYTES..((atom + 1) * ATOM_BYTES).min(disk.len());
            if range.start < range.end && reach() {
                disk[range.clone()].copy_from_slice(&self.now[range]);
            }
        }
    }

    fn after_crash(&self, rng: &mut SmallRng) -> Vec<u8> {
        if !self.is_size_durable && rng.random_bool(0.5) {
            return Vec::new();
        }
        let mut bytes = self.durable.clone();
        let luck = rng.random_range(0.0..=1.0);
        self.write_back(&mut bytes, || rng.random_bool(luck));
        bytes
    }

    fn sync(&mut self, reach: impl FnMut() -> bool) {
        let mut durable = std::mem::take(&mut self.durable);
        self.write_back(&mut durable, reach);
        self.durable = durable;
        self.dirty.clear();
        self.is_size_durable = true;
    }
}

type Shared = Arc<Mutex<Content>>;
type Names = BTreeMap<String, Shared>;

/// The active faults of a disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    /// The disk is full.
    pub(crate) full: bool,
    pub(crate) next_sync_fails: bool,
}

struct Inner {
    /// The current directory entries, and those that survive a crash.
    now: Names,
    durable: Names,
    rng: SmallRng,
    faults: Faults,
}

/// The disk of a machine with all its directories.
pub(crate) struct CrashDisk(Mutex<Inner>);

impl CrashDisk {
    pub(crate) fn new(seed: u64) -> Arc<Self> {
        Self::of(Names::new(), seed)
    }

    fn of(names: Names, seed: u64) -> Arc<Self> {
        let rng = SmallRng::seed_from_u64(seed);
        let inner = Inner { now: names.clone(), durable: names, rng, faults: Faults::default() };
        Arc::new(Self(Mutex::new(inner)))
    }

    pub(crate) fn dir(self: &Arc<Self>, place: &str, name: &str) -> Arc<Dir> {
        Arc::new(Dir { disk: Arc::clone(self), place: format!("{place}/{name}"), prefix: format!("{name}/") })
    }

    /// Returns a possible state of the disk after a crash at this moment. This disk continues to work.
    pub(crate) fn crash(&self, rng: &mut SmallRng) -> Arc<Self> {
        self.0.lock().after_crash(rng)
    }

    pub(crate) fn harm(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.0.lock().faults);
    }
}

impl Inner {
    fn after_crash(&self, rng: &mut SmallRng) -> Arc<CrashDisk> {
        let mut after = Names::new();
        for name in self.now.keys().chain(self.durable.keys()) {
            let file = match (self.now.get(name), self.durable.get(name)) {
                (Some(new), Some(old)) if Arc::ptr_eq(new, old) => Some(new),
                (new, old) => [new, old][usize::from(rng.random_bool(0.5))],
            };
            if let Some(file) = file
                && !after.contains_key(name)
            {
                let bytes = file.lock().after_crash(rng);
                after.insert(name.clone(), Arc::new(Mutex::new(Content::of(bytes))));
            }
        }
        CrashDisk::of(after, rng.random())
    }

    fn room(&self) -> io::Result<()> {
        if self.faults.full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

fn eio() -> io::Error {
    io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error())
}

/// A directory on the disk.
pub(crate) struct Dir {
    disk: Arc<CrashDisk>,
    place: String,
    prefix: String,
}

impl Dir {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.disk.0.lock()
    }

    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn handle(&self, content: Shared) -> Arc<dyn File> {
        Arc::new(Handle { disk: Arc::clone(&self.disk), content })
    }
}

impl Disk for Dir {
    fn list(&self) -> io::Result<Vec<String>> {
        let inner = self.inner();
        Ok(inner.now.keys().filter_map(|name| name.strip_prefix(&self.prefix)).map(str::to_owned).collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let inner = self.inner();
        let file = inner.now.get(&self.path(name)).cloned().ok_or(io::ErrorKind::NotFound)?;
        drop(inner);
        Ok(self.handle(file))
    }

    fn create(&self, name: &str, size: u64) -> io::Result<Arc<dyn File>> {
        let mut inner = self.inner();
        if inner.now.contains_key(&self.path(name)) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        // An empty file needs no space.
        if size > 0 {
            inner.room()?;
        }
        let file = Arc::new(Mutex::new(Content::default()));
        file.lock().now.resize(size as usize, 0);
        inner.now.insert(self.path(name), Arc::clone(&file));
        drop(inner);
        Ok(self.handle(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut inner = self.inner();
        let file = inner.now.remove(&self.path(from)).ok_or(io::ErrorKind::NotFound)?;
        inner.now.insert(self.path(to), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut inner = self.inner();
        inner.now.remove(&self.path(name)).map(|_| ()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync(&self) -> io::Result<()> {
        let mut inner = self.inner();
        let here = |name: &String| name.starts_with(&self.prefix);
        let now: Vec<_> =
            inner.now.iter().filter(|(name, _)| here(name)).map(|(n, f)| (n.clone(), f.clone())).collect();
        inner.durable.retain(|name, _| !here(name));
        inner.durable.extend(now);
        Ok(())
    }

    fn place(&self) -> String {
        self.place.clone()
    }
}

struct Handle {
    disk: Arc<CrashDisk>,
    content: Shared,
}

impl Handle {
    fn put(&self, offset: usize, bytes: &[u8]) {
        let mut content = self.content.lock();
        let end = offset + bytes.len();
        if content.now.len() < end {
            content.now.resize(end, 0);
        }
        content.now[offset..end].copy_from_slice(bytes);
        content.dirty.extend(offset / ATOM_BYTES..end.div_ceil(ATOM_BYTES));
    }
}

impl File for Handle {
    fn size(&self) -> io::Result<u64> {
        Ok(self.content.lock().now.len() as u64)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let content = self.content.lock();
        let rest = content.now.get(offset as usize..).unwrap_or_default();
        let read = rest.len().min(into.len());
        into[..read].copy_from_slice(&rest[..read]);
        Ok(read)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let inner = self.disk.0.lock();
        let start = offset as usize;
        let end = offset as usize + bytes.len();
        if self.content.lock().now.len() < end {
            inner.room()?;
        }
        self.put(start, bytes);
        Ok(())
    }

    fn extend(&self, size: u64) -> io::Result<()> {
        let inner = self.disk.0.lock();
        let mut content = self.content.lock();
        if content.now.len() < size as usize {
            inner.room()?;
            content.now.resize(size as usize, 0);
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut inner = self.disk.0.lock();
        let mut content = self.content.lock();
        if std::mem::take(&mut inner.faults.next_sync_fails) {
            let rng = &mut inner.rng;
            content.sync(|| rng.random_bool(0.5));
            return Err(eio());
        }
        content.sync(|| true);
        Ok(())
    }
}
