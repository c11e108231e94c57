//! The backups that one writer has saved of one cluster, in a directory that others may share. A file gets the name of
//! a backup only when it is synced and verified.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, ErrorKind, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use jiff::Timestamp;
use shared_files::{Access, IfExists};
use shared_time::WallTime;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::{Archive, Error, Writer};

/// The limit of one operation, for a network file system that hangs. Verifying gigabytes fits in it.
const DISK_TIMEOUT: Duration = Duration::from_secs(600);
/// The length of a UUID.
const ID_CHARS_MAX: usize = 36;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Backup,
    /// A backup that is being written, or that a killed process left behind. A running writer holds a lock on it.
    Partial,
    /// An empty marker file: the operator's command has not succeeded yet for the backup with this time.
    Unshipped,
}

#[derive(Clone)]
pub(crate) struct Directory {
    path: PathBuf,
    datacenter: String,
    /// Empty while the cluster is unknown, so that no file is this writer's.
    cluster: String,
    writer: Writer,
}

impl Writer {
    fn name(self) -> &'static str {
        match self {
            Self::Servers => "servers",
            Self::Schedule => "schedule",
            Self::Single => "single",
        }
    }
}

impl Directory {
    pub(crate) fn new(path: &Path, datacenter: &str, writer: Writer) -> Result<Self, Error> {
        if !datacenter.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
            return Err(Error::Datacenter(datacenter.to_owned()));
        }
        // The path is made absolute because the operator's command may change its working directory.
        let path = std::path::absolute(path).map_err(failed("resolve", path))?;
        Ok(Self { path, datacenter: datacenter.to_owned(), cluster: String::new(), writer })
    }

    /// Turns to the files of this cluster. Returns false if they were in use already.
    pub(crate) fn set_cluster(&mut self, id: &str) -> bool {
        // The ID comes from a server, and must not lead out of the directory.
        let safe = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        let cluster: String = id.chars().map(safe).take(ID_CHARS_MAX).collect();
        let is_other = cluster != self.cluster;
        self.cluster = cluster;
        is_other
    }

    pub(crate) fn file(&self, at: WallTime, kind: Kind) -> PathBuf {
        let time = at.to_string().replace(['-', ':'], "");
        let stem = format!("quorate-{}-{time}-{}-{}", self.datacenter, self.cluster, self.writer.name());
        self.path.join(match kind {
            Kind::Backup => format!("{stem}.snap"),
            Kind::Partial => format!(".{stem}.partial"),
            Kind::Unshipped => format!(".{stem}.unshipped"),
        })
    }

    /// The regular files that have exactly the names of [`Self::file`].
    pub(crate) async fn list(&self) -> Result<BTreeSet<(WallTime, Kind)>, Error> {
        let directory = self.clone();
        let list = move |path: &Path| {
            let entries: Vec<_> = match fs::read_dir(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                entries => entries?.collect::<Result<_, _>>()?,
            };
            let files = entries.iter().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()));
            Ok(files.filter_map(|entry| directory.parse(&entry.path())).collect())
        };
        on_disk("list", &self.path, Box::new(list)).await
    }

    pub(crate) async fn save(&self, archive: Archive, at: WallTime, needs_shipping: bool) -> Result<(), Error> {
        on_disk("create", &self.path, Box::new(create_private_directory)).await?;
        for (at, kind) in self.list().await?.into_iter().filter(|(_, kind)| *kind == Kind::Partial) {
            // An error is ignored: a partial file that belongs to another user must not stop the backups.
            let _ = on_disk("remove", &self.file(at, kind), Box::new(remove_unless_locked)).await;
        }
        let partial = self.file(at, Kind::Partial);
        let file = Arc::new(on_disk("create", &partial, Box::new(create_locked)).await?);
        let result = match download(archive, &file, &partial).await {
            Ok(()) => self.publish(at, needs_shipping).await,
            failure => failure,
        };
        // Closing the file may block on the disk, so it happens off the task too. If the file cannot be removed, the
        // next backup removes it.
        let clean_up = move |path: &Path| {
            drop(file);
            fs::remove_file(path)
        };
        let _ = on_disk("remove", &partial, Box::new(clean_up)).await;
        result
    }

    /// Removes the backups before `verified` that exceed `retain`, and markers that have no backup.
    pub(crate) async fn prune(&self, verified: WallTime, retain: usize) -> Result<(), Error> {
        let mut older = self.list().await?;
        older.retain(|(at, kind)| *at < verified && *kind != Kind::Partial);
        let backups = older.iter().rev().filter(|(_, kind)| *kind == Kind::Backup);
        let kept: BTreeSet<WallTime> = backups.map(|(at, _)| *at).take(retain.saturating_sub(1)).collect();
        older.retain(|(at, _)| !kept.contains(at));
        let mut result = Ok(());
        for (at, kind) in older {
            // A file that cannot be removed does not stop the removal of the others.
            result = result.and(self.remove(at, kind).await);
        }
        result
    }

    /// Frees space by removing the backups that a new one at `now` would displace anyway, provided that a newer one is
    /// intact. Returns whether any was removed.
    pub(crate) async fn make_room(&self, now: WallTime, retain: usize) -> Result<bool, Error> {
        let files = self.list().await?;
        let backups = files.iter().rev().filter(|(at, kind)| *at <= now && *kind == Kind::Backup);
        let verify = |path: &Path| Ok(shared_snapshot::verify(&mut BufReader::new(File::open(path)?)).is_ok());
        let mut has_intact = false;
        let mut has_removed = false;
        for (newer, &(at, kind)) in backups.enumerate() {
            if !has_intact {
                // A failed read cannot be told from damage, so a file that fails verification is kept too.
                has_intact = on_disk("verify", &self.file(at, kind), Box::new(verify)).await.unwrap_or_default();
                continue;
            }
            // A file that cannot be removed does not stop the removal of the others.
            if newer + 1 >= retain && self.remove(at, kind).await.is_ok() {
                has_removed = true;
            }
        }
        Ok(has_removed)
    }

    pub(crate) async fn remove(&self, at: WallTime, kind: Kind) -> Result<(), Error> {
        let remove = |path: &Path| match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        };
        on_disk("remove", &self.file(at, kind), Box::new(remove)).await
    }

    fn parse(&self, path: &Path) -> Option<(WallTime, Kind)> {
        let (_, rest) = path.file_name()?.to_str()?.split_once(&format!("quorate-{}-", self.datacenter))?;
        let (time, _) = rest.split_once('-')?;
        let at = WallTime::from_micros(time.parse::<Timestamp>().ok()?.as_microsecond());
        let kind =
            [Kind::Backup, Kind::Partial, Kind::Unshipped].into_iter().find(|kind| self.file(at, *kind) == path)?;
        Some((at, kind))
    }

    async fn publish(&self, at: WallTime, needs_shipping: bool) -> Result<(), Error> {
        if needs_shipping {
            on_disk("create", &self.file(at, Kind::Unshipped), Box::new(|path| create_locked(path).map(drop))).await?;
        }
        let backup = self.file(at, Kind::Backup);
        on_disk("rename", &self.file(at, Kind::Partial), Box::new(move |path| fs::rename(path, backup))).await?;
        on_disk("sync", &self.path, Box::new(shared_files::sync_directory)).await
    }
}

