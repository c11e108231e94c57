//! Writes the snapshots of replaced states, and removes them after a week. Blocks on the disk.
//!
//! Each server writes the state of exactly that point of the log, so the file has every acknowledged write, and a
//! restore that fails changes no file. A server that crashes before its file is complete writes it in its replay.

use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::PathBuf;

use agent_archive::Export;
use agent_runtime::reclaim::{Reclaimable, is_no_space};
use agent_store::Store;
use shared_events::RaftState;
use shared_time::WallTime;

use crate::files::{Files, Name};

const AGE_MICROS_MAX: u64 = 7 * 24 * 3_600 * 1_000_000;
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(crate) enum KeepError {
    #[error("it runs with -dev, and so writes no state to a disk")]
    InMemory,
    #[error("the restore is more than a week old by its clock")]
    Expired,
    #[error("its disk lacks the room")]
    NoRoom,
    #[error("later restores came faster than its disk takes their states")]
    Overtaken,
    #[error("write {}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

/// Writes the snapshot of a state unless it is there, and returns its path.
pub(crate) fn write(files: &Files, state: &Store, raft: &RaftState, now: WallTime) -> Result<PathBuf, KeepError> {
    let at = state.time();
    let path = files.path(Name::State(at)).ok_or(KeepError::InMemory)?;
    if is_expired(at, now) {
        return Err(KeepError::Expired);
    }
    if files.size(Name::State(at)).is_some() {
        return Ok(path);
    }
    let written = write_new(files, state, raft);
    files.remove(Name::UnfinishedState(at));
    match written {
        Ok(()) => Ok(path),
        // The unfinished file has had to give up its room.
        Err(error) if is_no_space(&error) || error.kind() == ErrorKind::NotFound => Err(KeepError::NoRoom),
        Err(source) => Err(KeepError::Write { path, source }),
    }
}

/// Removes the snapshots that are a week old, and what a crash has left.
pub(crate) fn sweep(files: &Files, now: WallTime) {
    for name in files.names() {
        let is_over = match name {
            Name::State(at) => is_expired(at, now),
            Name::UnfinishedState(_) => true,
            Name::Keys(_) | Name::Heads(_) => false,
        };
        if is_over {
            files.remove(name);
        }
    }
}

fn is_expired(at: WallTime, now: WallTime) -> bool {
    now.micros_since(at) >= AGE_MICROS_MAX
}

/// The size of an archive is known only once it is written. One that exceeds the unused room is therefore measured
/// first, so that no other file goes in vain.
fn write_new(files: &Files, state: &Store, raft: &RaftState) -> io::Result<()> {
    let at = state.time();
    let name = Name::UnfinishedState(at);
    let export = Export::new(state);
    let write_within = |bytes_max| {
        files.create(name)?;
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, Measured { files, name, bytes: 0, bytes_max });
        let metadata = agent_snapshots::metadata(state, raft, export.last_index(), at);
        shared_snapshot::write(&mut out, metadata, at, |out| export.write(out))?;
        io::Result::Ok(out.into_inner()?.bytes)
    };
    let room = files.room();
    let unused = room.saturating_sub(files.bytes());
    let bytes = write_within(unused)?;
    if bytes > unused {
        files.remove(name);
        if !files.make_room(bytes, room, |name| !matches!(name, Name::Heads(_))) {
            return Err(ErrorKind::StorageFull.into());
        }
        write_within(u64::MAX)?;
    }
    files.finish(name, Name::State(at))
}

/// Counts all bytes, and writes those up to a limit.
struct Measured<'a> {
    files: &'a Files,
    name: Name,
    bytes: u64,
    bytes_max: u64,
}

impl Write for Measured<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes += bytes.len() as u64;
        if self.bytes <= self.bytes_max {
            self.files.append(self.name, bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
