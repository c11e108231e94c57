//! `quorate.json`: the objects that a directory claims, and the facts about keys that their files cannot
//! hold.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use console_plan::object::Kind;
use serde::{Deserialize, Serialize};

use crate::error::{AtPath, Error, FileError};
use crate::scope::{Pattern, Scope, folder_name, kind_named, typed_folder};
use crate::{layout, tree};

pub(crate) const MANIFEST: &str = "quorate.json";
/// The newest format. A claim without patterns is written in format 1.
const FORMAT: u64 = 2;

#[derive(Clone, Debug, Default)]
pub(crate) struct Manifest {
    pub(crate) claim: Scope,
    /// The kinds of which the export may have missed objects: ACLs hid them, or it was interrupted.
    pub(crate) partial: BTreeSet<Kind>,
    /// The flags of keys, where they are not 0.
    pub(crate) flags: BTreeMap<String, u64>,
    /// The logical paths of the files that are named by a hash.
    pub(crate) long_names: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    format: u64,
    kinds: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    folders: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    only: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    exclude: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    partial: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    flags: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    long_names: BTreeSet<String>,
}

#[derive(Deserialize)]
struct Version {
    format: u64,
}

impl Manifest {
    /// Reads the manifest of a directory. Returns `None` if the directory has none.
    pub(crate) fn read(root: &Path) -> Result<Option<Self>, Error> {
        let path = root.join(MANIFEST);
        tree::read_plain(&path).and_then(|bytes| bytes.as_deref().map(Self::parse).transpose()).at(&path)
    }

    pub(crate) fn write(&self, root: &Path) -> Result<(), Error> {
        let names = |kinds: &BTreeSet<Kind>| kinds.iter().map(|kind| folder_name(*kind).to_owned()).collect();
        let Scope { only, exclude, .. } = &self.claim;
        let texts = |patterns: &[Pattern]| patterns.iter().map(|pattern| pattern.text.clone()).collect();
        let fields = Fields {
            format: if only.is_empty() && exclude.is_empty() { 1 } else { FORMAT },
            only: texts(only),
            exclude: texts(exclude),
            kinds: names(&self.claim.kinds),
            folders: self.claim.folders.iter().map(|folder| typed_folder(folder).to_owned()).collect(),
            partial: names(&self.partial),
            flags: self.flags.clone(),
            long_names: self.long_names.clone(),
        };
        tree::write_plain(&root.join(MANIFEST), &layout::json_file(&serde_json::json!(fields)))
    }

    fn parse(bytes: &[u8]) -> Result<Self, FileError> {
        let text = layout::parse_text(bytes)?;
        let Version { format } = serde_json::from_str(&text)?;
        if format > FORMAT {
            return Err(FileError::LaterFormat(format));
        }
        let Fields { kinds, folders, only, exclude, partial, flags, long_names, .. } = serde_json::from_str(&text)?;
        let kinds = known(kinds)?;
        if kinds.contains(&Kind::Key) == folders.is_empty() {
            return Err(FileError::KeysWithoutFolders);
        }
        let only = Pattern::parse_all(&only)?;
        let exclude = Pattern::parse_all(&exclude)?;
        let claim = Scope { only, exclude, ..Scope::new(kinds, &folders) };
        Ok(Self { claim, partial: known(partial)?, flags, long_names })
    }
}

fn known(names: Vec<String>) -> Result<BTreeSet<Kind>, FileError> {
    names.into_iter().map(|name| kind_named(&name).ok_or(FileError::UnknownKind(name))).collect()
}
