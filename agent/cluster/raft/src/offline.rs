//! Reads `raft/` of a stopped server, in which HashiCorp's files may lie beside ours. The caller holds the lock of the
//! data directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_store::Store;

use crate::bootstrap::agreement;
use crate::recovery::{BATCH, CURRENT_PEERS, SURVIVOR, next_index, origin};
use crate::replica_check::quarantine;
use crate::storage::file::RealDisk;
use crate::storage::log::{self, OfflineLog};
use crate::storage::snapshot::{self, Snapshots};
use crate::types::{Payload, consul_index};

/// Quorate's own files and folders, relative to `dir`.
pub fn files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let fixed = ["log", agreement::NAME, CURRENT_PEERS, SURVIVOR, origin::FILE, quarantine::NAME].map(PathBuf::from);
    let snapshots = snapshot_names(dir)?.into_iter().map(|name| Path::new("snapshots").join(name));
    Ok(fixed.into_iter().chain(snapshots).filter(|name| dir.join(name).exists()).collect())
}

/// Whether there is an entry or a snapshot. Data that cannot be read counts as state.
pub fn has_state(dir: &Path) -> bool {
    let has_no_snapshot = snapshot_names(dir).is_ok_and(|names| names.is_empty());
    let has_no_entry =
        || !log::exists(&dir.join("log")) || open_log(dir).is_ok_and(|log| log.positions().last.is_none());
    !(has_no_snapshot && has_no_entry())
}

/// The state after the last entry that this server knew to be committed.
pub fn committed_state(dir: &Path) -> io::Result<Store> {
    let log = open_log(dir)?;
    let positions = log.positions();
    let disk = Arc::new(existing(dir.join("snapshots"))?);
    let newest = Snapshots::open(disk, positions.purged, |_| {}).map_err(io::Error::other)?.newest();
    let mut store = match &newest {
        Some(body) => Store::load(body.reader()).map_err(io::Error::other)?,
        None => Store::default(),
    };
    let start = next_index(newest.and_then(|body| body.meta.last));
    let end = next_index(positions.committed);
    for from in (start..end).step_by(BATCH as usize) {
        for entry in log.entries(from..end.min(from + BATCH))? {
            if let Payload::Normal(proposal) = entry.payload {
                store.apply(consul_index(entry.log_id.index), proposal.at, proposal.command.into_command());
            }
        }
    }
    Ok(store)
}

fn open_log(dir: &Path) -> io::Result<OfflineLog> {
    OfflineLog::open(&existing(dir.join("log"))?).map_err(io::Error::other)
}

fn snapshot_names(dir: &Path) -> io::Result<Vec<String>> {
    match existing(dir.join("snapshots")) {
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        disk => snapshot::names(&disk?),
    }
}

fn existing(dir: PathBuf) -> io::Result<RealDisk> {
    dir.metadata()?;
    RealDisk::open(dir)
}
