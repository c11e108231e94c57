//! Opens the data directory: takes its lock, checks its format and its datacenter, and reads or creates the node ID.
//! The agent does this first; Raft and gossip keep their files in subdirectories. If opening fails, no file is changed.
//! The guards of Raft data apply only to servers: a client neither reads that data nor changes its records.
//!
//! `takeover` starts a server from a snapshot, also on the directory of a HashiCorp server, and `unpack` hands it back.

mod archive;
mod consul_client;
mod consul_log;
mod consul_snapshot;
mod error;
mod host_id;
mod raft_dir;
mod set_aside;
mod takeover;
mod unpack;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use agent_config::Config;
use agent_gossip::snapshot_format;
use agent_raft::server_id;
use agent_runtime::atomic_file::{self, Options, replace_with};
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use shared_files::{Access, IfExists};
use shared_text::error::chain;
use uuid::Uuid;

pub use self::archive::Archive;
pub use self::consul_client::was_consuls;
pub use self::error::Error;
use self::error::unusable;
pub use self::host_id::new_node_id;
use self::raft_dir::RaftDir;
pub use self::set_aside::{set_all_raft_data_aside, set_raft_data_aside};
pub use self::takeover::{BootstrapSnapshot, Origin, check_takeover};
pub use self::unpack::{Unpacked, undo_unpack, unpack};

/// The format that this version writes, and the newest that it reads. 1 has positional records, 2 tagged ones too.
const FORMAT: u32 = 2;
/// Limit for the files that are read here. They hold an ID, a name or a number.
const SMALL_FILE_BYTES_MAX: u64 = 256;
/// The most bytes that are read of the file with the saved WAN members. It can be small, since that pool has only
/// servers.
const WAN_SNAPSHOT_BYTES_MAX: u64 = 4 << 20;
const DATACENTER: &str = "datacenter";
pub const CLUSTER_ID_FILE: &str = "cluster-id";
/// Has a line with the gossip address of each server of that cluster.
pub const CLUSTER_SERVERS_FILE: &str = "cluster-servers";
/// Has the ID of the cluster that a client has left for a restored one.
pub const FORMER_CLUSTER_ID_FILE: &str = "former-cluster-id";
const NODE_ID: &str = "node-id";
/// The file that marks a server's directory as a copy of another server's. It is needed because the original may be
/// down at the next start.
const COPY: &str = "copy";

/// An open data directory. It stays locked until this is dropped.
pub struct DataDir {
    path: PathBuf,
    node_id: Uuid,
    previous_datacenter: Option<String>,
    origin: Origin,
    warnings: Vec<String>,
    /// The locked file; `None` on a file system without locks. The kernel releases the lock when the process ends, even
    /// after a crash.
    _lock: Option<File>,
}

