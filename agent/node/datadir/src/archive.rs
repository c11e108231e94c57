//! A verified snapshot file.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::{Path, PathBuf};

use agent_archive::{Contents, convert};
use agent_runtime::clock;
use agent_snapshots::{STATE_BYTES_MAX, restore_steps};
use agent_state_file::StateError;
use agent_store::Store;
use agent_store::command::{Command, Outcome};
use agent_store::history::HistoryCommand;
use digest_io::IoWrapper;
use sha2::{Digest, Sha256};
use shared_snapshot::Metadata;
use uuid::Uuid;

use crate::error::Error;

/// The length of a fingerprint in hexadecimal digits. It is short because it is gossiped, and all tags of a member
/// share 512 bytes.
const FINGERPRINT_DIGITS: usize = 16;
/// The highest index that an archive may have, which leaves room for all later log entries.
const INDEX_MAX: u64 = 1 << 62;

pub struct Archive {
    pub(crate) path: PathBuf,
    file: File,
    /// The first digits of the snapshot file's SHA-256.
    pub(crate) fingerprint: String,
    pub(crate) metadata: Metadata,
    pub(crate) contents: Contents,
}

impl Archive {
    pub fn open(path: &Path) -> Result<Self, Error> {
        let invalid = |source| Error::InvalidArchive { file: path.to_owned(), source };
        let (file, fingerprint) = open_with_fingerprint(path)?;
        let verify = |state: &mut dyn Read| convert(state, &Contents::default(), |_| Ok(()));
        let (metadata, contents) = read(&file, verify).map_err(invalid)?;
        metadata.check_restorable(contents.size).map_err(invalid)?;
        let archive = Self { path: path.to_owned(), file, fingerprint, metadata, contents };
        if archive.index() > INDEX_MAX {
            return Err(Error::Unrestorable { file: archive.path, reason: "its index is too high".to_owned() });
        }
        Ok(archive)
    }

    pub(crate) fn index(&self) -> u64 {
        self.metadata.index.max(self.contents.last_index)
    }

    pub(crate) fn lists_server(&self, id: Uuid) -> bool {
        self.metadata.configuration.servers.iter().any(|server| server.id.parse() == Ok(id))
    }

    /// Refuses an archive whose last index is below `reached`, the index that the state in `data_dir` already has.
    pub(crate) fn check_current(&self, data_dir: &Path, reached: u64) -> Result<(), Error> {
        if self.index() >= reached {
            return Ok(());
        }
        Err(Error::OldArchive { file: self.path.clone(), index: self.index(), path: data_dir.to_owned(), reached })
    }

    /// Copies `state.bin`.
    pub(crate) fn copy_state(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let copied = read(&self.file, |state| Ok(io::copy(state, out)));
        copied.map_err(io::Error::other)?.1.map(drop)
    }

    /// Restores the archive into a new store. The restore gets the index after the archive's last one, so that the Raft
    /// log continues the archive's indexes.
    pub(crate) fn to_store(&self) -> Result<Store, Error> {
        let last_index = self.index();
        let now = clock::wall();
        let mut store = Store::default();
        let mut refusal = None;
        let mut apply = |step| {
            if let (Outcome::Refused(reason), _) = store.apply(last_index + 1, now, Command::Restore(step)) {
                refusal.get_or_insert(reason);
            }
        };
        let restored = read(&self.file, |state| restore_steps(state, &self.contents, last_index, &mut apply));
        restored.map_err(|source| Error::InvalidArchive { file: self.path.clone(), source })?;
        if self.contents.is_trash_off {
            store.apply(last_index + 1, now, HistoryCommand::SwitchTrash { is_on: false }.into());
        }
        refusal.map_or(Ok(store), |reason| Err(Error::Unrestorable { file: self.path.clone(), reason }))
    }
}

/// Returns the first digits of a file's SHA-256.
pub(crate) fn fingerprint(path: &Path) -> Result<String, Error> {
    open_with_fingerprint(path).map(|(_, fingerprint)| fingerprint)
}

fn open_with_fingerprint(path: &Path) -> Result<(File, String), Error> {
    let unreadable = |source| Error::ReadArchive { file: path.to_owned(), source };
    // Only a regular file will do: a pipe would block, and cannot be read twice.
    if !path.metadata().map_err(unreadable)?.is_file() {
        return Err(unreadable(io::Error::other(
            "not a regular file: it is read twice, so save a pipe to a file first",
        )));
    }
    let mut file = File::open(path).map_err(unreadable)?;
    let mut hasher = IoWrapper(Sha256::new());
    io::copy(&mut file, &mut hasher).map_err(unreadable)?;
    let mut fingerprint = hex::encode(hasher.0.finalize());
    fingerprint.truncate(FINGERPRINT_DIGITS);
    Ok((file, fingerprint))
}

fn read<T>(
    mut file: &File,
    read_state: impl FnOnce(&mut dyn Read) -> Result<T, StateError>,
) -> Result<(Metadata, T), shared_snapshot::Error> {
    file.rewind().map_err(shared_snapshot::Error::Tar)?;
    shared_snapshot::read(BufReader::new(file), STATE_BYTES_MAX, read_state)
}
