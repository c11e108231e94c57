//! Starts a server from `bootstrap_snapshot`, on an empty directory or on that of a HashiCorp server.
//!
//! [`examine`] only reads, and [`begin`] touches only our own files, so Consul can still run here afterwards. Raft
//! calls [`complete`] when the cluster forms or adds this server.

use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use agent_archive::Unused;
use agent_config::Config;
use agent_raft::bootstrap::{Seed, Takeover};
use agent_raft::offline;
use agent_runtime::clock;
use agent_store::history::HistoryCommand;
use uuid::Uuid;

use crate::archive::{self, Archive};
use crate::error::{Error, unusable};
use crate::raft_dir::RaftDir;
use crate::{consul_log, read_format, stored_id, write_id};

/// The place from which a server gets its state.
#[derive(Default)]
pub enum Origin {
    /// The server uses its data directory, because there is no `bootstrap_snapshot` or its cluster has started from it.
    #[default]
    Directory,
    Snapshot(Box<BootstrapSnapshot>),
    /// The server gets its state from the leader: the snapshot file was deleted after its use, and the directory was
    /// emptied later.
    Leader,
}

impl Origin {
    pub(crate) fn snapshot(&self) -> Option<&BootstrapSnapshot> {
        if let Self::Snapshot(snapshot) = self { Some(snapshot) } else { None }
    }

    pub fn into_snapshot(self) -> Option<BootstrapSnapshot> {
        if let Self::Snapshot(snapshot) = self { Some(*snapshot) } else { None }
    }
}

/// The verified `bootstrap_snapshot` of a server without state.
pub struct BootstrapSnapshot {
    pub seed: Seed,
    /// The first digits of the snapshot file's SHA-256.
    pub fingerprint: String,
    pub index: u64,
    pub warnings: Vec<String>,
    /// The ID of the server in the snapshot that has this node's name. It is used if the data directory has no node ID.
    pub(crate) node_id: Option<Uuid>,
    /// The number of servers in the snapshot, if the configuration does not say how many servers to expect.
    pub implied_expect: Option<u32>,
}

/// Decides where the server's state comes from, without changing anything. A server's directory with Consul's data is
/// refused unless `bootstrap_snapshot` names a snapshot that is not behind that data. A leftover WAL of Consul beside
/// Quorate's own state needs no snapshot.
pub(crate) fn examine(data_dir: &Path, config: &Config) -> Result<Origin, Error> {
    let raft = RaftDir::of(data_dir);
    if !config.server {
        return raft.check_consul_stopped().map(|()| Origin::Directory);
    }
    let path = data_dir.to_owned();
    let handback = raft.handback()?;
    if handback.as_ref().is_some_and(|handback| !handback.is_complete) {
        return Err(Error::Interrupted { path });
    }
    let Some(file) = &config.bootstrap_snapshot else {
        return check_without_snapshot(&raft, handback.is_some()).map(|()| Origin::Directory);
    };
    let has_state = raft.has_own_state();
    if has_state && !raft.has_consul_data() {
        return check_has_started_from(&raft, file).map(|()| Origin::Directory);
    }
    let can_join = !config.bootstrap && !config.join_lan.retry.is_empty() && !raft.has_consul_data();
    if can_join && matches!(file.try_exists(), Ok(false)) {
        return Ok(Origin::Leader);
    }
    raft.check_consul_stopped()?;
    let archive = Archive::open(file)?;
    // Consul was started on a directory that has Quorate's state. That state is given up only for a snapshot with a
    // later index.
    if has_state && raft.own_index().is_ok_and(|own| archive.index() <= own) {
        return Err(Error::BothKinds { path });
    }
    // Allow for one more index if Consul has run: its first leader adds an entry to the snapshot that it was given.
    let handed_back = handback.as_ref().map_or(0, |handback| handback.index + u64::from(raft.has_consul_log()));
    archive.check_current(data_dir, handed_back.max(raft.consul_index()))?;
    let switched_off = if config.acl.enabled { 0 } else { archive.contents.access_control };
    let mut warnings = Vec::from_iter(Unused { switched_off, ..archive.contents.unused }.warning());
    warnings.extend(check_consul_log(&raft, &archive)?);
    let mut store = archive.to_store()?;
    for (prefix, limits) in handback.into_iter().flat_map(|handback| handback.histories) {
        if store.history_prefixes().all(|known| known.prefix != prefix) {
            warnings.push(format!("the history of {prefix:?} begins anew, since Consul has kept none"));
            store.apply(archive.index() + 1, clock::wall(), HistoryCommand::Enable { prefix, limits }.into());
        }
    }
    // Reuse the ID of the restored node with this name: with a new ID, this agent could not register under that name.
    let namesake = store.node_health(&config.node_name).and_then(|health| health.node.fields.id.parse().ok());
    let configured_id = config.node_id;
    Ok(Origin::Snapshot(Box::new(BootstrapSnapshot {
        node_id: namesake.filter(|id| archive.lists_server(*id)),
        implied_expect: implied_expect(data_dir, config, &archive)?,
        seed: Seed { store, takeover: Takeover::new(move || complete(&raft, configured_id)) },
        index: archive.index(),
        warnings,
        fingerprint: archive.fingerprint,
    })))
}

/// Makes the checks of a takeover that are possible before Consul has stopped and the snapshot is saved. Changes
/// nothing.
pub fn check_takeover(data_dir: &Path, config: &Config) -> Result<(), Error> {
    let raft = RaftDir::of(data_dir);
    let path = data_dir.to_owned();
    read_format(data_dir)?;
    if raft.handback()?.is_some_and(|handback| !handback.is_complete) {
        return Err(Error::Interrupted { path });
    }
    if raft.has_own_state() && !raft.has_consul_data() {
        return Err(Error::HasState { path });
    }
    let has_id = config.node_id.is_some() || stored_id(data_dir)?.is_some();
    if !has_id && !config.bootstrap && config.bootstrap_expect == 0 {
        return Err(Error::NoServerCount { file: config.bootstrap_snapshot.clone().unwrap_or_default() });
    }
    Ok(())
}