impl DataDir {
    /// Opens the directory, and creates it if it does not exist.
    pub fn open(path: &Path, config: &Config) -> Result<Self, Error> {
        let path = path.to_path_buf();
        // Take the lock this early only if the directory has a Quorate Raft log, which is read next. In any other
        // directory, not even the lock file may be created before the snapshot is verified.
        let early_lock = (config.server && has_raft_log(&path)).then(|| lock(&path)).transpose()?;
        let format = if path.is_dir() { read_format(&path)? } else { None };
        let origin = takeover::examine(&path, config)?;
        match fs::metadata(&path) {
            Ok(found) if !found.is_dir() => return Err(Error::NotDirectory(path)),
            Ok(_) => {}
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => {
                fs::create_dir_all(&path).map_err(|source| Error::Create { path: path.clone(), source })?;
            }
            Err(source) => return Err(unusable(&path, "read its metadata", source)),
        }
        if config.server && path.join(COPY).exists() {
            return Err(Error::Copy { path });
        }
        let mut warnings = Vec::new();
        let lock = match early_lock.map_or_else(|| lock(&path), Ok) {
            Err(error @ Error::NoLocks { .. }) if !config.server => {
                warnings.push(chain(&error));
                None
            }
            locked => Some(locked?),
        };
        let has_raft_data = has_raft_log(&path) || RaftDir::of(&path).has_consul_data();
        let owns_raft_data = config.server && has_raft_data;
        let recorded = match recorded_datacenter(&path) {
            Err(_) if !owns_raft_data => None,
            recorded => recorded?,
        };
        let is_recorded = recorded.as_ref() == Some(&config.datacenter);
        let found = recorded.or_else(|| datacenter_in_wan_pool(&path, config));
        let previous_datacenter = found.filter(|found| *found != config.datacenter);
        if owns_raft_data && let Some(found) = previous_datacenter {
            return Err(Error::OtherDatacenter { path, found, configured: config.datacenter.clone() });
        }
        if previous_datacenter.is_some() {
            atomic_file::remove(&path.join(CLUSTER_ID_FILE))
                .map_err(|source| unusable(&path, "forget the cluster of the other datacenter", source))?;
        }
        let restored = origin.snapshot().and_then(|snapshot| snapshot.node_id);
        let node_id = node_id(&path, config, restored, &mut warnings)?;
        let is_former_server = !config.server && has_raft_data;
        if !is_recorded && !is_former_server {
            match write_datacenter(&path, &config.datacenter) {
                Err(error) if !config.server => warnings.push(chain(&error)),
                written => written?,
            }
        }
        if format.is_none() && !config.server {
            consul_client::mark_takeover(&path).map_err(|source| unusable(&path, "mark it as Consul's", source))?;
        }
        // Raise the format number before any other file is written in the new format, so that an earlier version
        // refuses the directory.
        if format != Some(FORMAT) {
            write_format(&path).map_err(|source| unusable(&path, "write its format", source))?;
        }
        if config.server {
            takeover::begin(&path, origin.snapshot())
                .map_err(|source| unusable(&path, "prepare it for the snapshot", source))?;
        }
        warnings.extend(missing_sync_warning(&path));
        Ok(Self { path, node_id, previous_datacenter, origin, warnings, _lock: lock })
    }

    /// The problems that did not prevent the start. They are kept for the caller, because the log opens only after the
    /// directory.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub fn take_origin(&mut self) -> Origin {
        std::mem::take(&mut self.origin)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The ID of this node. It is created on the first start.
    pub fn node_id(&self) -> Uuid {
        self.node_id
    }

    /// The datacenter of the previous start, if it differs from the configured one. A server with Raft data cannot
    /// change its datacenter.
    pub fn previous_datacenter(&self) -> Option<&str> {
        self.previous_datacenter.as_deref()
    }

    /// The directory of the Raft log and snapshots.
    pub fn raft(&self) -> PathBuf {
        self.path.join("raft")
    }

    /// The directory of the gossip keyrings and member snapshots.
    pub fn serf(&self) -> PathBuf {
        self.path.join("serf")
    }
}

/// Marks the directory as a copy of another server's, so that later starts refuse to open it. Returns the error with
/// which they will fail.
pub fn mark_as_copy(path: &Path) -> Error {
    let error = Error::Copy { path: path.to_path_buf() };
    if let Err(cause) = atomic_file::replace(&path.join(COPY), format!("{error}\n").as_bytes()) {
        tracing::error!(target: "agent", %cause, "cannot mark the data directory as a copy");
    }
    error
}

/// Takes the lock. The file also holds the process ID, for the error message of a second agent.
fn lock(path: &Path) -> Result<File, Error> {
    let failed = |source| unusable(path, "take its lock", source);
    let name = path.join("lock");
    let mut file = shared_files::create(&name, Access::Owner, IfExists::Keep).map_err(failed)?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(Errno::WOULDBLOCK) => {
            let mut text = String::new();
            // The process ID is optional information.
            let _ = file.take(SMALL_FILE_BYTES_MAX).read_to_string(&mut text);
            return Err(Error::InUse { path: path.to_path_buf(), pid: text.trim().parse().ok() });
        }
        Err(errno) if [Errno::NOLCK, Errno::NOSYS, Errno::OPNOTSUPP].contains(&errno) => {
            return Err(Error::NoLocks { path: path.to_path_buf(), source: errno.into() });
        }
        Err(errno) => return Err(failed(errno.into())),
    }
    // Ignore errors such as a full disk: the lock is held without the process ID too.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}

