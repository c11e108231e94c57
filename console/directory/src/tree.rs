//! Reads and writes the files in the folders of a directory, by their logical paths. Follows no symbolic link.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use console_client::plan::export_file::require_memory;
use console_plan::object::Kind;
use shared_files::{Access, IfExists};

use crate::error::{AtPath, Error, FileError};
use crate::file_name;
use crate::scope::{Scope, folder_name};

/// The size limit of a file, which is far above the largest value that an agent accepts.
const FILE_BYTES_MAX: u64 = 64 << 20;
const TREE_MIB_MAX: usize = 4_096;

/// Contents by logical path.
pub(crate) type Files = BTreeMap<String, Bytes>;

#[derive(Debug, Default)]
pub(crate) struct Tree {
    root: PathBuf,
    /// The root is itself a folder of keys, and its names have no escapes.
    pub(crate) is_plain: bool,
    /// The prefixes of the keys that are read. Empty for all.
    prefixes: Vec<String>,
    pub(crate) files: Files,
    /// The path below the root of each file, by its logical path.
    paths: BTreeMap<String, String>,
    folders: BTreeSet<String>,
    /// The files and folders that are neither read nor changed, below the root.
    pub(crate) foreign: BTreeSet<String>,
}

/// The work that makes a tree have the wanted files. The paths are below the root.
#[derive(Debug, Default)]
pub(crate) struct Update {
    pub(crate) removed: Vec<String>,
    pub(crate) written: Vec<(String, Bytes)>,
    pub(crate) long_names: BTreeSet<String>,
    /// The folders to remove, deepest first: those that no wanted file uses, and that are claimed or lose their last
    /// file.
    emptied: Vec<String>,
}

impl Tree {
    /// Reads the folders of these kinds. Git keeps no empty folder, so one that is missing is empty. Unless `prefixes`
    /// is empty, folders of keys that have none of them are skipped.
    pub(crate) fn read(
        root: &Path,
        kinds: &BTreeSet<Kind>,
        prefixes: &[String],
        long_names: &BTreeSet<String>,
    ) -> Result<Self, Error> {
        let folders = kinds.iter().map(|kind| folder_name(*kind).to_owned()).collect();
        Self { root: root.to_owned(), prefixes: prefixes.to_vec(), ..Self::default() }.walk(folders, long_names)
    }

    /// Reads a tree of keys that has no manifest.
    pub(crate) fn of_plain_keys(root: &Path) -> Result<Self, Error> {
        Self { root: root.to_owned(), is_plain: true, ..Self::default() }.walk(vec![".".to_owned()], &BTreeSet::new())
    }

    fn walk(mut self, mut pending: Vec<String>, long_names: &BTreeSet<String>) -> Result<Self, Error> {
        let long_names: BTreeMap<String, &String> =
            long_names.iter().map(|it| (file_name::long_name(it), it)).collect();
        let root = self.root.clone();
        let mut size = 0;
        while let Some(relative) = pending.pop() {
            let path = root.join(&relative);
            if fs::symlink_metadata(&path).is_ok_and(|it| it.is_dir()) {
                if !self.skips(&relative) {
                    pending.extend(self.list(relative).at(&path)?);
                }
            } else if let Some(bytes) = read_plain(&path).at(&path)? {
                size += bytes.len();
                if size >> 20 >= TREE_MIB_MAX {
                    return Err(FileError::TooLarge(TREE_MIB_MAX).at(&root));
                }
                require_memory(self.files.len(), size as u64).at(&root)?;
                let logical = self.logical_path(&relative, &long_names).at(&path)?;
                if let Some(other) = self.paths.insert(logical.clone(), relative) {
                    return Err(FileError::Duplicate(root.join(other)).at(&path));
                }
                self.files.insert(logical, bytes.into());
            }
        }
        Ok(self)
    }

    fn skips(&self, folder: &str) -> bool {
        let logical = self.decode(&format!("{folder}/")).unwrap_or_default();
        let Some((kind, keys)) = logical.split_once('/') else { return false };
        let overlaps = |prefix: &String| prefix.starts_with(keys) || keys.starts_with(prefix);
        kind == folder_name(Kind::Key) && !self.prefixes.is_empty() && !self.prefixes.iter().any(overlaps)
    }

    /// The path on disk of a file that was read.
    pub(crate) fn path(&self, logical: &str) -> PathBuf {
        self.root.join(self.relative_path(logical))
    }

    pub(crate) fn relative_path<'a>(&'a self, logical: &'a str) -> &'a str {
        self.paths.get(logical).map_or(logical, String::as_str)
    }

