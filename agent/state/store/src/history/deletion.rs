//! The keys that one operation has deleted: as the store hands them over, and as a server finds them in its trash.

use std::sync::Arc;

use agent_codec::is_default;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_api::kv_history::Author;

use super::Selection;
use crate::key_tree::{KeyTree, shared_prefix};
use crate::log_position::LogPosition;
use crate::record::KvEntry;

/// The memory of a key beside its name and value.
const KEY_BYTES: usize = 200;
/// The memory of a deletion beside its keys and its prefix: its author, and the nodes at the edges of its tree.
const DELETION_BYTES: usize = 1_024;

/// All about a deletion but its keys. The servers store it in this form, so its fields stay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionHead {
    /// Deletions are numbered from 1 without gaps, so a reader can tell that it lacks one.
    pub number: u64,
    pub at: LogPosition,
    /// The position of the deletion before this one, which dates the end of a gap.
    pub previous: LogPosition,
    pub origin: Origin,
    pub author: Option<Arc<Author>>,
    /// All deleted keys begin with this.
    pub prefix: String,
    /// Other keys with the prefix were left.
    pub is_partial: bool,
    pub keys: u64,
}

/// The first deletion of a transaction or a plan. To users, all deletions with one origin are one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub number: u64,
    pub at: LogPosition,
}

/// A deletion with its part of the key tree as it was, which takes logarithmic time.
#[derive(Clone, Debug, PartialEq)]
pub struct Deletion {
    pub head: DeletionHead,
    /// `None` if the keys were too large for the trash of format 8.
    pub(super) keys: Option<KeyTree>,
}

/// A key in the trash. There may be millions, so the fields have short names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedKey {
    #[serde(rename = "k")]
    pub key: String,
    #[serde(rename = "v", default, skip_serializing_if = "is_default")]
    pub value: Bytes,
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub flags: u64,
    #[serde(rename = "i", default, skip_serializing_if = "is_default")]
    pub modify_index: u64,
    /// The index at which the key was created again, if it exists at the time of the search.
    #[serde(rename = "c", default, skip_serializing_if = "is_default")]
    pub exists_since: Option<u64>,
}

/// The part of a deletion that a search has selected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    pub head: DeletionHead,
    /// The keys were dropped, so it is unknown which of them are selected.
    pub is_lost: bool,
    /// The number of selected keys.
    pub count: u64,
    /// The selected keys in order, or as many of the last ones as the search has asked for.
    pub keys: Vec<DeletedKey>,
}

impl Deletion {
    /// The keys in order, unless they are lost.
    pub fn keys(&self) -> Option<impl Iterator<Item = DeletedKey>> {
        Some(self.keys.as_ref()?.entries(0..usize::MAX).map(|entry| DeletedKey::from(&**entry)))
    }

    /// The length of all names and values.
    pub fn bytes(&self) -> usize {
        self.keys.as_ref().map_or(0, |keys| keys.total().bytes)
    }

    /// The memory that the deletion holds.
    pub fn weight(&self) -> usize {
        weight(&self.head.prefix, self.keys.as_ref().unwrap_or(&KeyTree::default()))
    }

    pub fn purge(&mut self, selection: &Selection) {
        if let Some(keys) = &mut self.keys {
            keys.remove_range(selection.positions(keys));
        }
    }

    pub(super) fn find(self, selection: &Selection) -> Option<Found> {
        let Some(all) = self.keys else { return Found::lost(self.head, selection) };
        let keys: Vec<_> = all.entries(selection.positions(&all)).map(|entry| DeletedKey::from(&**entry)).collect();
        (!keys.is_empty()).then_some(Found { head: self.head, is_lost: false, count: keys.len() as u64, keys })
    }
}

impl Found {
    /// A deletion without its keys, if some of them may have been selected.
    pub fn lost(head: DeletionHead, selection: &Selection) -> Option<Self> {
        let count = head.keys;
        selection.overlaps(&head.prefix).then_some(Self { head, is_lost: true, count, keys: Vec::new() })
    }
}

impl From<&KvEntry> for DeletedKey {
    fn from(entry: &KvEntry) -> Self {
        let KvEntry { key, value, flags, modify_index, .. } = entry.clone();
        Self { key, value, flags, modify_index, exists_since: None }
    }
}

impl From<DeletedKey> for KvEntry {
    fn from(DeletedKey { key, value, flags, .. }: DeletedKey) -> Self {
        Self { key, value, flags, ..Self::default() }
    }
}

/// The longest prefix that encloses two others: one of them, or else a folder.
pub fn common_prefix<'a>(one: &'a str, other: &str) -> &'a str {
    let shared = shared_prefix(one, other);
    if shared == one || shared == other { shared } else { folder_of(shared) }
}

/// The name up to and including its last slash.
pub(super) fn folder_of(name: &str) -> &str {
    &name[..name.rfind('/').map_or(0, |at| at + 1)]
}

/// The memory of a deletion. It decides what the trash of format 8 keeps, so it stays.
pub(super) fn weight(prefix: &str, keys: &KeyTree) -> usize {
    let keys = keys.total();
    DELETION_BYTES + prefix.len() + keys.count * KEY_BYTES + keys.bytes
}
