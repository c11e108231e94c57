//! The folders and keys directly under a prefix, as in a file system with `/` between the names.

use std::cmp::Ordering;

use shared_text::row_filter::RowFilter;

use super::super::kv::{FolderItem, Kv};
use super::super::list::{ListPage, ListQuery, ListRows, ListedEntry, ListedKey};
use super::super::record::KvEntry;
use super::{Order, count, take};

pub(super) fn list(kv: &Kv, prefix: &str, query: &ListQuery, filter: &RowFilter) -> ListPage {
    let mut total = 0;
    let mut rows = Vec::new();
    for item in kv.folder(prefix) {
        total += 1;
        let name = item.key().strip_prefix(prefix).unwrap_or_default();
        let admits = filter.matches(|field, test| match field {
            None | Some("key" | "name") => test(name),
            Some("flags") => item.entry().is_some_and(|entry| test(&entry.flags.to_string())),
            Some(_) => false,
        });
        if admits {
            rows.push(item);
        }
    }
    let order = Order::of(query);
    if !order.column.is_empty() {
        // The sort is stable, so rows that compare equal stay in the order of their names.
        rows.sort_by(|a, b| compare(a, b, order));
    }
    let matched = count(rows.len());
    let rows = take(rows, query).into_iter().map(|item| ListedKey {
        key: item.key().to_owned(),
        entry: item.entry().map(|entry| ListedEntry {
            bytes: entry.value.len() as u64,
            flags: entry.flags,
            modify_index: entry.modify_index,
        }),
    });
    ListPage { total, matched, rows: ListRows::Keys(rows.collect()), ..ListPage::default() }
}

fn compare(a: &FolderItem<'_>, b: &FolderItem<'_>, order: Order<'_>) -> Ordering {
    let by = |of: fn(&KvEntry) -> u64| (b.entry().map(of)).cmp(&a.entry().map(of));
    order.apply(match order.column {
        "size" => by(|entry| entry.value.len() as u64),
        "changed" => by(|entry| entry.modify_index),
        _ => a.key().cmp(b.key()),
    })
}
