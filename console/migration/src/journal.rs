//! The directory from which an interrupted migration is resumed or undone. A step is recorded before it is taken.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shared_files::{Access, IfExists};
use shared_snapshot::trial::Trial;

use crate::Program;
use crate::error::JournalError;

const RECORD: &str = "migration.json";
/// A file of the journal that only version 0.3.0 has written. It is still removed with the others.
const INVENTORY: &str = "migration-inventory.json";
const SNAPSHOT: &str = "migration.snap";
const LOCK: &str = "migration.lock";
const COMMANDS_LOCK: &str = "migration-commands.lock";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) to: Program,
    /// The `--addr` of the run that began the migration. It is kept so that the token of another cluster never goes to
    /// these servers.
    pub(crate) given_address: String,
    /// The servers to replace: at least two, with the old leader last.
    pub(crate) servers: Vec<Server>,
    pub(crate) stage: Stage,
    /// The positions in `servers` for which `--start` has run, and `--undo-start` has not.
    pub(crate) started: Vec<usize>,
    pub(crate) snapshot_index: Option<u64>,
    /// The members that were alive before the migration.
    pub(crate) agents: BTreeSet<String>,
    /// The lists that the old servers did not answer, so that the new ones are not expected to.
    #[serde(default)]
    pub(crate) closed_lists: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Server {
    pub(crate) node: String,
    pub(crate) ip: String,
    pub(crate) http_address: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The old servers still have every acknowledged write, so the migration can be undone.
    Reversible,
    /// All new servers were told to start. Whether they have had a leader since is known only to a console that has
    /// watched them all the time.
    Starting,
    /// The new servers have formed a cluster.
    Formed,
}

impl Record {
    pub(crate) fn new(to: Program, given_address: String, servers: Vec<Server>) -> Self {
        Self {
            to,
            given_address,
            servers,
            stage: Stage::Reversible,
            started: Vec::new(),
            snapshot_index: None,
            agents: BTreeSet::new(),
            closed_lists: BTreeSet::new(),
        }
    }

    pub(crate) fn quorum(&self) -> usize {
        self.servers.len() / 2 + 1
    }

    pub(crate) fn old_leader(&self) -> usize {
        self.servers.len() - 1
    }

    pub(crate) fn names(&self, positions: &[usize]) -> String {
        let names: Vec<&str> = positions.iter().map(|at| self.servers[*at].node.as_str()).collect();
        names.join(", ")
    }

    fn is_valid(&self) -> bool {
        self.servers.len() >= 2 && self.started.iter().all(|at| *at < self.servers.len())
    }
}

#[derive(Debug)]
pub(crate) struct Journal {
    directory: PathBuf,
    _lock: File,
}

impl Journal {
    pub(crate) fn open(directory: &Path) -> Result<Self, JournalError> {
        let directory = std::path::absolute(directory).map_err(at(directory))?;
        shared_files::create_directories(&directory, Access::Owner).map_err(at(&directory))?;
        let lock = open_lock(&directory.join(LOCK)).map_err(at(&directory))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { directory, _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(JournalError::Locked(directory)),
            Err(TryLockError::Error(cause)) => Err(at(&directory)(cause)),
        }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn record(&self) -> Result<Option<Record>, JournalError> {
        match self.read::<Record>(RECORD)? {
            Some(record) if !record.is_valid() => Err(at(&self.directory.join(RECORD))(ErrorKind::InvalidData.into())),
            record => Ok(record),
        }
    }

    pub(crate) fn save(&self, record: &Record) -> Result<(), JournalError> {
        self.write(RECORD, record)
    }

    pub(crate) fn snapshot_path(&self) -> String {
        self.directory.join(SNAPSHOT).display().to_string()
    }

    pub(crate) fn remove_snapshot(&self) -> Result<(), JournalError> {
        self.remove(SNAPSHOT)
    }

    /// Writes a placeholder to the journal's snapshot file: the data for a trial start, or an empty file without one.
    pub(crate) fn save_placeholder(&self, trial: Option<&Trial>) -> Result<(), JournalError> {
        if let Some(trial) = trial {
            return self.write(SNAPSHOT, trial);
        }
        let path = self.directory.join(SNAPSHOT);
        create(&path).map(drop).map_err(at(&path))
    }

    /// An empty, locked file for the standard input of a command. The lock lasts as long as the command does, also
    /// after the console was killed.
    pub(crate) fn command_input(&self) -> io::Result<File> {
        let file = open_lock(&self.directory.join(COMMANDS_LOCK))?;
        file.lock_shared()?;
        Ok(file)
    }

    pub(crate) fn has_running_commands(&self) -> bool {
        open_lock(&self.directory.join(COMMANDS_LOCK)).is_ok_and(|file| file.try_lock().is_err())
    }

    pub(crate) fn clear(&self) -> Result<(), JournalError> {
        [SNAPSHOT, RECORD, INVENTORY, COMMANDS_LOCK].into_iter().try_for_each(|name| self.remove(name))
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, JournalError> {
        let path = self.directory.join(name);
        match File::open(&path) {
            Ok(file) => serde_json::from_reader(BufReader::new(file)).map_err(|cause| at(&path)(cause.into())),
            Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(None),
            Err(cause) => Err(at(&path)(cause)),
        }
    }

    fn write(&self, name: &str, content: &impl Serialize) -> Result<(), JournalError> {
        let path = self.directory.join(name);
        let temporary = path.with_extension("tmp");
        let replace = || {
            let mut file = create(&temporary)?;
            file.write_all(&serde_json::to_vec(content)?)?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            shared_files::sync_directory(&self.directory)
        };
        replace().map_err(at(&path))
    }

    fn remove(&self, name: &str) -> Result<(), JournalError> {
        let path = self.directory.join(name);
        match fs::remove_file(&path) {
            Err(cause) if cause.kind() != ErrorKind::NotFound => Err(at(&path)(cause)),
            _ => Ok(()),
        }
    }
}

fn create(path: &Path) -> io::Result<File> {
    shared_files::create(path, Access::Owner, IfExists::Replace)
}

fn open_lock(path: &Path) -> io::Result<File> {
    shared_files::create(path, Access::Owner, IfExists::Keep)
}

fn at(path: &Path) -> impl Fn(io::Error) -> JournalError {
    move |cause| JournalError::Io { path: path.to_owned(), cause }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_migration_is_refused_while_the_first_runs() {
        let directory = tempfile::tempdir().unwrap();
        let first = Journal::open(directory.path()).unwrap();
        assert!(matches!(Journal::open(directory.path()), Err(JournalError::Locked(_))));
        let orphan = first.command_input().unwrap();
        drop(first);
        let second = Journal::open(directory.path()).unwrap();
        assert!(second.has_running_commands());
        drop(orphan);
        assert!(!second.has_running_commands());
    }

    #[test]
    fn a_damaged_record_is_refused_with_its_path() {
        let directory = tempfile::tempdir().unwrap();
        let journal = Journal::open(directory.path()).unwrap();
        let no_servers = r#"{"to":"Consul","given_address":"","servers":[],"stage":"Formed","started":[],"agents":[]}"#;
        for text in ["", "{", no_servers] {
            fs::write(directory.path().join(RECORD), text).unwrap();
            assert!(journal.record().unwrap_err().to_string().contains(RECORD), "{text}");
        }
    }
}