fn read_format(path: &Path) -> Result<Option<u32>, Error> {
    let name = path.join("format");
    let Some(text) = read_small(&name).map_err(|source| unusable(path, "read its format", source))? else {
        return Ok(None);
    };
    match text.trim().parse::<u32>() {
        Ok(found) if found > FORMAT => Err(Error::Newer { path: path.to_path_buf(), found }),
        Ok(found) => Ok(Some(found)),
        Err(_) => Err(Error::Unreadable { path: name, what: "a format number" }),
    }
}

/// Returns a warning if the data directory or `raft/`, which may be another file system, cannot sync directories.
fn missing_sync_warning(path: &Path) -> Option<String> {
    let directory =
        [path.to_owned(), path.join("raft")].into_iter().find(|it| shared_files::lacks_directory_sync(it))?;
    Some(format!(
        "the file system of {} cannot sync directories, so a power failure may lose new files: use a local disk for \
         data that must last",
        directory.display()
    ))
}

/// Returns the node ID, and records it for the next start. The configured ID takes precedence over the recorded one.
fn node_id(path: &Path, config: &Config, restored: Option<Uuid>, warnings: &mut Vec<String>) -> Result<Uuid, Error> {
    let stored = match stored_id(path) {
        Err(_) if config.node_id.is_some() => None,
        stored => stored?,
    };
    let given = config.node_id.or(stored);
    if config.server {
        warnings.extend(check_raft_owner(path, stored, given)?);
    } else if has_raft_log(path) && !path.join(server_id::NAME).exists() {
        // Do not invent an ID here: a later server would take a new `node-id` file for the owner of the existing Raft
        // log.
        return given.ok_or_else(|| Error::UnknownId { path: path.to_path_buf() });
    }
    let id = given.or(restored).unwrap_or_else(|| new_node_id(config));
    let has_foreign_data = RaftDir::of(path).has_consul_data() || (!config.server && has_raft_log(path));
    let names_other_server = stored.is_some() && has_foreign_data;
    if stored == Some(id) || names_other_server {
        return Ok(id);
    }
    let needs_file = config.server || config.node_id.is_none();
    match write_id(path, id).map_err(|source| unusable(path, "write its node ID", source)) {
        Err(error) if !needs_file => warnings.push(chain(&error)),
        written => written?,
    }
    Ok(id)
}

/// Checks a node ID other than that of the server that wrote the Raft data. It has no vote until a leader adds it, so
/// it gets a warning if the other voters can be a quorum, and is refused otherwise.
fn check_raft_owner(path: &Path, stored: Option<Uuid>, given: Option<Uuid>) -> Result<Option<String>, Error> {
    let server = server_id::read(path).map_err(|source| unusable(path, "read the owner of its Raft data", source))?;
    let has_log = has_raft_log(path);
    // Early releases wrote no `server-id`, so the stored node ID stands for the owner of their log.
    let owner = if has_log { server.or(stored) } else { server };
    let path = path.to_path_buf();
    let is_dispensable = has_log && agent_raft::recorded_voters(&path.join("raft")) > 2;
    match (owner, given) {
        (Some(found), _) if given != Some(found) && is_dispensable => Ok(Some(format!(
            "the data directory belongs to node {found}, so this server has no vote until a leader adds it under its \
             new ID; if the other servers lack a quorum, give it -node-id={found}, and restart it"
        ))),
        (Some(found), Some(configured)) if found != configured => Err(Error::OtherNode { path, found, configured }),
        (Some(found), None) => Err(Error::LostId { path, found }),
        (None, None) if has_log => Err(Error::UnknownId { path }),
        _ => Ok(None),
    }
}

fn write_id(path: &Path, id: Uuid) -> io::Result<()> {
    atomic_file::replace(&path.join(NODE_ID), id.to_string().as_bytes())
}

