//! Keeps the index of a prefix where it was when the tombstone of a key under it is dropped.
//!
//! A dropped tombstone matters only to the prefixes that still have keys: an empty one has the index of the table. So
//! it leaves a mark on the longest of these, which counts for that prefix and all shorter ones. The mark goes with the
//! tombstone of the next key under it, so the number of marks follows the existing keys, and not the deleted ones.
//!
//! The marks are no part of the state that servers compare. Earlier releases skip them in a snapshot and write none; a
//! server that loads such a snapshot has only the highest dropped index, for all prefixes. That one may be higher than
//! another server's, but is never below the last change of the prefix and always below its next one.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::key_tree::{KeyTree, shared_prefix};
use super::record::KvEntry;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PastDeletions {
    /// The index of the last deletion whose keys are no longer known. It counts as a deletion under every prefix.
    anywhere: u64,
    /// The marks of dropped tombstones. Each has a prefix as its key, and the index of the deletion as its modify
    /// index.
    #[serde(serialize_with = "serialize_marks", deserialize_with = "deserialize_marks")]
    marks: KeyTree,
}

impl PartialEq for PastDeletions {
    /// Always equal: the marks are no part of the compared state, since equal states may have been loaded from the
    /// snapshots of different releases.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl PastDeletions {
    /// Creates a record without marks, in which every prefix counts as last deleted from at `index`.
    pub(super) fn anywhere(index: u64) -> Self {
        Self { anywhere: index, marks: KeyTree::default() }
    }

    /// Whether this record has no marks, and equals what [`Self::anywhere`] creates for `index`.
    pub(super) fn is_anywhere(&self, index: u64) -> bool {
        self.anywhere == index && self.mark_count() == 0
    }

    /// The index of the last dropped deletion under a prefix. Together with the indexes of its keys and tombstones, it
    /// gives the last change of a prefix that has keys.
    pub(super) fn index_of(&self, prefix: &str) -> u64 {
        self.marks.summary(self.marks.positions(prefix)).index.max(self.anywhere)
    }

    /// Records that the oldest tombstone, of `key` at `index`, is being dropped. Marks the longest prefix that `key`
    /// shares with the existing keys in `entries`, unless a key under it was written since.
    pub(super) fn add(&mut self, key: &str, index: u64, entries: &KeyTree) {
        self.remove_marks_above(key);
        let prefix = entries.longest_shared_prefix(key);
        let has_later_write = entries.summary(entries.positions(prefix)).index >= index;
        if !has_later_write {
            self.marks.insert(mark(prefix.to_owned(), index));
        }
    }

    pub(super) fn mark_count(&self) -> usize {
        self.marks.total().count
    }

    /// Removes the marks on the prefixes of `key`. The deletion of `key` is a later change under those prefixes, which
    /// makes their marks obsolete.
    fn remove_marks_above(&mut self, key: &str) {
        let mut rest = key;
        while let Some(last) = self.marks.last_up_to(rest) {
            let shared = shared_prefix(rest, &last.key);
            if shared == last.key {
                self.marks.remove(shared);
            }
            rest = shared;
        }
    }
}

fn mark(prefix: String, index: u64) -> Arc<KvEntry> {
    Arc::new(KvEntry { key: prefix, modify_index: index, ..KvEntry::default() })
}

fn serialize_marks<S: Serializer>(marks: &KeyTree, serializer: S) -> Result<S::Ok, S::Error> {
    let pairs: Vec<_> = marks.entries(0..usize::MAX).map(|mark| (&mark.key, mark.modify_index)).collect();
    pairs.serialize(serializer)
}

fn deserialize_marks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<KeyTree, D::Error> {
    let mut marks = KeyTree::default();
    for (prefix, index) in Vec::<(String, u64)>::deserialize(deserializer)? {
        marks.insert(mark(prefix, index));
    }
    Ok(marks)
}
