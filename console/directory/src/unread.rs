//! The files of a directory that a plan does not read, or that git does not carry. The absence of a file is a reason to
//! delete its object only if neither explains it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use console_plan::object::{Kind, Name};
use shared_cluster::mark::Mark;
use shared_cluster::wording::first_names;

use crate::error::{AtPath, Error, FileError};
use crate::layout::GIT_ATTRIBUTES;
use crate::manifest::MANIFEST;
use crate::scope::{Scope, folder_name};
use crate::tree::Tree;
use crate::{file_name, git};

const NAMED_MAX: usize = 5;
/// The most entries of unread folders that are compared with the missing files. Beyond that, a prune stops.
const ENTRIES_MAX: usize = 1_000_000;

#[derive(Debug, Default)]
pub(crate) struct Unread {
    root: PathBuf,
    is_plain: bool,
    /// The files and folders in the folders of kinds that were skipped because of their names, by logical path.
    foreign: BTreeMap<String, String>,
    /// The entries beside the folders of the claimed kinds.
    others: Vec<String>,
    /// The logical paths of the folders that have a file.
    filled: BTreeSet<String>,
}

impl Unread {
    pub(crate) fn new(root: &Path, tree: &Tree, claim: &Scope) -> Result<Self, Error> {
        let foreign = tree.foreign.iter().filter(|path| *path != GIT_ATTRIBUTES);
        let is_claimed = |name: &str| name == MANIFEST || claim.kinds.iter().any(|kind| folder_name(*kind) == name);
        let others = if tree.is_plain { Vec::new() } else { entries(root, "").at(root)? };
        Ok(Self {
            root: root.to_owned(),
            is_plain: tree.is_plain,
            foreign: foreign.map(|path| (tree.decode(path).unwrap_or_else(|| path.clone()), path.clone())).collect(),
            others: others.into_iter().filter(|name| !is_claimed(name.trim_end_matches('/'))).collect(),
            filled: tree.files.keys().flat_map(|logical| crate::tree::parents(logical)).map(str::to_owned).collect(),
        })
    }

