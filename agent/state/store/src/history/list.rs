//! Turns the undo logs and the trash into pages of versions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_api::kv_history::{Author, History, Operation, TRASH_BYTES_MAX, TrashContents, TrashStatus, Version, View};
use shared_time::WallTime;

use super::undo_log::Undo;
use super::{DeletedKey, Found, Histories, Selection, Sources, common_prefix};
use crate::Store;
use crate::log_position::LogPosition;
use crate::record::KvEntry;

/// The most bytes of keys and values in a page. The first version of a page may exceed it.
const PAGE_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryQuery {
    pub keys: Selection,
    pub view: View,
    pub offset: usize,
    pub limit: usize,
}

/// One change of one key, from an undo log or the trash.
struct KeyChange<'a> {
    key: &'a str,
    write: Write<'a>,
    before: KeyState<'a>,
}

#[derive(Clone, Copy)]
struct Write<'a> {
    at: LogPosition,
    operation: Operation,
    author: Option<&'a Author>,
}

#[derive(Clone, Copy, Default)]
struct KeyState<'a> {
    /// `None` if the key does not exist.
    content: Option<Content<'a>>,
    is_purged: bool,
}

#[derive(Clone, Copy)]
struct Content<'a> {
    value: &'a Bytes,
    flags: u64,
    modify_index: u64,
}

#[derive(Default)]
struct Row<'a> {
    key: &'a str,
    /// The write that made this version. `None` if it was not recorded.
    write: Option<Write<'a>>,
    /// The state that the write left. `None` if that is still the current one in the table.
    result: Option<KeyState<'a>>,
    keys: usize,
    /// The prefix of a deletion that the trash knows.
    folder: Option<&'a str>,
    is_lost: bool,
}

impl Store {
    /// The versions of the selected keys that are readable, as far as the state has them.
    pub fn kv_history(&self, query: &HistoryQuery, sources: Sources, is_readable: &dyn Fn(&str) -> bool) -> History {
        let mut found = Vec::new();
        if sources.has_trash() {
            let (_, deletions) = self.kv.history.former_trash.to_ledger();
            found.extend(deletions.into_iter().filter_map(|deletion| deletion.find(&query.keys)));
        }
        for deletion in &mut found {
            deletion.keys.retain(|deleted| is_readable(&deleted.key));
            deletion.count = deletion.keys.len() as u64;
        }
        found.retain(|deletion| deletion.count > 0);
        let history = self.kv_history_with(query, &found, is_readable);
        History { trash: self.kv.history.trash_status(sources), ..history }
    }

    /// Like [`Self::kv_history`], with the readable keys that were `found` in the trash, the oldest deletion first. The
    /// status of the trash is left to the caller.
    pub fn kv_history_with(
        &self,
        query: &HistoryQuery,
        found: &[Found],
        is_readable: &dyn Fn(&str) -> bool,
    ) -> History {
        let history = &self.kv.history;
        let logs = history.logs.iter().filter(|log| log.overlaps(&query.keys));
        // List a history's prefix if the caller may read it. Also list a prefix of the requested name, since that tells
        // the caller nothing new.
        let logs = logs.filter(|log| log.covers(query.keys.name()) || is_readable(&log.head.prefix));
        let rows = match query.view {
            View::Writes => add_deletions(self.history_rows(query, &[], is_readable), found),
            View::Versions | View::Deleted => self.history_rows(query, found, is_readable),
        };
        let in_trash: BTreeSet<u64> = found.iter().filter(|it| !it.is_lost).map(|it| it.head.at.index).collect();
        let mut versions = Vec::new();
        let mut bytes = 0;
        for row in rows.iter().skip(query.offset).take(query.limit) {
            let version = self.version(row, &in_trash);
            bytes += version.key.len() + version.value.len();
            if bytes > PAGE_BYTES_MAX && !versions.is_empty() {
                break;
            }
            versions.push(version);
        }
        History { prefixes: logs.map(|log| log.status()).collect(), versions, total: rows.len(), ..History::default() }
    }

    fn history_rows<'a>(
        &'a self,
        query: &'a HistoryQuery,
        found: &'a [Found],
        is_readable: &dyn Fn(&str) -> bool,
    ) -> Vec<Row<'a>> {
        let lists_values = matches!((&query.keys, query.view), (Selection::Key(_), View::Versions));
        let unrecorded = |key, result| {
            let row = Row { key, result, keys: 1, ..Row::default() };
            (lists_values && self.result(&row).content.is_some()).then_some(row)
        };
        let mut rows: Vec<Row<'_>> = Vec::new();
        let mut results = BTreeMap::new();
        let changes = self.kv.history.changes(&query.keys, found);
        for KeyChange { key, write, before } in changes.into_iter().filter(|change| is_readable(change.key)) {
            let mut result = results.insert(key, before);
            let is_latest = result.is_none();
            // The trash does not record the writes between its deletions.
            if write.operation == Operation::DeleteTree {
                rows.extend(unrecorded(key, result));
                result = Some(KeyState::default());
            }
            match (query.view, rows.last_mut()) {
                (View::Writes, Some(last)) if last.write.is_some_and(|it| it.at == write.at) => last.keys += 1,
                (View::Deleted, _) if !is_latest || self.kv.entry(key).is_some() => {}
                _ => rows.push(Row { key, write: Some(write), result, keys: 1, ..Row::default() }),
            }
        }
        let name = query.keys.name();
        let has_history = !rows.is_empty() || (self.kv.history.covers(name) && is_readable(name));
        if has_history {
            rows.extend(unrecorded(name, results.get(name).copied()));
        }
        rows
    }

    fn result<'a>(&'a self, row: &Row<'a>) -> KeyState<'a> {
        let current = || KeyState { content: self.kv.entry(row.key).map(|entry| (&**entry).into()), is_purged: false };
        row.result.unwrap_or_else(current)
    }

    /// `in_trash` has the indexes of the writes whose keys the trash has.
    fn version(&self, row: &Row<'_>, in_trash: &BTreeSet<u64>) -> Version {
        let KeyState { content, is_purged } = self.result(row);
        let result = Version {
            key: row.key.to_owned(),
            index: content.map_or(0, |content| content.modify_index),
            value: content.map(|content| content.value.clone()).unwrap_or_default(),
            flags: content.map_or(0, |content| content.flags),
            deleted: content.is_none(),
            purged: is_purged,
            keys: row.keys,
            ..Version::default()
        };
        let Some(write) = row.write else { return result };
        Version {
            index: write.at.index,
            time: Some(WallTime::from_micros(write.at.time)),
            operation: write.operation,
            author: write.author.cloned(),
            in_trash: !row.is_lost && (row.folder.is_some() || in_trash.contains(&write.at.index)),
            folder: row.folder.map(str::to_owned),
            dropped: row.is_lost,
            ..result
        }
    }
}