/// Refuses a snapshot if Consul's log has writes after it. Returns only a warning if the log cannot be read, or if
/// those writes may never have been committed, which the log does not record.
///
/// Entries that were under way when the cluster lost its quorum are harmless. A follower received such entries before
/// the snapshot was saved, so its log files are older than the snapshot. That test does not work on the server that
/// saved the snapshot, which went on writing its terms, so that server gets the warning too if it had followers.
fn check_consul_log(raft: &RaftDir, archive: &Archive) -> Result<Option<String>, Error> {
    let tail = match consul_log::tail(&raft.path, archive.index()) {
        Ok(tail) if tail.writes == 0 => return Ok(None),
        Ok(tail) => tail,
        Err(error) => return Ok(Some(format!("cannot tell whether Consul's log has later writes: {error}"))),
    };
    let writes = tail.writes;
    let saved_at = archive.metadata.time().and_then(|time| u64::try_from(time.micros()).ok()).unwrap_or(0);
    let had_stopped = tail.modified <= UNIX_EPOCH + Duration::from_micros(saved_at);
    let has_followers = archive.metadata.configuration.servers.len() > 1;
    if had_stopped || (has_followers && raft.consul_snapshots().contains(&archive.metadata.id)) {
        return Ok(Some(format!(
            "Consul's log has {writes} later writes; none was acknowledged if the leader saved the file after it lost its quorum"
        )));
    }
    Err(Error::LaterWrites { file: archive.path.clone(), path: raft.data_dir.clone(), writes })
}

/// Refuses a snapshot beside Raft state that has not come from it, since the operator expects its state.
fn check_has_started_from(raft: &RaftDir, file: &Path) -> Result<(), Error> {
    if matches!(file.try_exists(), Ok(false)) || raft.is_attempt_with(&archive::fingerprint(file)?) {
        return Ok(());
    }
    // A server that has joined the cluster later has no record of the file.
    let state =
        offline::committed_state(&raft.path).map_err(|it| unusable(&raft.data_dir, "read its Raft data", it))?;
    if !raft.has_attempt() && state.restore_index() == Archive::open(file)?.index() + 1 {
        return Ok(());
    }
    Err(Error::UnusedSnapshot { file: file.to_owned(), path: raft.data_dir.clone() })
}

fn check_without_snapshot(raft: &RaftDir, is_handed_back: bool) -> Result<(), Error> {
    let path = raft.data_dir.clone();
    if is_handed_back {
        return Err(Error::BothKinds { path });
    }
    if !raft.has_consul_data() {
        return Ok(());
    }
    let has_state = raft.has_own_state();
    // Earlier releases started beside Consul's WAL, so a WAL beside Quorate's state is only a leftover.
    let is_leftover = !raft.path.join("raft.db").exists() && has_state;
    if is_leftover {
        return Ok(());
    }
    Err(if has_state { Error::BothKinds { path } } else { Error::HashiCorp { path } })
}

/// Derives the number of servers to expect from the archive, because operators often remove `bootstrap_expect` once a
/// cluster has formed.
fn implied_expect(data_dir: &Path, config: &Config, archive: &Archive) -> Result<Option<u32>, Error> {
    if config.bootstrap || config.bootstrap_expect > 0 {
        return Ok(None);
    }
    let id = if config.node_id.is_some() { config.node_id } else { stored_id(data_dir)? };
    if !id.is_some_and(|id| archive.lists_server(id)) {
        return Err(Error::NoServerCount { file: archive.path.clone() });
    }
    let servers = &archive.metadata.configuration.servers;
    Ok(u32::try_from(servers.len()).ok())
}

/// Prepares the directory for a new log from the snapshot. A restart with the same snapshot file keeps the server's
/// bootstrap agreement and its vote.
pub(crate) fn begin(data_dir: &Path, snapshot: Option<&BootstrapSnapshot>) -> io::Result<()> {
    let raft = RaftDir::of(data_dir);
    let Some(snapshot) = snapshot else {
        // The record of a given-up attempt would later pass for proof that the state has come from that snapshot.
        let has_given_up = raft.has_attempt() && !raft.has_own_state();
        return if has_given_up { raft.forget_attempt() } else { Ok(()) };
    };
    if raft.has_own_state() {
        raft.set_own_aside(&raft.new_own_folder())?;
    }
    if raft.is_attempt_with(&snapshot.fingerprint) {
        return Ok(());
    }
    raft.discard_attempt()?;
    raft.record_attempt(&snapshot.fingerprint)
}

fn complete(raft: &RaftDir, configured_id: Option<Uuid>) -> io::Result<()> {
    let failed = |source| {
        io::Error::other(shared_text::error::chain(&unusable(&raft.data_dir, "set Consul's data aside", source)))
    };
    if let Some(folder) = raft.set_consul_aside().map_err(failed)? {
        tracing::info!(target: "agent.server", folder = %folder.display(), "set the Raft data of HashiCorp Consul aside");
    }
    // Write a configured node ID to the file `node-id`. Consul does not, so the file may hold an earlier ID, which
    // `unpack` would then look for.
    configured_id.map_or(Ok(()), |id| write_id(&raft.data_dir, id)).map_err(failed)?;
    raft.remove_handback().map_err(failed)?;
    agent_local::handover::remove_consul_files(&raft.data_dir).map_err(failed)
}
