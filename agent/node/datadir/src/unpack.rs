//! `snapshot unpack`: hands the directory of a stopped server to Consul with the state of an archive, and takes it
//! back.
//!
//! Both operations mark the [`Handback`] as incomplete before they move a file. No Quorate agent starts then, and
//! either operation can finish what the other began. Both follow links, so root runs them as the directory's owner.

use std::path::{Path, PathBuf};
use std::{fs, io};

use agent_gossip::snapshot_format::prefer_clients;
use agent_runtime::atomic_file;
use agent_store::Store;
use uuid::Uuid;

use crate::archive::Archive;
use crate::error::{Error, unusable};
use crate::raft_dir::{Handback, RaftDir, rename};
use crate::{consul_snapshot, has_raft_log, lock, read_format, stored_id};

/// The result of [`unpack`].
pub struct Unpacked {
    pub index: u64,
    /// Where Quorate's Raft data was moved, if there was any.
    pub folder: Option<PathBuf>,
    pub warnings: Vec<String>,
}

/// Prepares the directory for Consul with the state of the archive. Returns `None`, and changes nothing, if that archive
/// was already unpacked here.
pub fn unpack(data_dir: &Path, archive: Archive) -> Result<Option<Unpacked>, Error> {
    let raft = RaftDir::of(data_dir);
    let no_server = || Error::NoServer { path: data_dir.to_owned() };
    let id = stored_id(data_dir)?.ok_or_else(no_server)?;
    let earlier = raft.handback()?;
    if earlier.as_ref().is_some_and(|earlier| earlier.is_complete && earlier.fingerprint == archive.fingerprint) {
        return Ok(None);
    }
    let is_interrupted = earlier.as_ref().is_some_and(|earlier| !earlier.is_complete);
    let awaits_consul = earlier.is_some() && !raft.has_consul_log();
    if !(has_raft_log(data_dir) || is_interrupted || awaits_consul) {
        return Err(no_server());
    }
    let _lock = lock(data_dir)?;
    read_format(data_dir)?;
    raft.check_consul_stopped()?;
    if !archive.lists_server(id) {
        return Err(Error::OtherCluster { file: archive.path, id });
    }
    archive.check_current(data_dir, earlier.as_ref().map_or(0, |earlier| earlier.index).max(raft.consul_index()))?;
    let mut folder = earlier.and_then(|earlier| earlier.folder);
    let mut warnings = Vec::new();
    if !is_interrupted && raft.has_own_state() {
        match raft.own_index() {
            Ok(index) => archive.check_current(data_dir, index)?,
            // Unreadable Raft data is only a warning, because damage may be the very reason for going back to Consul.
            Err(error) => warnings.push(format!("cannot tell whether the snapshot has all writes: {error}")),
        }
        folder = Some(raft.new_own_folder());
    }
    let store = archive.to_store()?;
    let index = archive.index();
    let histories = store.history_prefixes().map(|history| (history.prefix, history.limits)).collect();
    let mut handback =
        Handback { fingerprint: archive.fingerprint.clone(), index, folder, is_complete: false, histories };
    warnings.extend(handback.histories.keys().map(|prefix| format!("Consul drops the history of {prefix:?}")));
    let node = store.node_name_by_id(&id.to_string()).unwrap_or_default();
    let mut hand_back = || {
        warnings.extend(replace_data(&raft, &archive, &handback, node, is_interrupted)?);
        rejoin_through_clients(data_dir, id, &archive, &store)?;
        handback.is_complete = true;
        raft.record_handback(&handback)
    };
    hand_back().map_err(|source| unusable(data_dir, "unpack the snapshot", source))?;
    Ok(Some(Unpacked { index, folder: handback.folder.map(|folder| raft.path.join(folder)), warnings }))
}

/// Undoes `snapshot unpack`: puts Quorate's Raft data back, and sets Consul's aside. Returns whether anything changed.
pub fn undo_unpack(data_dir: &Path) -> Result<bool, Error> {
    let raft = RaftDir::of(data_dir);
    let no_server = || Error::NoServer { path: data_dir.to_owned() };
    stored_id(data_dir)?.ok_or_else(no_server)?;
    let handback = raft.handback()?;
    if handback.is_none() && !has_raft_log(data_dir) {
        return Err(no_server());
    }
    if handback.is_none() && !raft.has_consul_data() {
        return Ok(false);
    }
    let _lock = lock(data_dir)?;
    read_format(data_dir)?;
    raft.check_consul_stopped()?;
    let folder = handback.as_ref().and_then(|handback| handback.folder.clone());
    let is_set_aside = folder.as_ref().is_some_and(|folder| raft.path.join(folder).join("log").exists());
    if !is_set_aside && !raft.has_own_state() {
        return Err(no_server());
    }
    let undo = || {
        if let Some(handback) = handback.filter(|handback| handback.is_complete) {
            raft.discard_attempt()?;
            raft.record_handback(&Handback { is_complete: false, ..handback })?;
        }
        raft.set_consul_aside()?;
        folder.map_or(Ok(()), |folder| raft.put_own_back(&folder))?;
        raft.remove_handback()
    };
    undo().map(|()| true).map_err(|source| unusable(data_dir, "put its Raft data back", source))
}

/// Replaces Quorate's Raft data and registrations by their forms for Consul. Returns warnings about damaged
/// registrations.
fn replace_data(
    raft: &RaftDir,
    archive: &Archive,
    handback: &Handback,
    node: &str,
    is_resumed: bool,
) -> io::Result<Vec<String>> {
    // Write the snapshot before moving anything, so that a full disk leaves the directory as it was.
    let staged = raft.path.join("unpack.tmp");
    let name = consul_snapshot::write(archive, &staged)?;
    if !is_resumed {
        raft.discard_attempt()?;
    }
    raft.record_handback(handback)?;
    let warnings = agent_local::handover::export(&raft.data_dir, node)?;
    handback.folder.as_ref().map_or(Ok(()), |folder| raft.set_own_aside(folder))?;
    raft.set_consul_aside()?;
    rename(&staged, &raft.path.join("snapshots").join(name))?;
    Ok(warnings)
}

fn rejoin_through_clients(data_dir: &Path, own: Uuid, archive: &Archive, store: &Store) -> io::Result<()> {
    let path = data_dir.join("serf/local.snapshot");
    if !path.exists() {
        return Ok(());
    }
    let Some(own) = store.node_name_by_id(&own.to_string()) else { return Ok(()) };
    let servers = archive.metadata.configuration.servers.iter();
    let servers: Vec<&str> = servers.filter_map(|server| store.node_name_by_id(&server.id)).collect();
    prefer_clients(&fs::read(&path)?, own, &servers).map_or(Ok(()), |edited| atomic_file::replace(&path, &edited))
}
