//! Turns the undo logs into pages of versions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use shared_api::kv_history::{History, Version, View};
use shared_time::WallTime;

use super::undo_log::{Replaced, Undo};
use super::{Histories, Selection};
use crate::Store;

/// The most bytes of keys and values in a page. The first version of a page may exceed it.
const PAGE_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryQuery {
    pub keys: Selection,
    pub view: View,
    pub offset: usize,
    pub limit: usize,
}

struct Row<'a> {
    key: &'a str,
    /// The write that made this version. `None` if it is older than the history.
    write: Option<&'a Undo>,
    /// The entry that the write left. `None` if that is still the current entry in the table.
    result: Option<&'a Replaced>,
    keys: usize,
}

impl Store {
    /// The versions of the selected keys that are readable.
    pub fn kv_history(&self, query: &HistoryQuery, is_readable: &dyn Fn(&str) -> bool) -> History {
        let history = &self.kv.history;
        let logs = history.logs.iter().filter(|log| log.overlaps(&query.keys));
        // List a history's prefix if the caller may read it. Also list a prefix of the requested name, since that tells
        // the caller nothing new.
        let logs = logs.filter(|log| log.covers(query.keys.name()) || is_readable(&log.head.prefix));
        let rows = self.history_rows(query, is_readable);
        let mut versions = Vec::new();
        let mut bytes = 0;
        for row in rows.iter().skip(query.offset).take(query.limit) {
            let version = self.version(row);
            bytes += version.key.len() + version.value.len();
            if bytes > PAGE_BYTES_MAX && !versions.is_empty() {
                break;
            }
            versions.push(version);
        }
        History { prefixes: logs.map(|log| log.status()).collect(), versions, total: rows.len() }
    }

    fn history_rows<'a>(&'a self, query: &'a HistoryQuery, is_readable: &dyn Fn(&str) -> bool) -> Vec<Row<'a>> {
        let mut rows: Vec<Row<'_>> = Vec::new();
        let mut results = BTreeMap::new();
        for undo in self.kv.history.changes(&query.keys).into_iter().filter(|undo| is_readable(undo.key())) {
            let key = undo.key();
            let result = results.insert(key, &undo.before);
            match (query.view, rows.last_mut()) {
                (View::Writes, Some(last)) if last.write.is_some_and(|write| write.at == undo.at) => last.keys += 1,
                (View::Deleted, _) if result.is_some() || self.kv.entry(key).is_some() => {}
                _ => rows.push(Row { key, write: Some(undo), result, keys: 1 }),
            }
        }
        if let (Selection::Key(key), View::Versions) = (&query.keys, query.view) {
            let earlier = Row { key, write: None, result: results.get(key.as_str()).copied(), keys: 1 };
            let has_existed = !self.version(&earlier).deleted;
            if has_existed && self.kv.history.covers(key) && is_readable(key) {
                rows.push(earlier);
            }
        }
        rows
    }

    fn version(&self, row: &Row<'_>) -> Version {
        let entry = row.result.map_or_else(|| self.kv.entry(row.key), Replaced::entry);
        let result = Version {
            key: row.key.to_owned(),
            index: entry.map_or(0, |entry| entry.modify_index),
            value: entry.map(|entry| entry.value.clone()).unwrap_or_default(),
            flags: entry.map_or(0, |entry| entry.flags),
            deleted: entry.is_none(),
            purged: row.result.is_some_and(Replaced::is_purged),
            keys: row.keys,
            ..Version::default()
        };
        let Some(write) = row.write else { return result };
        Version {
            index: write.at.index,
            time: Some(WallTime::from_micros(write.at.time)),
            operation: write.operation,
            author: write.author.as_deref().cloned(),
            ..result
        }
    }
}

impl Histories {
    /// The changes of the selected keys, newest first. A key that several logs record is taken from the one that
    /// reaches furthest back.
    fn changes(&self, keys: &Selection) -> Vec<&Undo> {
        let mut changes = Vec::new();
        for log in self.logs.iter().filter(|log| log.overlaps(keys)) {
            let is_source = |key| self.covering(key).is_some_and(|best| best.head.prefix == log.head.prefix);
            changes.extend(log.newest_first().filter(|undo| keys.contains(undo.key()) && is_source(undo.key())));
        }
        changes.sort_by_key(|undo| Reverse(undo.at.index));
        changes
    }
}
