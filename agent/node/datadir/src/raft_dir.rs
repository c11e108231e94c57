//! The directory `raft/`, where the data of a Consul server and of a Quorate server can lie side by side: each ignores
//! the other's files.
//!
//! Data is set aside file by file and within `raft/`, which may be a mount point. An interrupted move can be repeated.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use agent_archive::Export;
use agent_raft::{offline, server_id};
use agent_runtime::atomic_file::{self, sync_parent};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use shared_api::kv_history::Limits;

use crate::error::{Error, unusable};

const SET_ASIDE: &str = "set-aside";
const HANDBACK: &str = "handback.json";
/// The file that holds the fingerprint of the `bootstrap_snapshot` with which the server last started without state.
const ATTEMPT: &str = "bootstrap-snapshot";
const CONSUL_LOGS: [&str; 2] = ["wal", "raft.db"];
/// The BoltDB files of Consul. BoltDB locks them while they are open, which reveals a running Consul.
const CONSUL_LOCKS: [&str; 2] = ["wal/wal-meta.db", "raft.db"];

/// The record that `snapshot unpack` leaves in the directory. It stays until Quorate uses the directory again.
#[derive(Serialize, Deserialize)]
pub(crate) struct Handback {
    pub(crate) fingerprint: String,
    pub(crate) index: u64,
    /// Where Quorate's Raft data was moved, relative to `raft/`; `None` if there was no state.
    pub(crate) folder: Option<PathBuf>,
    /// False while `snapshot unpack`, or its undoing, is moving files.
    pub(crate) is_complete: bool,
    /// The prefixes that had a history, which the next takeover enables again.
    #[serde(default)]
    pub(crate) histories: BTreeMap<String, Limits>,
}

pub(crate) struct RaftDir {
    pub(crate) data_dir: PathBuf,
    pub(crate) path: PathBuf,
}