fn write_datacenter(path: &Path, name: &str) -> Result<(), Error> {
    atomic_file::replace(&path.join(DATACENTER), format!("{name}\n").as_bytes())
        .map_err(|source| unusable(path, "write its datacenter", source))
}

fn stored_id(path: &Path) -> Result<Option<Uuid>, Error> {
    let name = path.join(NODE_ID);
    let text = read_small(&name).map_err(|source| unusable(path, "read its node ID", source))?;
    let parse = |text: String| Uuid::parse_str(text.trim());
    text.map(parse).transpose().map_err(|_| Error::Unreadable { path: name, what: "a node ID" })
}

fn recorded_datacenter(path: &Path) -> Result<Option<String>, Error> {
    let text = read_small(&path.join(DATACENTER)).map_err(|source| unusable(path, "read its datacenter", source))?;
    Ok(text.map(|text| text.trim().to_lowercase()).filter(|name| !name.is_empty()))
}

/// Infers the directory's datacenter from the saved WAN members, among which a server is `NODE.DATACENTER`; earlier
/// releases and Consul record no datacenter. The catalog is no evidence, since a restored snapshot may come from
/// another datacenter.
fn datacenter_in_wan_pool(path: &Path, config: &Config) -> Option<String> {
    let snapshot = read_at_most(&path.join("serf/remote.snapshot"), WAN_SNAPSHOT_BYTES_MAX).ok()??;
    let prefix = format!("{}.", config.node_name);
    let datacenter_of = |(name, address): (&str, SocketAddr)| {
        let datacenter = name.strip_prefix(&prefix).filter(|rest| !rest.contains('.'))?;
        Some((datacenter.to_owned(), address))
    };
    let mut namesakes: Vec<_> = snapshot_format::ever_alive(&snapshot).filter_map(datacenter_of).collect();
    // Other datacenters may have a node of the same name, so prefer the member with this agent's WAN address.
    let is_own = |(_, address): &(String, SocketAddr)| Some(*address) == config.listen.serf_wan_advertise;
    if namesakes.iter().any(is_own) {
        namesakes.retain(is_own);
    }
    let configured = namesakes.iter().find(|(datacenter, _)| *datacenter == config.datacenter);
    configured.or(namesakes.last()).map(|(datacenter, _)| datacenter.clone())
}

/// Whether a Quorate server has stored its state in this data directory.
pub fn has_raft_log(path: &Path) -> bool {
    fs::read_dir(path.join("raft/log")).is_ok_and(|mut names| names.next().is_some())
}

pub fn has_consul_data(path: &Path) -> bool {
    RaftDir::of(path).has_consul_data()
}

fn read_small(name: &Path) -> io::Result<Option<String>> {
    read_at_most(name, SMALL_FILE_BYTES_MAX)
}

