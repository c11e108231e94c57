//! The files `before-restore-TIME.snap` in the data directory. Blocks on the disk.
//!
//! The time is that of the restore in the log, so all servers use one name, and a replay of the log finds its file.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use agent_archive::Export;
use agent_runtime::atomic_file::{self, Options};
use agent_store::Store;
use jiff::Timestamp;
use shared_events::RaftState;
use shared_files::Access;
use shared_snapshot::Metadata;
use shared_time::WallTime;

use crate::export::metadata;

const PREFIX: &str = "before-restore-";
const AGE_MICROS_MAX: u64 = 7 * 24 * 3_600 * 1_000_000;
/// The file is synced whenever it has grown by this much, because one large sync would stall the log on the same disk.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug, thiserror::Error)]
pub(crate) enum KeepError {
    #[error("it runs with -dev, and so writes no state to a disk")]
    InMemory,
    #[error("the restore is more than a week old by its clock")]
    Expired,
    #[error("the disk of {} lacks the room", .0.display())]
    NoRoom(PathBuf),
    #[error("write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("write the snapshot")]
    Thread(#[from] tokio::task::JoinError),
}

/// Writes the archive of the `replaced` state unless it is there, and returns its path.
pub(crate) fn write(
    data_dir: &Path,
    replaced: &Store,
    restored: &Store,
    raft: &RaftState,
    now: WallTime,
) -> Result<PathBuf, KeepError> {
    let at = replaced.time();
    if is_expired(at, now) {
        return Err(KeepError::Expired);
    }
    let path = file(data_dir, at);
    if !path.is_file() {
        let export = Export::new(replaced);
        let metadata = metadata(replaced, raft, export.last_index(), at);
        write_archive(&path, &export, metadata, at, room(data_dir, restored)).map_err(|source| {
            match source.kind() {
                ErrorKind::FileTooLarge | ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                    KeepError::NoRoom(data_dir.to_owned())
                }
                _ => KeepError::Write { path: path.clone(), source },
            }
        })?;
    }
    // The file of the previous restore is given up only for a complete one.
    remove(data_dir, |earlier| earlier < at);
    Ok(path)
}

/// Removes the files that are a week old.
pub(crate) fn sweep(data_dir: &Path, now: WallTime) {
    remove(data_dir, |at| is_expired(at, now));
}

fn is_expired(at: WallTime, now: WallTime) -> bool {
    now.micros_since(at) >= AGE_MICROS_MAX
}

fn file(data_dir: &Path, at: WallTime) -> PathBuf {
    data_dir.join(format!("{PREFIX}{}.snap", at.to_string().replace(['-', ':'], "")))
}

/// Removes the files with these times, and any unfinished one that a crash has left. A renamed file stays.
fn remove(data_dir: &Path, is_outdated: impl Fn(WallTime) -> bool) {
    let is_removed = |path: &PathBuf| {
        let (time, _) = path.file_name()?.to_str()?.strip_prefix(PREFIX)?.split_once(".snap")?;
        let at = WallTime::from_micros(time.parse::<Timestamp>().ok()?.as_microsecond());
        let complete = file(data_dir, at);
        Some(if *path == complete { is_outdated(at) } else { *path == complete.with_extension("snap.tmp") })
    };
    let paths = fs::read_dir(data_dir).into_iter().flatten().flatten().map(|entry| entry.path());
    for path in paths.filter(|path| is_removed(path) == Some(true)) {
        if let Err(error) = atomic_file::remove(&path) {
            let file = path.display();
            tracing::warn!(target: "agent.server.snapshot", %file, %error, "cannot remove an outdated snapshot");
        }
    }
}

/// The bytes that the file may take. It leaves room for two more Raft snapshots of the restored state, and half of the
/// rest for the log.
fn room(data_dir: &Path, restored: &Store) -> u64 {
    let Some(free_bytes) = shared_files::space::free_bytes(data_dir) else { return u64::MAX };
    free_bytes.saturating_sub(2 * restored.weight() as u64) / 2
}

fn write_archive(path: &Path, export: &Export, metadata: Metadata, at: WallTime, room: u64) -> io::Result<()> {
    // Only the owner may read the file, because an archive holds the secrets of all tokens.
    let options = Options { access: Access::Owner, is_synced: true };
    atomic_file::replace_with(path, options, |file| {
        let out = LimitedFile { file, room, unsynced_bytes: 0 };
        shared_snapshot::write(out, metadata, at, |out| export.write(out))
    })?;
    Ok(())
}

/// Fails with [`ErrorKind::FileTooLarge`] once its room is used up.
struct LimitedFile<'a> {
    file: &'a mut File,
    room: u64,
    unsynced_bytes: u64,
}

impl Write for LimitedFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len() as u64;
        self.room = self.room.checked_sub(length).ok_or(ErrorKind::FileTooLarge)?;
        self.file.write_all(bytes)?;
        self.unsynced_bytes += length;
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
