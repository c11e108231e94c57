//! Counts the writes at the end of a stopped HashiCorp server's Raft log, in either of its stores.

mod bolt;
#[cfg(test)]
mod tests;
mod wal;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use agent_state_file::kind;

/// The number by which hashicorp/raft marks a log entry as a command for the state machine.
const COMMAND: u64 = 0;
/// The flag in the first byte of a command by which Consul lets servers skip a command type that they do not know.
const IGNORE_IF_UNKNOWN: u8 = 0x80;
const FEDERATION_STATE: u8 = 30;
const VERIFIER_CHECKPOINT: u8 = 41;
/// The kinds of commands that even an idle cluster writes, and that do not count as writes.
const HOUSEKEEPING: [u8; 4] = [kind::TOMBSTONE, kind::COORDINATES, FEDERATION_STATE, VERIFIER_CHECKPOINT];

pub(crate) struct Tail {
    pub(crate) writes: u64,
    /// The latest modification time of the files that hold these entries.
    pub(crate) modified: SystemTime,
}

/// Reads the entries after `index`.
pub(crate) fn tail(raft_dir: &Path, index: u64) -> io::Result<Tail> {
    // Consul uses BoltDB whenever `raft.db` exists, whatever log store its configuration names.
    let bolt = raft_dir.join("raft.db");
    if bolt.exists() {
        let file = File::open(bolt)?;
        return Ok(Tail { writes: bolt::writes_after(&file, index)?, modified: file.metadata()?.modified()? });
    }
    let wal = raft_dir.join("wal");
    if wal.exists() { wal::tail(&wal, index) } else { Ok(Tail { writes: 0, modified: UNIX_EPOCH }) }
}

fn is_write(entry_type: u64, data: &[u8]) -> bool {
    entry_type == COMMAND && data.first().is_some_and(|kind| !HOUSEKEEPING.contains(&(kind & !IGNORE_IF_UNKNOWN)))
}

/// Reads a little-endian number of up to eight bytes.
fn number_at(file: &File, offset: u64, width: usize) -> io::Result<u64> {
    let mut bytes = [0; 8];
    file.read_exact_at(&mut bytes[..width], offset)?;
    Ok(u64::from_le_bytes(bytes))
}

fn bytes_at(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    /// The size limit of a log entry in Consul.
    const LENGTH_MAX: u64 = 64 << 20;
    if length > LENGTH_MAX {
        return Err(damaged());
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it is damaged, or has an unknown format")
}
