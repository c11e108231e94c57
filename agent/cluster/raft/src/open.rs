//! Opens a server's Raft data on disk, and refuses to start if that is damaged or missing. `node` calls it before it
//! starts openraft.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_runtime::tasks::Tasks;
use openraft::storage::RaftLogStorage as _;

use super::bootstrap::Seed;
use super::bootstrap::agreement::Agreement;
use super::recovery::{Recovery, SURVIVOR};
use super::storage::file::{Disk, MemoryDisk, RealDisk, blocking};
use super::storage::log::{self, LogStore, RecoverError};
use super::storage::server_id;
use super::storage::snapshot::{self, Snapshots};
use super::transport::incoming_snapshot::IncomingSnapshot;
use super::types::{ServerId, Vote};
use super::{OpenError, Options};

/// A server's Raft data, opened.
pub(super) struct Storage {
    pub(super) log: LogStore,
    pub(super) snapshots: Arc<Snapshots>,
    pub(super) incoming: IncomingSnapshot,
    pub(super) agreement: Agreement,
    pub(super) seed: Option<Seed>,
    /// A `peers.json` has replaced the configuration at this start.
    pub(super) is_recovered: bool,
    /// It has done so at this start or an earlier one.
    pub(super) is_survivor: bool,
}

/// Opens log and snapshots below `options.dir`, or in memory, and recovers the configuration from `peers.json` if there
/// is one.
pub(super) async fn open(options: &Options, tasks: &Tasks) -> Result<Storage, OpenError> {
    let stop = tasks.clone();
    let on_failure = Box::new(move |text: &str| stop.fail(text));
    let dir = options.dir.clone();
    let node_id = options.node_id;
    // The outer error is the thread's, the inner one the storage's.
    let opened = blocking(move || Ok(open_dir(dir, node_id, on_failure))).await;
    let (storage, cut_bytes, recovery) =
        opened.map_err(|e| OpenError::Refused(format!("open the Raft log: {e}")))??;
    if cut_bytes > 0 {
        tracing::warn!(target: "agent.server.raft", bytes = cut_bytes, "log ended in a write that was never synced, cut");
    }
    if let Some(recovery) = recovery {
        recovery.perform(options.node_id.into(), &options.node_name, &storage.log, &storage.snapshots).await?;
    }
    let dir = options.dir.clone().unwrap_or_default();
    adopt_snapshot_term(&storage).await.map_err(|source| OpenError::Io { dir, source })?;
    Ok(storage)
}

/// Raises the stored vote to the term of the newest snapshot. A copy of a running server can have a snapshot of a later
/// term than its log, and that term must not get a second leader.
async fn adopt_snapshot_term(storage: &Storage) -> std::io::Result<()> {
    let Some(last) = storage.snapshots.newest().and_then(|body| body.openraft_meta().last_log_id) else {
        return Ok(());
    };
    let term = last.leader_id.term;
    if storage.log.vote().map_or(0, |vote| vote.leader_id.term) < term {
        storage.log.clone().save_vote(&Vote::new(term, ServerId::default())).await?;
    }
    Ok(())
}

/// Also returns the number of bytes of an unsynced tail that were cut off the log.
fn open_dir(
    dir: Option<PathBuf>,
    node_id: uuid::Uuid,
    on_failure: log::OnFailure,
) -> Result<(Storage, u64, Option<Recovery>), OpenError> {
    // The server's ID is beside `raft/`, so that a log is known to be missing when all of `raft/` is gone.
    let data_dir = dir.as_deref().and_then(Path::parent).filter(|data_dir| !data_dir.as_os_str().is_empty());
    let io = |source| OpenError::Io { dir: dir.clone().unwrap_or_default(), source };
    let previous_id = data_dir.map(server_id::read).transpose().map_err(io)?.flatten();
    // A missing log is detected before any directory is created.
    if let (Some(_), Some(missing)) = (previous_id, dir.as_ref().map(|dir| dir.join("log")).filter(|log| !log.exists()))
    {
        return Err(OpenError::Damaged(log::describe_missing(&missing.display().to_string())));
    }
    let recovery = match &dir {
        Some(dir) => Recovery::find(dir, log::exists(&dir.join("log")))?,
        None => None,
    };
    let (log_disk, snapshot_disk, segment_bytes): (Arc<dyn Disk>, Arc<dyn Disk>, u64) = match &dir {
        Some(dir) => {
            let open = |name| {
                let source = |source| OpenError::Io { dir: dir.clone(), source };
                RealDisk::open(dir.join(name)).map(Arc::new).map_err(source)
            };
            (open("log")?, open("snapshots")?, log::SEGMENT_BYTES)
        }
        None => (Arc::new(MemoryDisk::default()), Arc::new(MemoryDisk::default()), log::SEGMENT_BYTES_IN_MEMORY),
    };
    let agreement = Agreement::open(dir.as_deref()).map_err(io)?;
    let is_log_expected = previous_id.is_some();
    let is_log_missing = !is_log_expected && log::is_missing(&*log_disk).map_err(io)?;
    if is_log_missing && !snapshot::names(&*snapshot_disk).map_err(io)?.is_empty() {
        return Err(OpenError::Damaged(format!(
            "the Raft log in {} is gone, but there are snapshots in {}; nothing was changed. Restore the data \
             directory from a backup, or, where other servers have the data, remove this server from the \
             configuration, move the contents of its data directory aside and let it join again",
            log_disk.place(),
            snapshot_disk.place()
        )));
    }
    let (log, cut_bytes) =
        LogStore::open(log_disk, segment_bytes, is_log_expected, on_failure).map_err(|error| match error {
            RecoverError::Io(source) => io(source),
            RecoverError::Damaged(text) => OpenError::Damaged(text),
        })?;
    let log_damage = |text: &str| {
        tracing::error!(target: "agent.server.raft", "skipped a damaged snapshot: {text}");
    };
    let mut incoming = IncomingSnapshot::new(Arc::clone(&snapshot_disk));
    incoming.discard().map_err(io)?;
    let snapshots = Snapshots::open(snapshot_disk, log.purged(), log_damage).map_err(|error| match error {
        snapshot::OpenSnapshotsError::Io(source) => io(source),
        snapshot::OpenSnapshotsError::Refused(text) => OpenError::Damaged(text),
    })?;
    if let Some(data_dir) = data_dir {
        server_id::write(data_dir, node_id).map_err(io)?;
    }
    let is_recovered = recovery.is_some();
    let is_survivor = is_recovered || dir.is_some_and(|dir| dir.join(SURVIVOR).exists());
    let snapshots = Arc::new(snapshots);
    let storage = Storage { log, snapshots, incoming, agreement, seed: None, is_recovered, is_survivor };
    Ok((storage, cut_bytes, recovery))
}
