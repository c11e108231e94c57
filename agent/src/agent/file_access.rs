//! Finds the paths of the configuration that this process may not use, for a trial start and after a failed start.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use agent_config::Config;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use shared_go::os::error_text;

#[derive(Debug, thiserror::Error)]
pub(super) enum Denied {
    #[error("cannot read {} ({key}): {}; give it to the agent's user with chown", path.display(), error_text(cause))]
    Read { key: &'static str, path: PathBuf, cause: io::Error },
    #[error(
        "cannot write {} ({key}): {}; use a directory that the agent's user owns, and add it to ReadWritePaths \
         with `systemctl edit`",
        path.display(),
        error_text(cause)
    )]
    Write { key: &'static str, path: PathBuf, cause: io::Error },
}

pub(super) fn denied(config: &Config) -> Vec<Denied> {
    let error = |path: &Path, needed| accessat(CWD, path, needed, AtFlags::EACCESS).err().map(io::Error::from);
    let unreadable = read_paths(config).into_iter().filter_map(|(key, path)| {
        let cause = error(path, Access::READ_OK).filter(|cause| cause.kind() == ErrorKind::PermissionDenied)?;
        Some(Denied::Read { key, path: path.clone(), cause })
    });
    let unwritable = written_paths(config).into_iter().filter_map(|(key, path)| {
        let needed = if path.is_dir() { Access::WRITE_OK | Access::EXEC_OK } else { Access::WRITE_OK };
        let cause = error(&path, needed)?;
        Some(Denied::Write { key, path, cause })
    });
    unreadable.chain(unwritable).collect()
}

/// The certificates and keys, with the key that names each.
fn read_paths(config: &Config) -> BTreeSet<(&'static str, &PathBuf)> {
    let interfaces = [&config.tls.rpc, &config.tls.https].into_iter().chain(&config.tls.grpc);
    let paths = interfaces.flat_map(|it| {
        [("ca_file", &it.ca_file), ("ca_path", &it.ca_path), ("cert_file", &it.cert_file), ("key_file", &it.key_file)]
    });
    paths.filter_map(|(key, path)| Some((key, path.as_ref()?))).collect()
}

/// The files and directories that must exist and be writable, with the key that names each.
fn written_paths(config: &Config) -> Vec<(&'static str, PathBuf)> {
    let mut paths = Vec::new();
    if let Some(data_dir) = &config.data_dir {
        let entries = ["raft", "raft/snapshots", "serf", "serf/local.snapshot", "services", "checks"];
        let existing = entries.map(|name| data_dir.join(name)).into_iter().filter(|path| path.exists());
        paths.extend(existing.chain([nearest_existing(data_dir)]).map(|path| ("data_dir", path)));
    }
    let file = |path: &PathBuf| if path.exists() { path.clone() } else { directory_of(path) };
    // Paths below `/dev`, such as `/dev/stdout`, need no check, because the agent writes to its already open
    // descriptors instead.
    let is_stored = |path: &&PathBuf| !path.starts_with("/dev");
    paths.extend(config.log.file.iter().filter(is_stored).map(|path| ("log_file", file(path))));
    // Check the directories of the PID file and the sockets, because the old server removes the files themselves when
    // it stops.
    paths.extend(config.pid_file.iter().map(|path| ("pid_file", directory_of(path))));
    paths.extend(unix_sockets(config).map(|path| ("addresses", directory_of(path))));
    let sinks = config.audit.sinks.iter().map(|sink| &sink.path).filter(is_stored);
    paths.extend(sinks.map(|path| ("audit", nearest_existing(path))));
    paths.extend(config.backup.iter().map(|backup| ("backup", nearest_existing(&backup.settings.directory))));
    paths
}

pub(super) fn unix_sockets(config: &Config) -> impl Iterator<Item = &PathBuf> {
    config.listen.http_sockets.iter().chain(&config.listen.https_sockets)
}

fn directory_of(file: &Path) -> PathBuf {
    let is_directory = file.as_os_str().as_encoded_bytes().ends_with(b"/");
    let directory = if is_directory { file } else { file.parent().unwrap_or(file) };
    Path::new(".").join(directory)
}

/// Returns the nearest ancestor that exists, for a path whose missing directories the agent would create.
fn nearest_existing(path: &Path) -> PathBuf {
    path.ancestors().find(|it| it.exists()).unwrap_or(Path::new(".")).to_owned()
}
