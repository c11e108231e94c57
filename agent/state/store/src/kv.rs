//! The key-value table, with tombstones of deleted keys.
//!
//! A key has its own modify index. A prefix has the highest index of the keys that are or were under it, which is why
//! a deleted key leaves a tombstone. Tombstones are dropped by age (in log time) and by number, and `past_deletions`
//! then keeps the indexes of their prefixes. The deletion of a large tree drops all tombstones, its own too, and its
//! index becomes the least one of every prefix.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use shared_api::changes::Action;
use shared_api::kv_history::Operation;
use uuid::Uuid;

use super::changes::Changes;
use super::command::{KvCommand, Outcome, RANGE_DELETION_FORMAT};
use super::history::Histories;
use super::key_tree::{KeyTree, Summary};
use super::lock_delays::LockDelays;
use super::log_position::LogPosition;
use super::notice::SessionNotice;
use super::past_deletions::PastDeletions;
use super::record::KvEntry;
use super::sessions::Sessions;
use super::viewer::Viewer;

/// The lifetime of a tombstone in microseconds. Consul's `tombstone_ttl`: 15 minutes.
const TOMBSTONE_AGE_MAX: i64 = 15 * 60 * 1_000_000;

/// Limits the memory of tombstones to some 20 MiB.
const TOMBSTONES_MAX: usize = 131_072;

/// The most expired tombstones that one command drops, which limits its duration.
const TOMBSTONES_DROPPED_MAX: usize = 256;

/// The deletion of a tree with more keys than this leaves no tombstones. The number decides the state, so it is part of
/// the format.
pub(super) const TREE_TOMBSTONES_MAX: usize = 2_048;

/// A deletion of a key.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Tombstone {
    pub(super) key: Arc<str>,
    pub(super) index: u64,
    /// The time of the log entry in microseconds.
    pub(super) at: i64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Kv {
    entries: KeyTree,
    /// The index of the last command that changed the table.
    index: u64,
    /// Deleted keys that were not set again, with the index of their deletion.
    deleted: OrdMap<Arc<str>, u64>,
    /// The tombstones in the order of their deletion. A tombstone stays here until it expires, even if its key is set
    /// again.
    tombstones: Vector<Tombstone>,
    /// The highest deletion index among the tombstones that were dropped.
    dropped_index: u64,
    pub(super) past_deletions: PastDeletions,
    /// The locked keys by session.
    pub(super) held: OrdSet<(Uuid, Arc<str>)>,
    pub(super) delays: LockDelays,
    pub(super) history: Histories,
}

/// An item directly under a prefix.
#[derive(Clone, Copy, Debug)]
pub(super) enum FolderItem<'a> {
    /// A subfolder: a prefix of further keys, which ends in `/`.
    Folder(&'a str),
    Key(&'a KvEntry),
}

impl<'a> FolderItem<'a> {
    pub(super) fn key(&self) -> &'a str {
        match self {
            Self::Folder(folder) => folder,
            Self::Key(entry) => &entry.key,
        }
    }

    pub(super) fn entry(&self) -> Option<&'a KvEntry> {
        match self {
            Self::Folder(_) => None,
            Self::Key(entry) => Some(entry),
        }
    }
}

