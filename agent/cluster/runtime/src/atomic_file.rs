//! Replaces a file atomically: after a crash its name has the old contents or the new ones, never a mix.
//!
//! The new contents go to `NAME.tmp` beside the file, are synced and renamed over it, and the directory is synced.
//! Blocks on the disk: async callers use `spawn_blocking`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use shared_files::{Access, IfExists};

use crate::exhaustion;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub access: Access,
    /// Sync the file and its directory. Without it, a power failure may bring back the old contents or leave damaged
    /// ones.
    pub is_synced: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("replace a file")]
pub struct ReplaceError {
    /// The file already has the new contents, although a power failure may undo that.
    pub is_replaced: bool,
    pub source: io::Error,
}

impl From<ReplaceError> for io::Error {
    fn from(error: ReplaceError) -> Self {
        error.source
    }
}

/// Replaces a file by a private, synced one with these contents.
pub fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    replace_with(path, Options { access: Access::Owner, is_synced: true }, |file| file.write_all(contents))?;
    Ok(())
}

/// Replaces a file by what `write` puts into a new one, which is returned open for reading and writing.
pub fn replace_with(
    path: &Path,
    options: Options,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> Result<File, ReplaceError> {
    let temporary = temporary(path);
    let renamed = create(&temporary, options, write).and_then(|file| fs::rename(&temporary, path).map(|()| file));
    let file = renamed.map_err(|source| {
        // The temporary file is removed, since on a full disk others need the space.
        let _ = fs::remove_file(&temporary);
        exhaustion::note_failed_write(&source);
        ReplaceError { is_replaced: false, source }
    })?;
    if options.is_synced {
        sync_parent(path).map_err(|source| ReplaceError { is_replaced: true, source })?;
    }
    Ok(file)
}

/// Removes a file durably, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_parent(path)),
    }
}

/// Makes the creation, rename or removal of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    shared_files::sync_directory(directory)
}

fn temporary(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}

fn create(path: &Path, options: Options, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<File> {
    let mut file = shared_files::create(path, options.access, IfExists::Replace)?;
    write(&mut file)?;
    if options.is_synced {
        file.sync_all()?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_is_replaced_whole_or_stays_as_it_was() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("keys.json");
        let names = || fs::read_dir(dir.path()).expect("readable").map(|entry| entry.expect("an entry").file_name());
        replace(&path, b"old").expect("created");
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o600);
        for is_synced in [true, false] {
            let options = Options { access: Access::Group, is_synced };
            let failed = replace_with(&path, options, |file| {
                file.write_all(b"half")?;
                Err(io::ErrorKind::StorageFull.into())
            });
            assert!(failed.is_err_and(|error| !error.is_replaced));
            assert_eq!(fs::read(&path).expect("there"), b"old");
            assert_eq!(names().collect::<Vec<_>>(), ["keys.json"], "nothing is left beside it");
        }
        let mut file =
            replace_with(&path, Options { access: Access::Group, is_synced: true }, |file| file.write_all(b"new"))
                .expect("replaced");
        file.write_all(b", and more").expect("open for writing");
        assert_eq!(fs::read(&path).expect("there"), b"new, and more");
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o640);
    }
}
