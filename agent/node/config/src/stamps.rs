//! Tells whether files have changed since they were read.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Path, inode, size and modification time of each file. The list differs after a file was written, added or removed.
pub type FileStamps = Vec<(PathBuf, u64, u64, (i64, i64))>;

/// Returns the inode, size and modification time of the files at `paths`, and of the files in the directories at
/// `paths`.
pub fn file_stamps<P: AsRef<Path>>(paths: &[P]) -> FileStamps {
    let inside = |path: &P| {
        let path = path.as_ref();
        let entries = std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
        std::iter::once(PathBuf::from(path)).chain(entries).collect::<Vec<_>>()
    };
    let stamp = |path: PathBuf| {
        let metadata = std::fs::metadata(&path).ok().filter(std::fs::Metadata::is_file)?;
        Some((path, metadata.ino(), metadata.len(), (metadata.mtime(), metadata.mtime_nsec())))
    };
    let mut stamps: FileStamps = paths.iter().flat_map(inside).filter_map(stamp).collect();
    stamps.sort();
    stamps
}

/// The files and settings that the start or the last reload has read.
#[derive(Clone, Debug, Default)]
pub struct LastRead {
    /// The configuration files and directories, and the certificates.
    pub paths: Vec<PathBuf>,
    pub stamps: FileStamps,
    /// The keys whose values have changed since the start, and that take effect only after a restart.
    pub pending_restart: Vec<String>,
    /// The error of the latest reload, if one has failed since these files were read.
    pub failed_reload: Option<String>,
}

impl LastRead {
    /// Returns the files that were written, added or removed since they were read. Blocks on the file system.
    pub fn changed_files(&self) -> Vec<String> {
        let now = file_stamps(&self.paths);
        let [now, read]: [BTreeSet<_>; 2] = [&now, &self.stamps].map(|stamps| stamps.iter().collect());
        let changed: BTreeSet<&PathBuf> = now.symmetric_difference(&read).map(|(path, ..)| path).collect();
        changed.into_iter().map(|path| path.display().to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_added_and_removed_files_have_changed() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect("written");
        ["kept", "removed", "written"].iter().for_each(|name| write(name, ""));
        let paths = vec![dir.path().to_owned()];
        let last_read = LastRead { stamps: file_stamps(&paths), paths, ..LastRead::default() };
        assert_eq!(last_read.changed_files(), [""; 0]);

        write("written", "more");
        write("added", "");
        std::fs::remove_file(dir.path().join("removed")).expect("removed");
        let expected = ["added", "removed", "written"].map(|name| dir.path().join(name).display().to_string());
        assert_eq!(last_read.changed_files(), expected);
    }
}
