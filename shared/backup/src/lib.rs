//! Scheduled backups: saves a snapshot, verifies it, ships it with the operator's command, and removes the oldest ones.
//! Servers and `console backup` share this package, so the caller provides the archives, the command and the time.
//!
//! The file names in the directory are the whole state of the schedule. It therefore survives restarts, and holds among
//! servers that share the directory. A name has the cluster and the writer, so a schedule never counts or removes the
//! files of another one.

mod directory;
mod origin;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use shared_time::{WallTime, backoff};

use self::directory::{Directory, Kind};

pub const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The longest pause between two steps while nothing fails. It is short because the clock may be set, or the machine
/// suspended, during a pause.
pub const POLL_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);
/// The longest pause before a retry. It is long because each attempt may cost the leader a whole snapshot.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(600);

/// An error of a [`Source`].
pub type Cause = Box<dyn std::error::Error + Send + Sync>;
/// The chunks of a snapshot archive.
pub type Archive = BoxStream<'static, Result<Bytes, Cause>>;

/// Provides the cluster's snapshots, and runs the operator's command. An implementation must limit each of its waits.
pub trait Source: Sync {
    fn open(&self) -> BoxFuture<'_, Result<Archive, Cause>>;
    /// Runs the command with the path of a verified file.
    fn ship<'a>(&'a self, command: &'a str, file: &'a Path) -> BoxFuture<'a, Result<(), Cause>>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    pub directory: PathBuf,
    /// The time between two backups. With zero, a backup is always due.
    pub interval: Duration,
    /// The number of backups to keep, the newest included.
    pub retain: usize,
    pub command: Option<String>,
}

/// The kind of program that saves. Each kind counts, ships and removes only its own files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    Servers,
    /// The schedule of `console backup --interval`.
    Schedule,
    /// A single run of `console backup`.
    Single,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the datacenter {0:?} cannot be part of a file name")]
    Datacenter(String),
    #[error("take a snapshot")]
    Snapshot(#[source] Cause),
    #[error("verify the new backup")]
    Verify(#[from] shared_snapshot::Error),
    #[error("{operation} {}", path.display())]
    File { operation: &'static str, path: PathBuf, source: io::Error },
    /// The operator's command failed. The backup itself is saved and verified.
    #[error("ship {}", path.display())]
    Ship { path: PathBuf, source: Cause },
}

impl Error {
    fn is_disk_full(&self) -> bool {
        let Self::File { source, .. } = self else { return false };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

/// The backup schedule of one datacenter. It follows the cluster that its snapshots come from, and leaves the files of
/// an earlier one alone. Backups whose time is in the future are neither counted nor removed.
pub struct Schedule {
    settings: Settings,
    directory: Directory,
    /// The time of the last backup that this process has saved. It is remembered because the operator's command may
    /// have moved the file away.
    saved: Option<WallTime>,
    newest: Option<WallTime>,
    last_good: Option<WallTime>,
    /// Steps that have failed in a row.
    failures: u32,
}

impl Schedule {
    pub fn new(settings: Settings, datacenter: &str, writer: Writer) -> Result<Self, Error> {
        let directory = Directory::new(&settings.directory, datacenter, writer)?;
        Ok(Self { settings, directory, saved: None, newest: None, last_good: None, failures: 0 })
    }

    /// Names the cluster. Otherwise the schedule learns it from a snapshot, which its first step has to open.
    pub fn set_cluster(&mut self, id: &str) {
        if self.directory.set_cluster(id) {
            self.saved = None;
            self.newest = None;
            self.last_good = None;
        }
    }

    /// The start time of the last backup that was verified and, if the operator has configured a command, shipped by
    /// it.
    pub fn last_good(&self) -> Option<WallTime> {
        self.last_good
    }

    /// Reads the directory, and changes nothing in it.
    pub fn refresh(&mut self, now: WallTime) -> BoxFuture<'_, Result<(), Error>> {
        async move {
            let files = self.directory.list().await?;
            let is_past = |at: &WallTime| *at <= now;
            let is_good = |at: &WallTime| self.settings.command.is_none() || !files.contains(&(*at, Kind::Unshipped));
            let backups = files.iter().filter(|(_, kind)| *kind == Kind::Backup).map(|(at, _)| *at);
            self.saved = self.saved.filter(is_past);
            self.newest = backups.clone().chain(self.saved).filter(is_past).max();
            self.last_good = backups.filter(is_good).chain(self.last_good).filter(is_past).max();
            Ok(())
        }
        .boxed()
    }

    /// Saves a backup if one is due, and runs the operator's command on the newest backup unless that has succeeded
    /// before. Returns the file that this step has verified and shipped, if any.
    pub fn step<'a>(
        &'a mut self,
        source: &'a dyn Source,
        now: WallTime,
    ) -> BoxFuture<'a, Result<Option<PathBuf>, Error>> {
        async move {
            let result = self.try_step(source, now).await;
            self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
            result
        }
        .boxed()
    }

    /// The time until the next step.
    pub fn pause(&self, now: WallTime) -> Duration {
        let until_due = self.until_due(now);
        let Some(earlier_failures) = self.failures.checked_sub(1) else { return until_due.min(POLL_INTERVAL) };
        let longest = if until_due.is_zero() { self.settings.interval } else { until_due };
        backoff(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX.min(longest), earlier_failures)
    }

    fn until_due(&self, now: WallTime) -> Duration {
        let age = self.newest.map_or(Duration::MAX, |at| Duration::from_micros(now.micros_since(at)));
        self.settings.interval.saturating_sub(age)
    }

    async fn try_step(&mut self, source: &dyn Source, now: WallTime) -> Result<Option<PathBuf>, Error> {
        self.refresh(now).await?;
        if self.until_due(now).is_zero() {
            self.save(source, now).await?;
        }
        let shipped = self.ship_newest(source).await;
        // Old backups are pruned even if the operator's command has failed, so that a broken command cannot fill the
        // disk.
        let pruned = match self.saved {
            Some(verified) => self.directory.prune(verified, self.settings.retain).await,
            None => Ok(()),
        };
        shipped.and_then(|file| pruned.map(|()| file))
    }

    /// Saves a backup. If the disk is full, removes the backups that the new one would displace, and tries once more.
    async fn save(&mut self, source: &dyn Source, now: WallTime) -> Result<(), Error> {
        match self.try_save(source, now).await {
            Err(error) if error.is_disk_full() && self.directory.make_room(now, self.settings.retain).await? => {
                self.try_save(source, now).await
            }
            saved => saved,
        }
    }

    /// Saves a backup, unless the snapshot turns out to come from a cluster that has a recent one.
    async fn try_save(&mut self, source: &dyn Source, now: WallTime) -> Result<(), Error> {
        let (cluster, archive) = origin::identify(source.open().await.map_err(Error::Snapshot)?).await?;
        self.set_cluster(&cluster);
        self.refresh(now).await?;
        if self.until_due(now).is_zero() {
            self.directory.save(archive, now, self.settings.command.is_some()).await?;
            self.saved = Some(now);
            self.newest = self.saved;
        }
        Ok(())
    }

    async fn ship_newest(&mut self, source: &dyn Source) -> Result<Option<PathBuf>, Error> {
        let Some(at) = self.newest.filter(|at| Some(*at) > self.last_good) else { return Ok(None) };
        let path = self.directory.file(at, Kind::Backup);
        if let Some(command) = &self.settings.command {
            source.ship(command, &path).await.map_err(|source| Error::Ship { path: path.clone(), source })?;
            self.directory.remove(at, Kind::Unshipped).await?;
        }
        self.last_good = Some(at);
        Ok(Some(path))
    }
}