impl Kv {
    pub(super) fn apply(
        &mut self,
        at: LogPosition,
        command: KvCommand,
        format: u32,
        sessions: &Sessions,
        changes: &mut Changes,
    ) -> Outcome {
        let outcome = match command {
            KvCommand::Set { key, value, flags } => {
                self.set(at, Operation::Set, key, value, flags, changes);
                Outcome::Done
            }
            KvCommand::Cas { key, value, flags, index } => {
                let is_met = self.modify_index(&key) == index;
                if is_met {
                    self.set(at, Operation::Cas, key, value, flags, changes);
                }
                Outcome::Cas(is_met)
            }
            KvCommand::Delete { key } => {
                self.delete(at, Operation::Delete, &key, sessions, changes);
                Outcome::Done
            }
            KvCommand::DeleteCas { key, index } => {
                // Consul: deleting an absent key succeeds, whatever the index.
                let current = self.modify_index(&key);
                let is_met = current == 0 || current == index;
                if is_met {
                    self.delete(at, Operation::Delete, &key, sessions, changes);
                }
                Outcome::Cas(is_met)
            }
            KvCommand::DeleteTree { prefix } => {
                self.history.discard_tree(at, &prefix, &self.entries, changes);
                if format >= RANGE_DELETION_FORMAT && self.entries.positions(&prefix).len() > TREE_TOMBSTONES_MAX {
                    self.delete_range(at, &prefix, sessions, changes);
                } else {
                    for entry in self.list(&prefix) {
                        self.delete(at, Operation::DeleteTree, &entry.key, sessions, changes);
                    }
                }
                Outcome::Done
            }
            KvCommand::Lock(fields) => self.lock(at, *fields, sessions, changes),
            KvCommand::Unlock(fields) => self.unlock(at, *fields, sessions, changes),
        };
        self.drop_tombstones(at.time);
        self.delays.drop_expired(at.time);
        outcome
    }

    pub(super) fn entry(&self, key: &str) -> Option<&Arc<KvEntry>> {
        self.entries.get(key)
    }

    /// The modify index of a key, or 0 if it does not exist. No write has index 0.
    fn modify_index(&self, key: &str) -> u64 {
        self.entry(key).map_or(0, |entry| entry.modify_index)
    }

    /// The index at which the key was created or, if it does not exist, deleted. 0 once its tombstone is dropped.
    pub(super) fn existence_index(&self, key: &str) -> u64 {
        self.entry(key).map_or_else(|| self.deleted.get(key).copied().unwrap_or(0), |entry| entry.create_index)
    }

    /// Consul: a plain write leaves the lock with its session, and resets the lock index.
    fn set(
        &mut self,
        at: LogPosition,
        operation: Operation,
        key: String,
        value: Bytes,
        flags: u64,
        changes: &mut Changes,
    ) {
        let session = self.entry(&key).and_then(|old| old.session);
        let entry = KvEntry { key, value, flags, lock_index: 0, session, create_index: 0, modify_index: 0 };
        self.write(at, operation, entry, changes);
    }

    /// Writes the entry of a key, and fills in its create and modify indexes. Changes nothing if the value, flags and
    /// lock are the same as before.
    pub(super) fn write(&mut self, at: LogPosition, operation: Operation, entry: KvEntry, changes: &mut Changes) {
        let old = self.entries.get(&entry.key);
        let is_same = |old: &KvEntry| {
            old.flags == entry.flags
                && old.lock_index == entry.lock_index
                && old.session == entry.session
                && old.value == entry.value
        };
        if old.is_some_and(|old| is_same(old)) {
            return;
        }
        let (create_index, before) = old.map_or((at.index, None), |old| (old.create_index, old.session));
        self.history.record(at, operation, &entry.key, old, changes);
        changes.record_key(at, &entry.key, Action::Written);
        self.deleted.remove(entry.key.as_str());
        if before != entry.session
            && let Some(before) = before
        {
            self.held.remove(&(before, entry.key.as_str().into()));
        }
        self.insert(KvEntry { create_index, modify_index: at.index, ..entry });
        self.index = at.index;
    }

    fn delete(&mut self, at: LogPosition, operation: Operation, key: &str, sessions: &Sessions, changes: &mut Changes) {
        let removed = self.remove(at, operation, key, changes);
        if let Some(holder) = removed.and_then(|entry| entry.session) {
            notify_deleted_lock(key, &holder, sessions, changes);
        }
    }

