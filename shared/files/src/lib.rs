//! Creates the files of both programs. Each caller states who may read the file, so no mode is left to the umask.
//!
//! A file has its mode from the start: a reader who opened it before a `chmod` would keep that access.
//! On Windows, files and directories inherit the permissions of their parent.
//!
//! [`input`] reads the files that a user names, [`pipe`] the pipes among them, and [`memory`] tells whether they fit.

pub mod input;
pub mod memory;
pub mod pipe;
#[cfg(unix)]
pub mod space;

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use tempfile::TempDir;

/// The permissions of a new file or directory. The umask can only narrow them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// For everything that may contain values, tokens or keys.
    Owner,
    /// For a script that only its owner may read and run.
    OwnerExecutable,
    /// For recordings, which a service writes and the operators in its group read.
    Group,
    /// For public data, such as certificates and process IDs.
    Everyone,
    /// For logs, whose mode is Consul's or the operator's.
    Mode(u32),
}

/// The behaviour if a file with this name exists already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfExists {
    Fail,
    /// Removes the old file first, so that the new contents inherit neither its mode nor its readers, and no symbolic
    /// link is followed.
    Replace,
    /// Opens the old file, and keeps its mode and contents, as a lock file needs.
    Keep,
    /// Opens the old file only for writing at its end, and keeps its mode. It may be a pipe or a device.
    Append,
    /// Opens the old file only for writing, and empties it. It keeps its mode, so this is not for secrets.
    Truncate,
}

#[cfg(unix)]
impl Access {
    fn file_mode(self) -> u32 {
        match self {
            Self::Owner => 0o600,
            Self::OwnerExecutable => 0o700,
            Self::Group => 0o640,
            Self::Everyone => 0o644,
            Self::Mode(mode) => mode,
        }
    }

    /// The mode of a directory with this access: whoever may read a file may also enter the directory.
    fn directory_mode(self) -> u32 {
        let mode = self.file_mode();
        mode | ((mode & 0o444) >> 2)
    }
}

/// Creates a file, and opens it for reading and writing unless `if_exists` says otherwise.
#[cfg_attr(windows, expect(unused_variables, reason = "permissions are inherited"))]
pub fn create(path: &Path, access: Access, if_exists: IfExists) -> io::Result<File> {
    if if_exists == IfExists::Replace {
        // An error is ignored: if the old file stays, the exclusive creation below fails.
        let _ = fs::remove_file(path);
    }
    let mut options = File::options();
    match if_exists {
        IfExists::Fail | IfExists::Replace => options.read(true).write(true).create_new(true),
        IfExists::Keep => options.read(true).write(true).create(true).truncate(false),
        IfExists::Append => options.append(true).create(true),
        IfExists::Truncate => options.write(true).create(true).truncate(true),
    };
    #[cfg(unix)]
    options.mode(access.file_mode());
    options.open(path)
}

/// Creates a file with these contents. Does not sync it.
pub fn write(path: &Path, access: Access, if_exists: IfExists, contents: impl AsRef<[u8]>) -> io::Result<()> {
    create(path, access, if_exists)?.write_all(contents.as_ref())
}

/// Creates a directory, which must not exist.
pub fn create_directory(path: &Path, access: Access) -> io::Result<()> {
    directory_builder(access).create(path)
}

/// Creates a directory and its parents where they are missing. Existing ones keep their modes.
pub fn create_directories(path: &Path, access: Access) -> io::Result<()> {
    directory_builder(access).recursive(true).create(path)
}

/// Creates a directory that only its owner may enter. It is removed with its contents when the result is dropped.
pub fn temporary_directory(prefix: &str) -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(fs::Permissions::from_mode(Access::Owner.directory_mode()));
    builder.prefix(prefix).tempdir()
}

/// Makes the creations, renames and removals in a directory durable. Succeeds where no directory can be synced.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    try_sync_directory(path).map(drop)
}

/// Whether [`sync_directory`] has no effect here, as on Windows and in the shared folders of virtual machines.
pub fn lacks_directory_sync(path: &Path) -> bool {
    matches!(try_sync_directory(path), Ok(DirectorySync::Unsupported))
}

#[derive(Debug, PartialEq, Eq)]
enum DirectorySync {
    Done,
    Unsupported,
}

fn try_sync_directory(path: &Path) -> io::Result<DirectorySync> {
    // Windows cannot open a directory as a file.
    if cfg!(windows) {
        return Ok(DirectorySync::Unsupported);
    }
    classify_sync(File::open(path)?.sync_all())
}

/// Tells a file system that cannot sync directories (`EINVAL`, `ENOTSUP`) from a failed sync, which may mean lost data.
fn classify_sync(result: io::Result<()>) -> io::Result<DirectorySync> {
    match result {
        Ok(()) => Ok(DirectorySync::Done),
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            Ok(DirectorySync::Unsupported)
        }
        Err(error) => Err(error),
    }
}

#[cfg_attr(windows, expect(unused_variables, unused_mut, reason = "permissions are inherited"))]
fn directory_builder(access: Access) -> DirBuilder {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(access.directory_mode());
    builder
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::symlink_metadata(path).expect("a file").permissions().mode() & 0o777
    }

    #[test]
    fn the_readers_of_a_file_may_enter_its_directory() {
        let modes = [Access::Owner, Access::Group, Access::Everyone].map(|it| (it.file_mode(), it.directory_mode()));
        assert_eq!(modes, [(0o600, 0o700), (0o640, 0o750), (0o644, 0o755)]);
    }

    #[test]
    fn a_secret_does_not_enter_a_readable_file_or_the_target_of_a_link() {
        let directory = temporary_directory("files-").unwrap();
        assert_eq!(mode(directory.path()), 0o700);
        let public = directory.path().join("public");
        let link = directory.path().join("link");
        write(&public, Access::Everyone, IfExists::Fail, "old").unwrap();
        std::os::unix::fs::symlink(&public, &link).unwrap();
        let reader = File::open(&public).unwrap();
        for path in [&link, &public] {
            assert!(write(path, Access::Owner, IfExists::Fail, "secret").is_err());
            write(path, Access::Owner, IfExists::Replace, "secret").unwrap();
            assert_eq!(mode(path), 0o600);
        }
        assert_eq!(io::read_to_string(reader).unwrap(), "old");
    }

    #[test]
    fn only_a_missing_directory_sync_is_tolerated() {
        const EIO: i32 = 5;
        const EINVAL: i32 = 22;
        const ENOSPC: i32 = 28;
        let outcome = |errno| classify_sync(Err(io::Error::from_raw_os_error(errno))).ok();
        assert_eq!([EINVAL, EIO, ENOSPC].map(outcome), [Some(DirectorySync::Unsupported), None, None]);
        let directory = temporary_directory("files-").unwrap();
        assert!(!lacks_directory_sync(directory.path()));
        assert!(sync_directory(&directory.path().join("missing")).is_err());
    }

    #[test]
    fn an_existing_file_is_treated_as_requested() {
        let directory = temporary_directory("files-").unwrap();
        let path = directory.path().join("file");
        for (if_exists, expected) in [(IfExists::Keep, "xld"), (IfExists::Append, "oldx"), (IfExists::Truncate, "x")] {
            write(&path, Access::Owner, IfExists::Replace, "old").unwrap();
            write(&path, Access::Owner, if_exists, "x").unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), expected);
        }
    }
}
