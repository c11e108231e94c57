//! Why a data directory cannot be opened, taken over or handed back.

use std::io;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use crate::{COPY, DATACENTER, FORMAT};

/// Why a data directory cannot be used. Nothing was changed, except by a step that fails with [`Self::Unusable`], and
/// such a step can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("data directory {0} is not a directory")]
    NotDirectory(PathBuf),
    #[error("create data directory {path}")]
    Create { path: PathBuf, source: io::Error },
    #[error("use data directory {path}: {what}{}", advice(source))]
    Unusable { path: PathBuf, what: &'static str, source: io::Error },
    #[error("data directory {path} is in use by a running agent{}", pid.map(|p| format!(" (pid {p})")).unwrap_or_default())]
    InUse { path: PathBuf, pid: Option<u32> },
    #[error("the file system of data directory {path} has no locks to keep a second agent out, unlike a local disk")]
    NoLocks { path: PathBuf, source: io::Error },
    #[error(
        "data directory {path} belongs to node {found}, not to {configured}: \
         give it -node-id={found}, or another -data-dir"
    )]
    OtherNode { path: PathBuf, found: Uuid, configured: Uuid },
    #[error(
        "data directory {path} belongs to node {found}, but its node-id file is gone: give it -node-id={found}, or \
         another -data-dir"
    )]
    LostId { path: PathBuf, found: Uuid },
    #[error(
        "data directory {path} holds the Raft data of a server, but its node-id file is gone: restore that file, give \
         -node-id the ID the server had, or give another -data-dir"
    )]
    UnknownId { path: PathBuf },
    #[error(
        "data directory {path} holds the state of datacenter {found:?}, but this agent is configured for \
         {configured:?}: set datacenter = {found:?} (the last configuration file wins), or give another -data-dir. \
         To rename the datacenter, write the new name into {path}/{DATACENTER} on all of its servers"
    )]
    OtherDatacenter { path: PathBuf, found: String, configured: String },
    #[error(
        "data directory {path} has format {found}, this version reads up to {FORMAT}: start the version that wrote it"
    )]
    Newer { path: PathBuf, found: u32 },
    #[error("{path} does not hold {what}: restore it from a backup, or give another -data-dir")]
    Unreadable { path: PathBuf, what: &'static str },
    #[error(
        "data directory {path} holds the Raft data of a HashiCorp Consul server, which cannot be read here, and is \
         unchanged. Leave the other servers running, and start Consul here again: all servers move together, with \
         -bootstrap-snapshot and a current snapshot. migrate.md has the steps, for Docker in its section \
         \"Containers\". To start without that data, give another -data-dir"
    )]
    HashiCorp { path: PathBuf },
    #[error(
        "data directory {path} holds the Raft data of both a HashiCorp Consul server and this program: continue with \
         Consul's state by -bootstrap-snapshot and a current snapshot, or with the earlier one after \
         `snapshot unpack -undo -data-dir {path}`"
    )]
    BothKinds { path: PathBuf },
    #[error("data directory {path} is in use by a running HashiCorp Consul server: stop it first")]
    ConsulRuns { path: PathBuf },
    #[error("`snapshot unpack` was interrupted in data directory {path}: run it again, or with -undo")]
    Interrupted { path: PathBuf },
    #[error("data directory {path} has no Raft data of a Quorate server: check -data-dir")]
    NoServer { path: PathBuf },
    #[error("read snapshot {file}")]
    ReadArchive { file: PathBuf, source: io::Error },
    #[error("snapshot {file} is not valid, save or copy it again")]
    InvalidArchive { file: PathBuf, source: shared_snapshot::Error },
    #[error("snapshot {file} cannot be restored: {reason}")]
    Unrestorable { file: PathBuf, reason: String },
    #[error(
        "snapshot {file} ends at index {index} and is older than data directory {path}, which has reached at least \
         {reached}: save a current snapshot. To go back to an older state, start on an empty directory"
    )]
    OldArchive { file: PathBuf, index: u64, path: PathBuf, reached: u64 },
    #[error(
        "snapshot {file} lacks {writes} writes that Consul has logged in {path} after it was saved: start Consul, and \
         save one without a quorum, as `console migrate` does. To give them up, move {path}/raft aside"
    )]
    LaterWrites { file: PathBuf, path: PathBuf, writes: u64 },
    #[error(
        "data directory {path} has Raft state of an earlier run, so the snapshot would be ignored: check data_dir, or move its contents aside"
    )]
    HasState { path: PathBuf },
    #[error(
        "this server cannot start from snapshot {file}, since data directory {path} has Raft data with another state, \
         and has changed nothing: to start from the snapshot, stop all servers, and run the command data set-aside on \
         each; to go on with the data, delete that file or remove bootstrap_snapshot, and run the command snapshot \
         restore if the state is to be replaced"
    )]
    UnusedSnapshot { file: PathBuf, path: PathBuf },
    #[error("snapshot {file} does not list node {id} among its servers: save one of this server's cluster")]
    OtherCluster { file: PathBuf, id: Uuid },
    #[error("'bootstrap_snapshot' requires 'bootstrap_expect' or 'bootstrap' on a server that {file} does not list")]
    NoServerCount { file: PathBuf },
    #[error(
        "data directory {path} is a copy of that of another server, and lacks what that one has acknowledged since: \
         move its contents aside and start again, then this agent joins as a new server. Only if the other server is \
         lost for good, delete the file {COPY} alone"
    )]
    Copy { path: PathBuf },
}

/// Returns a hint for a permission error. A single start as root leaves files that the service's user cannot open.
fn advice(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::PermissionDenied { " (the agent's user must own all its files)" } else { "" }
}

pub(crate) fn unusable(path: &Path, what: &'static str, source: io::Error) -> Error {
    Error::Unusable { path: path.to_path_buf(), what, source }
}
