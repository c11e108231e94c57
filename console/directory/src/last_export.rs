//! The hashes of the files as they last were in the cluster, by which an export tells an edit from an outdated file.
//!
//! The record hides from git: it would conflict in every merge, and its hashes would let anybody test guesses of secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::{AtPath, Error, FileError};
use crate::manifest::MANIFEST;
use crate::tree::{self, Files, Tree};
use crate::{git, layout};

const RECORD: &str = ".quorate/last-export.json";
const GIT_IGNORE: &str = ".quorate/.gitignore";
const BYTES_MAX: u64 = 1 << 30;

/// Hashes by logical path.
pub(crate) type Hashes = BTreeMap<String, String>;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The address of the agent of the last export.
    pub(crate) agent: String,
    pub(crate) hashes: Hashes,
}

pub(crate) fn hash(bytes: &[u8]) -> String {
    hex::encode(&Sha256::digest(bytes)[..16])
}

/// `None` in a fresh clone, and in a directory of 0.5.0.
pub(crate) fn read(root: &Path) -> Result<Option<Record>, Error> {
    let path = root.join(RECORD);
    if let Some(link) = path.ancestors().take(2).find(|path| path.is_symlink()) {
        return Err(FileError::NotPlain.at(link));
    }
    if !path.is_file() {
        return Ok(None);
    }
    let bytes = shared_files::input::read_file(&path, BYTES_MAX).at(&path)?;
    serde_json::from_slice(&bytes).map(Some).map_err(|_| FileError::DamagedRecord.at(&path))
}

pub(crate) fn write(root: &Path, record: &Record) -> Result<(), Error> {
    tree::write_plain(&root.join(GIT_IGNORE), b"*\n")?;
    tree::write_plain(&root.join(RECORD), &layout::json_file(&serde_json::json!(record)))
}

/// The logical paths of the files that an export of `wanted` must keep, since nothing else has their content.
pub(crate) fn edits<'a>(root: &Path, tree: &'a Tree, wanted: &Files, record: Option<&Record>) -> BTreeSet<&'a String> {
    let mut edits = BTreeMap::from_iter(&tree.files);
    edits.retain(|logical, bytes| wanted.get(*logical) != Some(bytes));
    edits.retain(|logical, bytes| record.and_then(|record| record.hashes.get(*logical)) != Some(&hash(bytes)));
    let committed = if edits.is_empty() { BTreeSet::new() } else { git::committed(root) };
    edits.retain(|logical, _| !committed.contains(tree.relative_path(logical)));
    if record.is_none() {
        // The age of an untracked file is the only evidence of whether the last export has written it.
        let ignored = git::ignored(root, edits.keys().map(|logical| tree.relative_path(logical)));
        let is_followed = |logical| !committed.is_empty() && !ignored.contains(tree.relative_path(logical));
        let written_at = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
        let exported_at = written_at(&root.join(MANIFEST));
        edits.retain(|logical, _| is_followed(*logical) || written_at(&tree.path(logical)) > exported_at);
    }
    edits.into_keys().collect()
}