    /// The logical path of a path below the root that is no long name.
    pub(crate) fn decode(&self, relative: &str) -> Option<String> {
        match relative.strip_prefix('.') {
            Some(key) if self.is_plain => Some(format!("{}{key}", folder_name(Kind::Key))),
            _ => file_name::decode(relative),
        }
    }

    fn logical_path(&self, relative: &str, long_names: &BTreeMap<String, &String>) -> Result<String, FileError> {
        match long_names.get(relative) {
            Some(logical) => Ok((*logical).clone()),
            None if !relative.contains('/') => Err(std::io::Error::from(ErrorKind::NotADirectory).into()),
            None if relative.contains(file_name::LONG) && !self.is_plain => Err(FileError::UnlistedLongName),
            None => self.decode(relative).ok_or(FileError::InvalidName),
        }
    }

    /// Compares the tree with the wanted files, and changes nothing.
    pub(crate) fn update_to(&self, wanted: &Files, claim: &Scope) -> Result<Update, Error> {
        let encoded = file_name::encode_all(wanted.keys().map(String::as_str));
        let with_files: BTreeSet<&str> = self.paths.values().flat_map(|path| parents(path)).collect();
        let folders = self.folders.iter().map(String::as_str);
        let of_others = folders.filter(|folder| !with_files.contains(folder) && !is_claimed(folder, claim));
        let in_use = encoded.values().chain(&self.foreign).map(String::as_str).chain(of_others.clone());
        let folders_in_use: BTreeSet<&str> = in_use.flat_map(parents).chain(of_others).collect();
        let mut update = Update::default();
        for ((logical, bytes), path) in wanted.iter().zip(encoded.values()) {
            if folders_in_use.contains(path.as_str()) {
                return Err(FileError::InTheWay.at(&self.root.join(path)));
            }
            if path.contains(file_name::LONG) {
                update.long_names.insert(logical.clone());
            }
            let is_current = self.paths.get(logical) == Some(path) && self.files.get(logical) == Some(bytes);
            if !is_current {
                update.written.push((path.clone(), bytes.clone()));
            }
        }
        let stale = self.paths.iter().filter(|(logical, path)| encoded.get(logical.as_str()) != Some(path));
        update.removed = stale.map(|(_, path)| path.clone()).collect();
        update.emptied =
            self.folders.iter().rev().filter(|it| !folders_in_use.contains(it.as_str())).cloned().collect();
        Ok(update)
    }

    /// Carries out an update. Removals come first, because a new file may take the name of a folder, or a name that
    /// differs only by case.
    pub(crate) fn apply(&self, update: &Update) -> Result<(), Error> {
        for path in update.removed.iter().map(|path| self.root.join(path)) {
            fs::remove_file(&path).at(&path)?;
        }
        for path in update.emptied.iter().map(|path| self.root.join(path)) {
            fs::remove_dir(&path).at(&path)?;
        }
        update.written.iter().try_for_each(|(path, bytes)| write_plain(&self.root.join(path), bytes))
    }

    /// Returns the entries of a folder, except for those that belong to git, an editor or the system.
    fn list(&mut self, folder: String) -> Result<Vec<String>, FileError> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(self.root.join(&folder))? {
            let name = entry?.file_name().into_string().map_err(|_| FileError::InvalidName)?;
            let path = format!("{folder}/{name}");
            if file_name::is_foreign(&name) {
                self.foreign.insert(path);
            } else {
                entries.push(path);
            }
        }
        self.folders.insert(folder);
        Ok(entries)
    }
}

/// Reads a regular file. Returns `None` if there is no such file.
pub(crate) fn read_plain(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_file() => Ok(Some(shared_files::input::read_file(path, FILE_BYTES_MAX)?)),
        Ok(_) => Err(FileError::NotPlain),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Writes a file that only its owner may read, since values may be secrets.
pub(crate) fn write_plain(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    if let Some(folder) = path.parent() {
        shared_files::create_directories(folder, Access::Owner).at(folder)?;
    }
    shared_files::write(path, Access::Owner, IfExists::Replace, bytes).at(path)
}

/// Whether the export manages this subfolder. Below `keys/`, it manages only the prefixes in `claim`; of other kinds,
/// every subfolder.
fn is_claimed(folder: &str, claim: &Scope) -> bool {
    let logical = file_name::decode(&format!("{folder}/")).unwrap_or_default();
    logical.split_once('/').is_some_and(|(kind, prefix)| kind != folder_name(Kind::Key) || claim.has_key(prefix))
}

pub(crate) fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(at, _)| &path[..at])
}