    /// Deletes a tree without visiting its keys, but for those that are locked or that a history keeps.
    fn delete_range(&mut self, at: LogPosition, prefix: &str, sessions: &Sessions, changes: &mut Changes) {
        for lock @ (holder, key) in self.held.clone().iter().filter(|(_, key)| key.starts_with(prefix)) {
            self.held.remove(lock);
            notify_deleted_lock(key, holder, sessions, changes);
        }
        self.history.record_tree_deletion(at, prefix, &self.entries, changes);
        changes.record_tree(at, prefix, Action::Deleted);
        self.entries.remove_range(self.entries.positions(prefix));
        // Drop all tombstones, since the index of this deletion becomes the minimum index of every prefix. If the
        // tombstone of a key that was set again remained, it would count again after a snapshot is loaded.
        self.tombstones = Vector::new();
        self.deleted = OrdMap::new();
        self.dropped_index = at.index;
        self.past_deletions = PastDeletions::anywhere(at.index);
        self.index = at.index;
    }

    pub(super) fn remove(
        &mut self,
        at: LogPosition,
        operation: Operation,
        key: &str,
        changes: &mut Changes,
    ) -> Option<Arc<KvEntry>> {
        let removed = self.entries.remove(key)?;
        if let Some(session) = removed.session {
            self.held.remove(&(session, key.into()));
        }
        self.history.record(at, operation, key, Some(&removed), changes);
        changes.record_key(at, key, Action::Deleted);
        self.add_tombstone(Tombstone { key: key.into(), index: at.index, at: at.time });
        self.index = at.index;
        Some(removed)
    }

    pub(super) fn drop_tombstones(&mut self, now: i64) {
        let mut dropped = 0;
        while let Some(oldest) = self.tombstones.front() {
            let is_expired = now.saturating_sub(oldest.at) > TOMBSTONE_AGE_MAX && dropped < TOMBSTONES_DROPPED_MAX;
            if !is_expired && self.tombstones.len() <= TOMBSTONES_MAX {
                break;
            }
            dropped += 1;
            let oldest = self.tombstones.pop_front().expect("it was just seen");
            if self.deleted.get(&*oldest.key) == Some(&oldest.index) {
                self.deleted.remove(&*oldest.key);
                self.dropped_index = self.dropped_index.max(oldest.index);
                self.past_deletions.add(&oldest.key, oldest.index, &self.entries);
            }
        }
    }