impl RaftDir {
    pub(crate) fn of(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned(), path: data_dir.join("raft") }
    }

    pub(crate) fn has_own_state(&self) -> bool {
        offline::has_state(&self.path)
    }

    /// The index of the last committed change in Quorate's Raft data.
    pub(crate) fn own_index(&self) -> io::Result<u64> {
        Ok(Export::new(&offline::committed_state(&self.path)?).last_index())
    }

    pub(crate) fn has_consul_log(&self) -> bool {
        has_consul_log(&self.path)
    }

    pub(crate) fn has_consul_data(&self) -> bool {
        self.has_consul_log() || !self.consul_snapshots().is_empty()
    }

    /// The index of Consul's newest snapshot; 0 without one.
    pub(crate) fn consul_index(&self) -> u64 {
        self.consul_snapshots().iter().filter_map(|name| snapshot_index(name)).max().unwrap_or(0)
    }

    pub(crate) fn consul_snapshots(&self) -> Vec<String> {
        folders(&self.path.join("snapshots")).into_iter().filter(|name| snapshot_index(name).is_some()).collect()
    }

    pub(crate) fn check_consul_stopped(&self) -> Result<(), Error> {
        let is_locked = |file: File| flock(&file, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK);
        if CONSUL_LOCKS.iter().any(|name| File::open(self.path.join(name)).is_ok_and(is_locked)) {
            return Err(Error::ConsulRuns { path: self.data_dir.clone() });
        }
        Ok(())
    }

    /// Moves Consul's Raft data aside. Returns its new place, if there was any data.
    pub(crate) fn set_consul_aside(&self) -> io::Result<Option<PathBuf>> {
        if !self.has_consul_data() {
            return Ok(None);
        }
        let last = self.path.join(numbered(self.last_number(), "consul"));
        let is_interrupted = last.exists() && !has_consul_log(&last);
        let folder = if is_interrupted { last } else { self.path.join(numbered(self.last_number() + 1, "consul")) };
        // Move the log last: without its log, Consul would start from an old snapshot and report nothing.
        let snapshots = self.consul_snapshots().into_iter().map(|name| Path::new("snapshots").join(name));
        let logs = CONSUL_LOGS.into_iter().map(PathBuf::from).filter(|name| self.path.join(name).exists());
        for name in snapshots.chain(logs) {
            rename(&self.path.join(&name), &folder.join(&name))?;
        }
        Ok(Some(folder))
    }

    /// Returns an unused folder, relative to `raft/`, in which Quorate's Raft data can be set aside.
    pub(crate) fn new_own_folder(&self) -> PathBuf {
        numbered(self.last_number() + 1, "quorate")
    }

    fn last_number(&self) -> u64 {
        let names = folders(&self.path.join(SET_ASIDE));
        names.iter().filter_map(|name| name.split_once('-')?.0.parse::<u32>().ok()).max().unwrap_or(0).into()
    }

    pub(crate) fn set_own_aside(&self, folder: &Path) -> io::Result<()> {
        self.forget_own_log()?;
        move_own(&self.path, &self.path.join(folder))
    }

    pub(crate) fn put_own_back(&self, folder: &Path) -> io::Result<()> {
        move_own(&self.path.join(folder), &self.path)
    }

    /// Removes the files which show that this directory had a Raft log, so that the next start creates a new log
    /// instead of reporting a lost one.
    fn forget_own_log(&self) -> io::Result<()> {
        self.forget_attempt()?;
        atomic_file::remove(&self.data_dir.join(server_id::NAME))
    }

    /// Removes what an earlier start has left without ever getting cluster state: an empty Raft log, the bootstrap
    /// agreement with the other servers, and Quorate's copies of Consul's registrations.
    pub(crate) fn discard_attempt(&self) -> io::Result<()> {
        if self.has_own_state() {
            return Ok(());
        }
        if self.has_consul_data() {
            agent_local::handover::remove_own_files(&self.data_dir)?;
        }
        self.forget_own_log()?;
        for name in offline::files(&self.path)? {
            let path = self.path.join(name);
            if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
        }
        Ok(())
    }

    pub(crate) fn has_attempt(&self) -> bool {
        self.path.join(ATTEMPT).exists()
    }

    pub(crate) fn forget_attempt(&self) -> io::Result<()> {
        atomic_file::remove(&self.path.join(ATTEMPT))
    }

    pub(crate) fn is_attempt_with(&self, fingerprint: &str) -> bool {
        fs::read_to_string(self.path.join(ATTEMPT)).is_ok_and(|recorded| recorded == fingerprint)
    }

    pub(crate) fn record_attempt(&self, fingerprint: &str) -> io::Result<()> {
        create_dir(&self.path)?;
        atomic_file::replace(&self.path.join(ATTEMPT), fingerprint.as_bytes())
    }

    pub(crate) fn handback(&self) -> Result<Option<Handback>, Error> {
        let path = self.path.join(HANDBACK);
        if !path.exists() {
            return Ok(None);
        }
        let text = fs::read(&path).map_err(|source| unusable(&self.data_dir, "read raft/handback.json", source))?;
        serde_json::from_slice(&text)
            .map(Some)
            .map_err(|_| Error::Unreadable { path, what: "a record of `snapshot unpack`" })
    }

    pub(crate) fn record_handback(&self, handback: &Handback) -> io::Result<()> {
        atomic_file::replace(&self.path.join(HANDBACK), &serde_json::to_vec(handback)?)
    }

    pub(crate) fn remove_handback(&self) -> io::Result<()> {
        atomic_file::remove(&self.path.join(HANDBACK))
    }
}

/// Renames durably, creates missing folders, and replaces nothing.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    if to.exists() {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("{} exists", to.display())));
    }
    to.parent().map_or(Ok(()), create_dir)?;
    fs::rename(from, to)?;
    sync_parent(to)?;
    sync_parent(from)
}

fn create_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), create_dir)?;
    fs::create_dir(path)?;
    sync_parent(path)
}

fn move_own(from: &Path, to: &Path) -> io::Result<()> {
    offline::files(from)?.iter().try_for_each(|name| rename(&from.join(name), &to.join(name)))
}

fn numbered(number: u64, program: &str) -> PathBuf {
    Path::new(SET_ASIDE).join(format!("{number:03}-{program}"))
}

fn has_consul_log(dir: &Path) -> bool {
    CONSUL_LOGS.iter().any(|name| dir.join(name).exists())
}

/// Returns the index in the name of a Consul snapshot, which is `TERM-INDEX-MILLISECONDS`.
fn snapshot_index(name: &str) -> Option<u64> {
    name.split('-').nth(1)?.parse().ok()
}

fn folders(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(|entry| entry.path().is_dir()).filter_map(|entry| entry.file_name().into_string().ok()).collect()
}