    /// Lines about the files that a user may mistake for declared objects, or that a clone lacks. `read` has the paths of
    /// the declared files.
    pub(crate) fn notes<'a>(&self, read: impl Iterator<Item = &'a str>) -> Vec<(Mark, String)> {
        let line = |mark, what: &str, names: Vec<&str>| {
            (!names.is_empty()).then(|| (mark, format!("{what}: {}", first_names(names.into_iter(), NAMED_MAX))))
        };
        let mut ignored = git::ignored(&self.root, read);
        if !ignored.is_empty() {
            let committed = git::committed(&self.root);
            ignored.retain(|path| !committed.contains(path.trim_start_matches("./")));
        }
        let lines = [
            line(Mark::Quiet, "not read, as outside of the scope", self.others.iter().map(String::as_str).collect()),
            line(
                Mark::Quiet,
                "not read, as hidden files, backups or READMEs",
                self.foreign.values().map(String::as_str).collect(),
            ),
            line(
                Mark::Warning,
                "git ignores these files, so exclude their objects from the scope",
                ignored.into_iter().collect(),
            ),
        ];
        lines.into_iter().flatten().collect()
    }

    /// Fails if the file of an object may be missing only by accident. Each object has its logical path.
    pub(crate) fn refuse_prune(&self, pruned: &[(&Name, String)]) -> Result<(), Error> {
        let by_path: BTreeMap<&str, &Name> = pruned.iter().map(|(name, path)| (path.as_str(), *name)).collect();
        let escaped = file_name::encode_all(by_path.keys().copied());
        self.refuse_skipped(&by_path)?;
        self.refuse_ignored(by_path.iter().map(|(logical, name)| (self.on_disk(logical, &escaped[logical]), *name)))?;
        let lost = by_path.iter().filter(|(logical, _)| self.has_lost_folder(logical));
        self.refuse_moved(lost.map(|(logical, name)| (escaped[logical].as_str(), *name)))?;
        // An export leaves a file in the folder of keys, so that it outlasts the last key.
        let keys = self.root.join(folder_name(Kind::Key));
        let has_lost_keys = !self.is_plain && !keys.exists() && pruned.iter().any(|(name, _)| name.kind == Kind::Key);
        if has_lost_keys { Err(FileError::NoKeysFolder.at(&keys)) } else { Ok(()) }
    }

    /// The path of a file below the root. A plain tree has no folder of keys, and no escapes.
    fn on_disk(&self, logical: &str, escaped: &str) -> String {
        match logical.strip_prefix(folder_name(Kind::Key)) {
            Some(rest) if self.is_plain => format!(".{rest}"),
            _ => escaped.to_owned(),
        }
    }

    fn has_lost_folder(&self, logical: &str) -> bool {
        logical.rsplit_once('/').is_some_and(|(folder, _)| !self.filled.contains(folder))
    }

    /// Fails if one of these logical paths, or a folder above it, was skipped because of its name.
    fn refuse_skipped(&self, by_path: &BTreeMap<&str, &Name>) -> Result<(), Error> {
        for (logical, path) in &self.foreign {
            let folder = format!("{logical}/");
            let below = by_path.range(folder.as_str()..).next().filter(|(other, _)| other.starts_with(&folder));
            if let Some(name) = by_path.get(logical.as_str()).or(below.map(|(_, name)| name)) {
                let name = (*name).clone();
                let escaped = file_name::encode_all([logical.as_str()].into_iter()).into_values().collect();
                let cause = if self.is_plain {
                    FileError::UnreadInPlainTree(name)
                } else {
                    FileError::UnreadButPruned { name, escaped }
                };
                return Err(cause.at(&self.root.join(path)));
            }
        }
        Ok(())
    }

    /// Fails if git ignores one of these paths, since a clone then lacks the file.
    fn refuse_ignored<'a>(&self, on_disk: impl Iterator<Item = (String, &'a Name)>) -> Result<(), Error> {
        let on_disk: BTreeMap<String, &Name> = on_disk.collect();
        let ignored = git::ignored(&self.root, on_disk.keys().map(String::as_str));
        match ignored.iter().find_map(|path| on_disk.get_key_value(*path)) {
            Some((path, name)) => Err(FileError::IgnoredButPruned((*name).clone()).at(&self.root.join(path))),
            None => Ok(()),
        }
    }

    /// Fails if an unread folder has a file with the name of one of these, whose own folders are gone.
    fn refuse_moved<'a>(&self, lost: impl Iterator<Item = (&'a str, &'a Name)>) -> Result<(), Error> {
        let by_name: BTreeMap<&str, &Name> = lost.map(|(path, name)| (base_name(path), name)).collect();
        let mut pending = if by_name.is_empty() { Vec::new() } else { self.others.clone() };
        for _ in 0..ENTRIES_MAX {
            let Some(path) = pending.pop() else { return Ok(()) };
            if path.ends_with('/') {
                // A folder with a manifest is a directory of its own.
                if !self.root.join(&path).join(MANIFEST).exists() {
                    let inside = entries(&self.root, &path).map_err(FileError::UnreadableButPruned);
                    pending.extend(inside.at(&self.root.join(&path))?);
                }
            } else if let Some(name) = by_name.get(base_name(&path)) {
                return Err(FileError::MovedButPruned((*name).clone()).at(&self.root.join(&path)));
            }
        }
        Err(FileError::TooManyUnread(ENTRIES_MAX).at(&self.root))
    }
}

fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The sorted paths of the entries of a folder, without hidden ones, and without files like backups. A folder ends with
/// a slash.
fn entries(root: &Path, folder: &str) -> io::Result<Vec<String>> {
    let path_of = |entry: fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        let slash = if entry.file_type().is_ok_and(|it| it.is_dir()) { "/" } else { "" };
        let is_skipped = if slash.is_empty() { file_name::is_foreign(&name) } else { name.starts_with('.') };
        (!is_skipped).then(|| format!("{folder}{name}{slash}"))
    };
    let mut paths = Vec::new();
    for entry in fs::read_dir(root.join(folder))? {
        paths.extend(path_of(entry?));
    }
    paths.sort();
    Ok(paths)
}