/// Adds one row for each deletion to the rows of writes. It replaces those of the writes that it consists of.
fn add_deletions<'a>(writes: Vec<Row<'a>>, found: &'a [Found]) -> Vec<Row<'a>> {
    let mut rows: BTreeMap<u64, Row<'a>> =
        writes.into_iter().filter_map(|row| Some((row.write?.at.index, row))).collect();
    for parts in found.chunk_by(|one, next| one.head.at == next.head.at) {
        let head = &parts[0].head;
        let recorded = rows.remove(&head.at.index);
        let write = Write { at: head.origin.at, operation: Operation::DeleteTree, author: head.author.as_deref() };
        let deleted =
            Row { key: &head.prefix, write: Some(write), result: Some(KeyState::default()), ..Row::default() };
        let row = rows.entry(write.at.index).or_insert(deleted);
        let count: u64 = parts.iter().map(|part| part.count).sum();
        row.keys += recorded.map_or(0, |recorded| recorded.keys).max(count as usize);
        for part in parts {
            let prefix = part.head.prefix.as_str();
            row.key = part.keys.last().map_or(row.key, |last| &last.key);
            row.folder = Some(row.folder.map_or(prefix, |folder| common_prefix(folder, prefix)));
            row.is_lost |= part.is_lost;
        }
    }
    rows.into_values().rev().collect()
}

impl Histories {
    /// The changes of the selected keys, newest first. A change is taken from the log that reaches furthest back for its
    /// key, or else from the trash.
    fn changes<'a>(&'a self, keys: &Selection, found: &'a [Found]) -> Vec<KeyChange<'a>> {
        let mut changes = Vec::new();
        for log in self.logs.iter().filter(|log| log.overlaps(keys)) {
            let is_source = |key| self.covering(key).is_some_and(|best| best.head.prefix == log.head.prefix);
            let recorded = log.newest_first().filter(|undo| keys.contains(undo.key()) && is_source(undo.key()));
            changes.extend(recorded.map(KeyChange::from));
        }
        add_changes_of_trash(found, &mut changes);
        changes.sort_by_key(|change| Reverse(change.write.at.index));
        changes
    }

    /// `None` if deletions are not kept. The contents of a ledger's trash are for the servers to tell.
    fn trash_status(&self, sources: Sources) -> Option<TrashStatus> {
        let Some(ledger) = &self.ledger else { return self.former_trash.status(sources.has_trash()) };
        let contents = sources.has_trash().then(TrashContents::default);
        (!ledger.extent.is_off).then_some(TrashStatus { max_bytes: TRASH_BYTES_MAX, contents, keeps_plans: true })
    }
}

fn add_changes_of_trash<'a>(found: &'a [Found], changes: &mut Vec<KeyChange<'a>>) {
    let deleted = changes.iter().filter(|it| matches!(it.write.operation, Operation::Delete | Operation::DeleteTree));
    let listed: BTreeSet<(u64, &str)> = deleted.map(|change| (change.write.at.index, change.key)).collect();
    let start = changes.len();
    for Found { head, keys, .. } in found {
        let write = Write { at: head.at, operation: Operation::DeleteTree, author: head.author.as_deref() };
        for deleted in keys.iter().filter(|deleted| !listed.contains(&(head.at.index, deleted.key.as_str()))) {
            let before = KeyState { content: Some(deleted.into()), is_purged: false };
            changes.push(KeyChange { key: &deleted.key, write, before });
        }
    }
    changes[start..].reverse();
}

impl<'a> From<&'a Undo> for KeyChange<'a> {
    fn from(undo: &'a Undo) -> Self {
        let write = Write { at: undo.at, operation: undo.operation, author: undo.author.as_deref() };
        let content = undo.before.entry().map(|entry| (&**entry).into());
        Self { key: undo.key(), write, before: KeyState { content, is_purged: undo.before.is_purged() } }
    }
}

impl<'a> From<&'a KvEntry> for Content<'a> {
    fn from(entry: &'a KvEntry) -> Self {
        Self { value: &entry.value, flags: entry.flags, modify_index: entry.modify_index }
    }
}

impl<'a> From<&'a DeletedKey> for Content<'a> {
    fn from(deleted: &'a DeletedKey) -> Self {
        Self { value: &deleted.value, flags: deleted.flags, modify_index: deleted.modify_index }
    }
}