    pub(super) fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<KvEntry>> + use<'_> {
        self.entries.entries(self.entries.positions(prefix))
    }

    pub(super) fn summary(&self, prefix: &str) -> Summary {
        self.entries.summary(self.entries.positions(prefix))
    }

    /// Consul: a key that does not exist has the index of the table.
    pub(super) fn index_of_key(&self, key: &str) -> u64 {
        self.entries.get(key).map_or(self.index, |entry| entry.modify_index)
    }

    pub(super) fn list(&self, prefix: &str) -> Vec<Arc<KvEntry>> {
        self.with_prefix(prefix).cloned().collect()
    }

    pub(super) fn index_of_prefix(&self, prefix: &str) -> u64 {
        let live = self.summary(prefix);
        self.prefix_index(prefix, (live.count > 0).then_some(live.index))
    }

    /// The longest prefix of `prefix` that has keys. Empty without keys.
    pub(super) fn nearest_prefix_with_keys<'a>(&self, prefix: &'a str) -> &'a str {
        self.entries.longest_shared_prefix(prefix)
    }

    pub(super) fn keys(&self, prefix: &str, separator: &str, viewer: Viewer<'_>) -> Vec<String> {
        let mut keys: Vec<String> = Vec::new();
        let mut rest = self.entries.positions(prefix);
        let mut entries = self.entries.entries(rest.clone());
        while let Some(entry) = entries.next() {
            let cut = entry.key[prefix.len()..].find(separator).filter(|_| !separator.is_empty());
            let key = cut.map_or(&*entry.key, |at| &entry.key[..prefix.len() + at + separator.len()]);
            if !viewer.reads_key(&entry.key) || keys.last().is_some_and(|last| last == key) {
                continue;
            }
            keys.push(key.to_owned());
            // A folder with hidden keys is read to its end, since the reply tells whether there are any.
            if cut.is_some() && viewer.reads_all_keys_below(key) {
                rest.start = self.entries.positions(key).end;
                entries = self.entries.entries(rest.clone());
            }
        }
        keys
    }

    /// The items directly under `prefix`, in order. Skips the keys inside of folders without reading them.
    pub(super) fn folder<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = FolderItem<'a>> {
        let mut rest = self.entries.positions(prefix);
        std::iter::from_fn(move || {
            let entry = self.entries.entries(rest.clone()).next()?;
            let Some(at) = entry.key[prefix.len()..].find('/') else {
                rest.start += 1;
                return Some(FolderItem::Key(entry));
            };
            let folder = &entry.key[..=prefix.len() + at];
            rest.start = self.entries.positions(folder).end;
            Some(FolderItem::Folder(folder))
        })
    }

    /// The index of the last command that changed the table.
    pub(super) fn index(&self) -> u64 {
        self.index
    }

    /// The index of a prefix. `live` is the highest index of the existing keys under it.
    fn prefix_index(&self, prefix: &str, live: Option<u64>) -> u64 {
        let dead = self
            .deleted
            .range::<_, str>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .map(|(_, index)| *index)
            .max();
        // Consul: a prefix that never had a key has the index of the table.
        live.max(dead).map_or(self.index, |index| index.max(self.past_deletions.index_of(prefix)))
    }

    pub(super) fn assert_invariants(&self) {
        self.entries.assert_invariants();
        let tombstones: BTreeSet<_> = self.tombstones().map(|tombstone| (&tombstone.key, tombstone.index)).collect();
        for (key, index) in &self.deleted {
            assert!(self.entry(key).is_none(), "{key:?} exists, and counts as deleted");
            assert!(tombstones.contains(&(key, *index)), "the deletion of {key:?} has no tombstone");
        }
    }

    // The following methods give snapshots access to the table.

    pub(super) fn total(&self) -> Summary {
        self.entries.total()
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &KvEntry> {
        self.with_prefix("").map(Arc::as_ref)
    }

    pub(super) fn tombstone_count(&self) -> usize {
        self.tombstones.len()
    }

    pub(super) fn tombstones(&self) -> impl Iterator<Item = &Tombstone> {
        self.tombstones.iter()
    }

    /// Returns the index of the table's last change, and the highest index of a dropped tombstone.
    pub(super) fn indexes(&self) -> (u64, u64) {
        (self.index, self.dropped_index)
    }

    pub(super) fn load_indexes(&mut self, index: u64, dropped_index: u64, past_deletions: Option<PastDeletions>) {
        self.past_deletions = past_deletions.unwrap_or_else(|| PastDeletions::anywhere(dropped_index));
        (self.index, self.dropped_index) = (index, dropped_index);
    }

    pub(super) fn insert(&mut self, entry: KvEntry) {
        if let Some(session) = entry.session {
            self.held.insert((session, entry.key.as_str().into()));
        }
        self.entries.insert(Arc::new(entry));
    }

    pub(super) fn add_tombstone(&mut self, tombstone: Tombstone) {
        if self.entry(&tombstone.key).is_none() {
            self.deleted.insert(Arc::clone(&tombstone.key), tombstone.index);
        }
        self.tombstones.push_back(tombstone);
    }
}

fn notify_deleted_lock(key: &str, holder: &Uuid, sessions: &Sessions, changes: &mut Changes) {
    if let Some(session) = sessions.get(holder) {
        let key = key.to_owned();
        let session = Arc::clone(session);
        changes.notices.push(SessionNotice::Unlocked { key, session, is_deleted: true });
    }
}
