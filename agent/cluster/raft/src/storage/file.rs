//! The file operations that the log and the snapshots need, on one flat directory of the file system or in memory
//! (`-dev`, tests). After a power loss, each unsynced page may be there or not: callers must cope with every
//! combination.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use agent_runtime::reclaim;
pub(crate) use agent_runtime::reclaim::is_no_space;
use parking_lot::{Mutex, MutexGuard, RwLock};
use shared_files::{Access, IfExists};

/// The largest removed file that is closed on the calling thread. The last close frees a file's pages and blocks, which
/// the log's thread must not wait for with a larger one.
const FREED_IN_PLACE_BYTES_MAX: u64 = 8 << 20;

/// A directory without subdirectories.
pub(crate) trait Disk: Send + Sync + 'static {
    /// File names in no particular order.
    fn list(&self) -> io::Result<Vec<String>>;
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>>;
    /// Creates a file of `size` allocated bytes that read as zero. Fails when the name is taken. A failure leaves no
    /// file.
    fn create(&self, name: &str, size: u64) -> io::Result<Arc<dyn File>>;
    /// Replaces the file `to` if there is one.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    fn sync(&self) -> io::Result<()>;
    /// The directory's path, for messages.
    fn place(&self) -> String;
    /// The free space of the file system with the room that undo gives up, if it reports any size. A quota may allow less.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
}

/// An open file. It can still be read after its name is removed.
pub(crate) trait File: Send + Sync {
    fn size(&self) -> io::Result<u64>;
    /// Reads fewer bytes than requested only at the end of the file.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize>;
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Extends the file to `size` bytes; the new ones are allocated and read as zero. A failure leaves the size
    /// unchanged.
    fn extend(&self, size: u64) -> io::Result<()>;
    fn sync(&self) -> io::Result<()>;
}

/// Runs file operations on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Fills `into`, or fails.
pub(crate) fn read_exact_at(file: &dyn File, offset: u64, into: &mut [u8]) -> io::Result<()> {
    if file.read_at(offset, into)? == into.len() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// A directory of the file system.
#[derive(Clone, Debug)]
pub(crate) struct RealDisk {
    dir: PathBuf,
}

impl RealDisk {
    /// Creates the directory and its parents if they are missing, durably.
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        let is_missing = |above: &&Path| !above.as_os_str().is_empty() && !above.exists();
        let missing: Vec<&Path> = dir.ancestors().take_while(is_missing).collect();
        for new in missing.iter().rev() {
            fs::create_dir(new)?;
            agent_runtime::atomic_file::sync_parent(new)?;
        }
        Ok(Self { dir })
    }
}

impl Disk for RealDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = fs::OpenOptions::new().read(true).write(true).open(self.dir.join(name))?;
        Ok(Arc::new(RealFile { file }))
    }

    fn create(&self, name: &str, size: u64) -> io::Result<Arc<dyn File>> {
        let path = self.dir.join(name);
        let file = reclaim::retry(|| shared_files::create(&path, Access::Owner, IfExists::Fail))?;
        let file = RealFile { file };
        if let Err(error) = file.extend(size) {
            // An error of this cleanup is ignored, so that the first error is reported.
            let _ = fs::remove_file(&path);
            return Err(error);
        }
        Ok(Arc::new(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.dir.join(from), self.dir.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.dir.join(name);
        let file = fs::File::open(&path);
        fs::remove_file(path)?;
        // On a full disk the space must be free before the next snapshot is tried, or the log takes it again.
        let may_wait = |bytes| bytes > FREED_IN_PLACE_BYTES_MAX && self.free_bytes().is_none_or(|free| free > bytes);
        if let Ok(file) = file
            && file.metadata().is_ok_and(|metadata| may_wait(metadata.len()))
        {
            // If no thread can be started, the file is closed on this one.
            let _ = agent_runtime::scope::spawn_thread("free-file", move || drop(file));
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        shared_files::sync_directory(&self.dir)
    }

    fn place(&self) -> String {
        self.dir.display().to_string()
    }

    fn free_bytes(&self) -> Option<u64> {
        Some(shared_files::space::free_bytes(&self.dir)?.saturating_add(reclaim::bytes()))
    }
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
}

impl File for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let mut read = 0;
        while let Some(rest) = into.get_mut(read..).filter(|rest| !rest.is_empty()) {
            match self.file.read_at(rest, offset + read as u64) {
                Ok(0) => break,
                Ok(some) => read += some,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(read)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        reclaim::retry(|| self.file.write_all_at(bytes, offset))
    }

    fn extend(&self, size: u64) -> io::Result<()> {
        let old = self.size()?;
        if size <= old {
            return Ok(());
        }
        match reclaim::retry(|| shared_files::space::allocate(&self.file, old, size - old)) {
            Ok(()) => Ok(()),
            // The file system cannot allocate ahead. A sparse file is as correct, only slower to sync.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => self.file.set_len(size),
            Err(error) => {
                // The part that was allocated is freed again, since space is short.
                let _ = self.file.set_len(old);
                Err(error)
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Files in memory.
#[derive(Clone, Default)]
pub(crate) struct MemoryDisk {
    files: Arc<Mutex<BTreeMap<String, Arc<MemoryFile>>>>,
}

impl MemoryDisk {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<MemoryFile>>> {
        self.files.lock()
    }
}

impl Disk for MemoryDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.lock().keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let file = self.lock().get(name).cloned();
        file.map(|f| f as Arc<dyn File>).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn create(&self, name: &str, size: u64) -> io::Result<Arc<dyn File>> {
        let mut files = self.lock();
        if files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = Arc::new(MemoryFile { bytes: RwLock::new((Vec::new(), size)) });
        files.insert(name.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.lock().remove(name).map(|_| ()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn place(&self) -> String {
        "memory".to_owned()
    }
}

/// The written bytes, and the size of the file: the rest reads as zeros and takes no memory.
struct MemoryFile {
    bytes: RwLock<(Vec<u8>, u64)>,
}

fn to_index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

impl File for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        let held = self.bytes.read();
        Ok(held.1.max(held.0.len() as u64))
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let size = self.size()?;
        let held = self.bytes.read();
        let wanted = to_index(size.saturating_sub(offset))?.min(into.len());
        let written = held.0.get(to_index(offset)?..).unwrap_or_default();
        let there = written.len().min(wanted);
        into[..there].copy_from_slice(&written[..there]);
        into[there..wanted].fill(0);
        Ok(wanted)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut held = self.bytes.write();
        let start = to_index(offset)?;
        let end = start + bytes.len();
        if held.0.len() < end {
            held.0.resize(end, 0);
        }
        held.0[start..end].copy_from_slice(bytes);
        Ok(())
    }

    fn extend(&self, size: u64) -> io::Result<()> {
        let mut held = self.bytes.write();
        held.1 = held.1.max(size);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
