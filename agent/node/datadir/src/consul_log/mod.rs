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

/// Raft's type of an entry for the state machine.
const COMMAND: u64 = 0;
/// A flag in the first byte of a command.
const IGNORE_IF_UNKNOWN: u8 = 0x80;
const FEDERATION_STATE: u8 = 30;
const VERIFIER_CHECKPOINT: u8 = 41;
/// An idle cluster writes these kinds.
const HOUSEKEEPING: [u8; 4] = [kind::TOMBSTONE, kind::COORDINATES, FEDERATION_STATE, VERIFIER_CHECKPOINT];

pub(crate) struct Tail {
    pub(crate) writes: u64,
    /// The last change of the files that have them.
    pub(crate) modified: SystemTime,
}

/// Reads the entries after `index`.
pub(crate) fn tail(raft_dir: &Path, index: u64) -> io::Result<Tail> {
    // Consul: this file decides, whatever the configuration says.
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
    /// Consul's limit of an entry.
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
