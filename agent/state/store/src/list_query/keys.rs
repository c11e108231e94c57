//! The folders and keys directly under a prefix, as in a file system with `/` between the names.

use shared_lists::filter::Filter;
use shared_lists::order::sort;
use shared_lists::rows::key::{Entry, KeyRow};

use super::super::kv::{FolderItem, Kv};
use super::super::list::{ListPage, ListQuery, ListRows, ListedEntry, ListedKey};
use super::super::viewer::Viewer;
use super::{count, take};

pub(super) fn list(kv: &Kv, viewer: Viewer<'_>, prefix: &str, query: &ListQuery) -> ListPage {
    let filter = Filter::of::<KeyRow<'_>>(&query.filter);
    let is_listed = |item: &FolderItem<'_>| match item {
        FolderItem::Key(entry) => viewer.lists_key(&entry.key),
        FolderItem::Folder(folder) => kv.with_prefix(folder).any(|entry| viewer.lists_key(&entry.key)),
    };
    let mut rows: Vec<_> = kv.folder(prefix).filter(is_listed).collect();
    let total = count(rows.len());
    rows.retain(|item| filter.admits(&row(prefix, item)));
    let matched = count(rows.len());
    let rows = take(sort(rows, &query.order, |item| row(prefix, item)), query);
    let rows = rows.iter().map(|item| ListedKey { key: item.key().to_owned(), entry: entry(item) });
    ListPage { total, matched, rows: ListRows::Keys(rows.collect()), ..ListPage::default() }
}

fn row<'a>(folder: &'a str, item: &FolderItem<'a>) -> KeyRow<'a> {
    KeyRow { folder, key: item.key(), entry: entry(item).map(Entry::from) }
}

fn entry(item: &FolderItem<'_>) -> Option<ListedEntry> {
    let entry = item.entry()?;
    Some(ListedEntry { bytes: entry.value.len() as u64, flags: entry.flags, modify_index: entry.modify_index })
}