fn read_at_most(name: &Path, bytes_max: u64) -> io::Result<Option<String>> {
    let file = match File::open(name) {
        Ok(file) => file,
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut text = Vec::new();
    file.take(bytes_max).read_to_end(&mut text)?;
    Ok(Some(shared_text::encoding::decode_lossy(&text).text.into_owned()))
}

fn write_format(dir: &Path) -> io::Result<()> {
    let options = Options { access: Access::Everyone, is_synced: true };
    replace_with(&dir.join("format"), options, |file| writeln!(file, "{FORMAT}"))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const ID: (&str, &str) = ("node-id", "00000000-0000-0000-0000-000000000001");
    const LOG: (&str, &str) = ("raft/log/1.log", "log");
    const WAN: &str = "serf/remote.snapshot";

    /// Opens as the server `one` of `dc1`, at 127.0.0.1.
    fn open(path: &Path, node_id: Option<Uuid>) -> Result<DataDir, Error> {
        DataDir::open(path, &Config { node_id, ..server() })
    }

    fn server() -> Config {
        let loaded = agent_config::load(&["-dev", "-node=one"].map(str::to_owned), &agent_config::Host::default());
        loaded.expect("valid flags").config
    }

    fn open_as_client(path: &Path, node_id: Option<Uuid>) -> Result<DataDir, Error> {
        DataDir::open(path, &Config { node_id, server: false, ..server() })
    }

    fn directory_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in files {
            let name = dir.path().join(name);
            fs::create_dir_all(name.parent().expect("a parent")).expect("a directory");
            fs::write(name, text).expect("a file");
        }
        dir
    }

    /// Opens a directory with these files and checks the error text, and that nothing was changed.
    #[track_caller]
    fn refuses(files: &[(&str, &str)], configured: Option<Uuid>, expected: &str) {
        let dir = directory_with(files);
        let error = open(dir.path(), configured).map(drop).expect_err("refused").to_string();
        assert!(error.contains(expected), "{error}");
        assert!(error.contains(&dir.path().display().to_string()), "names the directory: {error}");
        for (name, text) in files {
            assert_eq!(fs::read_to_string(dir.path().join(name)).expect("still there"), *text, "{name} was changed");
        }
        let has_id = dir.path().join("node-id").exists();
        assert_eq!(has_id, files.iter().any(|(name, _)| *name == "node-id"), "an ID was written");
    }

    #[test]
    fn the_state_of_another_datacenter_is_refused() {
        for evidence in [
            ("datacenter", "prod\n"),
            (WAN, "alive: one.prod 10.0.0.1:8302\nalive: two.dc1 10.0.0.2:8302\nleave\n"),
            (WAN, "alive: one.prod 127.0.0.1:8302\nalive: one.dc1 10.0.0.2:8302\n"),
        ] {
            refuses(&[ID, LOG, evidence], None, r#"datacenter "prod", but this agent is configured for "dc1""#);
        }
    }

    #[test]
    fn the_datacenter_is_recorded_and_changes_only_without_state() {
        #[track_caller]
        fn check(files: &[(&str, &str)], previous: Option<&str>) {
            let dir = directory_with(files);
            assert_eq!(open(dir.path(), None).expect("opens").previous_datacenter(), previous);
            assert_eq!(fs::read_to_string(dir.path().join("datacenter")).expect("written"), "dc1\n");
        }
        let of_prod = (WAN, "alive: one.prod 127.0.0.1:8302\n");
        check(&[ID, LOG], None);
        check(&[ID, LOG, (WAN, "alive: one.dc1 10.0.0.1:8302\nalive: one.prod 10.0.0.2:8302\n")], None);
        check(&[ID, LOG, (WAN, "alive: one.example.dc1 127.0.0.1:8302\n")], None);
        check(&[ID, LOG, of_prod, ("datacenter", "dc1\n")], None);
        check(&[ID, of_prod], Some("prod"));
        check(&[ID, ("datacenter", "prod\n")], Some("prod"));
    }

    #[test]
    fn an_unusable_data_directory_is_refused() {
        refuses(&[("raft/raft.db", "bolt")], None, "HashiCorp");
        refuses(&[("raft/wal/wal-meta.db", "bolt")], None, "HashiCorp");
        refuses(&[("format", "3\n")], None, "format 3, this version reads up to 2");
        refuses(&[("format", "1\n"), ("node-id", "nobody")], None, "does not hold a node ID");
        refuses(&[("format", "new")], None, "does not hold a format number");
        refuses(&[("node-id", "nobody")], None, "does not hold a node ID");
        let found = Uuid::from_u128(1);
        let text = found.to_string();
        refuses(&[("node-id", &text), LOG], Some(Uuid::from_u128(2)), &format!("belongs to node {found}"));
    }

    #[test]
    fn the_configured_node_id_counts_without_raft_data() {
        let id = Uuid::from_u128(2);
        for open in [open, open_as_client] {
            for stored in [ID, ("node-id", "")] {
                let dir = directory_with(&[stored]);
                assert_eq!(open(dir.path(), Some(id)).expect("opens").node_id(), id);
                assert_eq!(open(dir.path(), None).expect("opens without the flag").node_id(), id);
            }
        }
    }

    #[test]
    fn a_client_starts_beside_raft_data_and_leaves_its_records() {
        let id = Uuid::from_u128(2);
        for data in [LOG, ("raft/raft.db", "bolt")] {
            let files = [ID, data, ("server-id", ID.1), ("datacenter", "prod\n"), ("copy", "")];
            let dir = directory_with(&files);
            let opened = open_as_client(dir.path(), Some(id)).expect("opens");
            assert_eq!((opened.node_id(), opened.previous_datacenter()), (id, Some("prod")));
            for (name, text) in files {
                assert_eq!(fs::read_to_string(dir.path().join(name)).expect("still there"), text, "{name}");
            }
        }
    }

    #[test]
    fn a_client_does_not_become_the_owner_of_a_raft_log() {
        let dir = directory_with(&[LOG]);
        open_as_client(dir.path(), Some(Uuid::from_u128(2))).expect("opens");
        assert!(matches!(open_as_client(dir.path(), None), Err(Error::UnknownId { .. })));
        assert!(matches!(open(dir.path(), None), Err(Error::UnknownId { .. })));
        let dir = directory_with(&[LOG, ("server-id", ID.1)]);
        open_as_client(dir.path(), None).expect("opens");
        assert!(matches!(open(dir.path(), None), Err(Error::OtherNode { .. })));
    }

    #[test]
    fn a_client_warns_of_records_that_it_cannot_write() {
        let dir = directory_with(&[("node-id/in-the-way", ""), ("datacenter/in-the-way", "")]);
        let id = Some(Uuid::from_u128(2));
        assert_eq!(open_as_client(dir.path(), id).expect("opens").warnings().len(), 2);
        assert!(open_as_client(dir.path(), None).is_err(), "its ID would change at each start");
        assert!(open(dir.path(), id).is_err());
    }

    #[test]
    fn a_lost_node_id_is_not_replaced_if_there_is_raft_data() {
        let found = Uuid::from_u128(1);
        let other = Uuid::from_u128(2);
        let text = found.to_string();
        let other_text = other.to_string();
        let asked = format!("-node-id={found}");
        refuses(&[("server-id", &text)], None, &asked);
        refuses(&[("server-id", &text), ("raft/log/1.log", "log")], None, &asked);
        refuses(&[("server-id", &text)], Some(other), &asked);
        refuses(&[("server-id", &text), ("node-id", &other_text)], None, &asked);
        refuses(&[("raft/log/1.log", "log")], None, "its node-id file is gone");
    }

    #[test]
    fn a_lost_node_id_can_be_restored_with_the_flag() {
        let dir = tempfile::tempdir().expect("a directory");
        let id = Uuid::from_u128(1);
        server_id::write(dir.path(), id).expect("written");
        assert_eq!(open(dir.path(), Some(id)).expect("opens").node_id(), id);
        assert_eq!(open(dir.path(), None).expect("opens with the restored ID").node_id(), id);
    }

    #[test]
    fn the_format_of_an_earlier_version_is_raised() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("format"), "1\n").expect("a file");
        open(dir.path(), None).expect("opens");
        assert_eq!(fs::read_to_string(dir.path().join("format")).expect("there"), "2\n");
    }

    #[test]
    fn the_node_id_survives_a_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("new/one");
        let first = open(&path, None).expect("opens");
        let id = first.node_id();
        let mode = fs::metadata(path.join("node-id")).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        drop(first);
        assert_eq!(open(&path, None).expect("opens again").node_id(), id);
        assert_eq!(open(&path, Some(id)).expect("opens as itself").node_id(), id);
    }

    #[test]
    fn a_directory_in_use_names_the_process() {
        let dir = tempfile::tempdir().expect("a directory");
        let _held = open(dir.path(), None).expect("opens");
        let error = open(dir.path(), None).map(drop).expect_err("in use").to_string();
        assert!(error.ends_with(&format!("is in use by a running agent (pid {})", std::process::id())), "{error}");
    }

    #[test]
    fn a_path_that_cannot_be_a_directory_is_refused() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let error = open(file.path(), None).map(drop).expect_err("a file").to_string();
        assert!(error.ends_with("is not a directory"), "{error}");
        let error = open(Path::new("/proc/self/nothing"), None).map(drop).expect_err("not there").to_string();
        assert_eq!(error, "create data directory /proc/self/nothing");
    }
}
