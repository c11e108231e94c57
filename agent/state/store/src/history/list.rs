//! Turns the undo logs and the trash into pages of versions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use shared_api::kv_history::{Author, History, Operation, Version, View};
use shared_time::WallTime;

use super::undo_log::Undo;
use super::{Histories, Selection, Sources};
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
    entry: Option<&'a KvEntry>,
    is_purged: bool,
}

struct Row<'a> {
    key: &'a str,
    /// The write that made this version. `None` if it was not recorded.
    write: Option<Write<'a>>,
    /// The state that the write left. `None` if that is still the current one in the table.
    result: Option<KeyState<'a>>,
    keys: usize,
}

impl Store {
    /// The versions of the selected keys that are readable.
    pub fn kv_history(&self, query: &HistoryQuery, sources: Sources, is_readable: &dyn Fn(&str) -> bool) -> History {
        let history = &self.kv.history;
        let logs = history.logs.iter().filter(|log| log.overlaps(&query.keys));
        // List a history's prefix if the caller may read it. Also list a prefix of the requested name, since that tells
        // the caller nothing new.
        let logs = logs.filter(|log| log.covers(query.keys.name()) || is_readable(&log.head.prefix));
        let rows = self.history_rows(query, sources, is_readable);
        let mut versions = Vec::new();
        let mut bytes = 0;
        for row in rows.iter().skip(query.offset).take(query.limit) {
            let version = self.version(row, sources);
            bytes += version.key.len() + version.value.len();
            if bytes > PAGE_BYTES_MAX && !versions.is_empty() {
                break;
            }
            versions.push(version);
        }
        let trash = history.trash.status(sources.has_trash());
        History { prefixes: logs.map(|log| log.status()).collect(), trash, versions, total: rows.len() }
    }

    fn history_rows<'a>(
        &'a self,
        query: &'a HistoryQuery,
        sources: Sources,
        is_readable: &dyn Fn(&str) -> bool,
    ) -> Vec<Row<'a>> {
        let lists_values = matches!((&query.keys, query.view), (Selection::Key(_), View::Versions));
        let unrecorded = |key, result| {
            let row = Row { key, write: None, result, keys: 1 };
            (lists_values && self.result(&row).entry.is_some()).then_some(row)
        };
        let mut rows: Vec<Row<'_>> = Vec::new();
        let mut results = BTreeMap::new();
        let changes = self.kv.history.changes(&query.keys, sources);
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
                _ => rows.push(Row { key, write: Some(write), result, keys: 1 }),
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
        row.result.unwrap_or_else(|| KeyState { entry: self.kv.entry(row.key).map(AsRef::as_ref), is_purged: false })
    }

    fn version(&self, row: &Row<'_>, sources: Sources) -> Version {
        let KeyState { entry, is_purged } = self.result(row);
        let result = Version {
            key: row.key.to_owned(),
            index: entry.map_or(0, |entry| entry.modify_index),
            value: entry.map(|entry| entry.value.clone()).unwrap_or_default(),
            flags: entry.map_or(0, |entry| entry.flags),
            deleted: entry.is_none(),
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
            in_trash: sources.has_trash() && self.kv.history.trash.has_deletion_at(write.at.index),
            ..result
        }
    }
}

impl Histories {
    /// The changes of the selected keys, newest first. A change is taken from the log that reaches furthest back for its
    /// key, or else from the trash.
    fn changes(&self, keys: &Selection, sources: Sources) -> Vec<KeyChange<'_>> {
        let mut changes = Vec::new();
        for log in self.logs.iter().filter(|log| log.overlaps(keys)) {
            let is_source = |key| self.covering(key).is_some_and(|best| best.head.prefix == log.head.prefix);
            let recorded = log.newest_first().filter(|undo| keys.contains(undo.key()) && is_source(undo.key()));
            changes.extend(recorded.map(KeyChange::from));
        }
        if sources.has_trash() {
            self.add_changes_of_trash(keys, &mut changes);
        }
        changes.sort_by_key(|change| Reverse(change.write.at.index));
        changes
    }

    fn add_changes_of_trash<'a>(&'a self, keys: &Selection, changes: &mut Vec<KeyChange<'a>>) {
        let deleted = changes.iter().filter(|change| change.write.operation == Operation::DeleteTree);
        let listed: BTreeSet<(u64, &str)> = deleted.map(|change| (change.write.at.index, change.key)).collect();
        let start = changes.len();
        for deletion in self.trash.deletions(keys) {
            let at = deletion.cause.at;
            let write = Write { at, operation: Operation::DeleteTree, author: deletion.cause.author.as_deref() };
            for entry in deletion.entries(keys).filter(|entry| !listed.contains(&(at.index, entry.key.as_str()))) {
                let before = KeyState { entry: Some(entry), is_purged: false };
                changes.push(KeyChange { key: &entry.key, write, before });
            }
        }
        changes[start..].reverse();
    }
}

impl<'a> From<&'a Undo> for KeyChange<'a> {
    fn from(undo: &'a Undo) -> Self {
        let write = Write { at: undo.at, operation: undo.operation, author: undo.author.as_deref() };
        let before = KeyState { entry: undo.before.entry().map(AsRef::as_ref), is_purged: undo.before.is_purged() };
        Self { key: undo.key(), write, before }
    }
}