/// Writes an archive, syncs it, and verifies the file.
async fn download(mut archive: Archive, file: &Arc<File>, path: &Path) -> Result<(), Error> {
    while let Some(chunk) = archive.try_next().await.map_err(Error::Snapshot)? {
        let mut file = Arc::clone(file);
        on_disk("write", path, Box::new(move |_| file.write_all(&chunk))).await?;
    }
    let mut file = Arc::clone(file);
    let verify = move |_: &Path| {
        file.sync_all()?;
        file.rewind()?;
        Ok(shared_snapshot::verify(&mut BufReader::new(file)))
    };
    on_disk("sync", path, Box::new(verify)).await??;
    Ok(())
}

type Work<T> = Box<dyn FnOnce(&Path) -> io::Result<T> + Send>;

/// Does the work on another thread, so that a slow disk delays no task.
fn on_disk<T: Send + 'static>(
    operation: &'static str,
    path: &Path,
    work: Work<T>,
) -> BoxFuture<'static, Result<T, Error>> {
    let failed = failed(operation, path);
    let path = path.to_owned();
    Box::pin(async move {
        let done = async { timeout(DISK_TIMEOUT, spawn_blocking(move || work(&path))).await?? };
        done.await.map_err(failed)
    })
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::File { operation, path, source }
}

fn create_private_directory(path: &Path) -> io::Result<()> {
    shared_files::create_directories(path, Access::Owner)
}

fn create_locked(path: &Path) -> io::Result<File> {
    let file = shared_files::create(path, Access::Owner, IfExists::Fail)?;
    // A failed lock is ignored. On a file system without locks a second writer may remove this file, and the rename
    // then reports that.
    let _ = file.try_lock();
    Ok(file)
}

fn remove_unless_locked(path: &Path) -> io::Result<()> {
    let is_in_use = matches!(File::options().write(true).open(path)?.try_lock(), Err(TryLockError::WouldBlock));
    if is_in_use { Ok(()) } else { fs::remove_file(path) }
}
