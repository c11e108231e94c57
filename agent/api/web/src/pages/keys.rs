//! A folder of keys, and the search below it.

use std::sync::Arc;

use agent_backend::calls::kv::KvKeys;
use agent_store::list::{ListOf, ListPage, ListRows, ListedKey};
use maud::{Html, html};
use shared_acl::Resource;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::filter::Filter;
use shared_lists::rows::key::KeyRow;

use super::history;
use crate::elements::{self, Column, cell, column, folders, marked, shown, split_key};
use crate::links::{Links, ListAddress, ROWS};
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

const COLUMNS: &[Column] = &[
    column("KEY", "key", "name"),
    column("SIZE", "size", "number tight"),
    column("CHANGED AT", "changed", "number tight rank-1"),
];

pub(super) async fn page(request: PageRequest, prefix: String) -> PageResult {
    let address = request.list_address(&[]);
    let mut page = request.reader.list(ListOf::Keys { prefix: prefix.clone() }, &address).await?;
    let filter = Filter::of::<KeyRow<'_>>(&address.filter);
    let mut is_shallow = filter.is_active();
    if filter.is_active()
        && let Some(names) = names_to_search(&request, &prefix, &filter).await
    {
        page = Arc::new(with_deeper_keys(&page, names, &prefix, &filter, address.skip()));
        is_shallow = false;
    }
    View::new(move |scene| Drawn {
        title: if prefix.is_empty() { t!("Keys").to_owned() } else { prefix.clone() },
        content: draw(scene, &prefix, &address, &page, is_shallow),
    })
    .reply()
}

/// Returns the names of all keys below the prefix, at any depth. Returns `None` if the filter needs more than names, or
/// if the keys cannot be listed.
async fn names_to_search(request: &PageRequest, prefix: &str, filter: &Filter) -> Option<Vec<String>> {
    if KeyRow::fields().into_iter().enumerate().any(|(at, field)| field != KeyRow::NAME.field && filter.names(at)) {
        return None;
    }
    let mut names = request.reader.read(KvKeys { prefix: prefix.to_owned(), separator: String::new() }).await.ok()?;
    names.retain(|key| !request.web.blocked.key(key));
    Some(names)
}

/// Continues the list of a folder with the matching keys of its subfolders.
fn with_deeper_keys(own: &ListPage, names: Vec<String>, prefix: &str, filter: &Filter, skip: u32) -> ListPage {
    let mut total = own.total;
    let mut matched = own.matched;
    let mut rows = own.rows.keys().to_vec();
    for key in names {
        let name = key.strip_prefix(prefix).unwrap_or_default();
        let is_deeper = name.split_once('/').is_some_and(|(_, rest)| !rest.is_empty());
        total += u32::from(is_deeper);
        if is_deeper && filter.admits(&KeyRow { folder: prefix, key: &key, entry: None }) {
            matched += 1;
            if matched > skip && rows.len() < ROWS as usize {
                rows.push(ListedKey { key, entry: None });
            }
        }
    }
    ListPage { total, matched, rows: ListRows::Keys(rows), ..ListPage::default() }
}

fn draw(scene: &Scene<'_>, prefix: &str, address: &ListAddress, page: &ListPage, is_shallow: bool) -> Html {
    let rows = page.rows.keys();
    let (parent, name) = split_key(prefix);
    html! {
        div .title {
            h1 { (folders(scene.links, parent)) (shown(name)) }
            div .actions {
                (history::tabs(scene.links, prefix, None))
                a href=(scene.links.key(prefix, Some("create"))) aria-keyshortcuts="n" { (t!("New key")) }
                @if !prefix.is_empty() && page.total > 0 {
                    a href=(scene.links.key(prefix, Some("delete-folder"))) { (t!("Delete folder")) }
                }
            }
        }
        (elements::filter(scene, &[Resource::Key], address, page, &elements::FilterHelp { example: "", fields: KeyRow::fields() }))
        @if scene.reader.web.blocked.any_key_below(prefix) { p .faint { (marked(Mark::Unknown, t!("without the keys that block_endpoints hides"))) } }
        @if is_shallow { p { (marked(Mark::Unknown, t!("subfolders were not searched"))) } }
        (elements::table(COLUMNS, address, "key", rows.iter().map(|row| key_row(scene.links, prefix, row))))
        @if rows.is_empty() { (elements::empty(scene, &[Resource::Key], page.total, t!("no keys"))) }
        (elements::pager(address, page.matched))
    }
}

fn key_row(links: &Links, prefix: &str, key: &ListedKey) -> Html {
    let is_key = key.entry.is_some() || !key.key.ends_with('/');
    let action = is_key.then_some("edit");
    let row = key.row(prefix);
    html! {
        tr data-key=(row.key) {
            th .name scope="row" { a href=(links.key(row.key, action)) title=(shown(row.key)) { (cell(KeyRow::NAME.of(&row))) } }
            td .number .tight { (cell(KeyRow::SIZE.of(&row))) }
            td .number .tight .rank-1 { (cell(KeyRow::CHANGED.of(&row))) }
        }
    }
}
