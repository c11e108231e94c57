//! The identity of an object, which finds it again after its row has moved, and its name in a dialog.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shared_cluster::deletion::short_id;

use super::KindId;

/// The key of a row, with its type erased.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RowId(serde_json::Value);

impl RowId {
    pub(crate) fn new(key: impl Serialize) -> Self {
        Self(serde_json::to_value(key).unwrap_or_default())
    }

    pub fn key<K: DeserializeOwned>(&self) -> Option<K> {
        K::deserialize(&self.0).ok()
    }
}

/// The target of a link, or a place to return to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRef {
    pub kind: KindId,
    /// The folder, pool or service that lists the object; empty for most kinds.
    pub scope: String,
    /// The row of the object, or `None` to refer to the list itself.
    pub id: Option<RowId>,
}

/// The target of a write or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    pub id: String,
    pub label: String,
    /// The word that the operator types to confirm a severe change of this object.
    pub(crate) word: String,
    /// The `ModifyIndex` of the row that the operator saw, if a deletion must apply to that version only.
    pub index: Option<u64>,
}

impl Named {
    /// Creates a target. If the name is empty, the beginning of the ID stands in for it.
    pub(crate) fn new(id: &str, name: &str) -> Self {
        let name = if name.is_empty() { short_id(id) } else { name };
        Self { id: id.to_owned(), label: name.to_owned(), word: name.to_owned(), index: None }
    }
}
