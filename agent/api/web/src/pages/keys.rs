//! A folder of keys.

use agent_store::list::{ListOf, ListPage, ListedKey};
use maud::{Markup, html};
use shared_acl::Resource;
use shared_text::{format, t};

use crate::elements::{self, Column, bytes, column, folders, split_key, text};
use crate::links::{Links, ListAddress};
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

const COLUMNS: &[Column] = &[
    column("KEY", "key", "name"),
    column("SIZE", "size", "number tight"),
    column("CHANGED AT", "changed", "number tight rank-1"),
];

pub(super) async fn page(request: PageRequest, prefix: String) -> PageResult {
    let address = request.list_address(&[]);
    let page = request.reader.list(ListOf::Keys { prefix: prefix.clone() }, &address).await?;
    View::new("kv", move |scene| Drawn {
        title: if prefix.is_empty() { t!("Keys").to_owned() } else { prefix.clone() },
        content: draw(scene, &prefix, &address, &page),
    })
    .reply()
}

fn draw(scene: &Scene<'_>, prefix: &str, address: &ListAddress, page: &ListPage) -> Markup {
    let rows = page.rows.keys();
    let (parent, name) = split_key(prefix);
    html! {
        div .title {
            h1 { (folders(scene.links, parent)) (text(name)) }
            div .actions {
                a href=(scene.links.key(prefix, Some("create"))) aria-keyshortcuts="n" { (t!("New key")) }
                @if !prefix.is_empty() && page.total > 0 {
                    a href=(scene.links.key(prefix, Some("delete-folder"))) { (t!("Delete folder")) }
                }
            }
        }
        (elements::filter(scene, &[Resource::Key], address, page, &elements::FilterHelp { example: "", fields: "key name flags" }))
        (elements::table(COLUMNS, address, "key", rows.iter().map(|row| key_row(scene.links, prefix, row))))
        @if rows.is_empty() { (elements::empty(scene, &[Resource::Key], page.total, t!("no keys"))) }
        (elements::pager(address, page.matched))
    }
}

fn key_row(links: &Links, prefix: &str, row: &ListedKey) -> Markup {
    let action = row.entry.is_some().then_some("edit");
    let name = row.key.strip_prefix(prefix).unwrap_or(&row.key);
    html! {
        tr data-key=(row.key) {
            th .name scope="row" {
                a href=(links.key(&row.key, action)) { @if name.is_empty() { (text(&row.key)) } @else { (text(name)) } }
            }
            @match &row.entry {
                Some(entry) => {
                    td .number .tight { (bytes(entry.bytes)) }
                    td .number .tight .rank-1 { (format::count(entry.modify_index)) }
                }
                None => { td {} td .rank-1 {} }
            }
        }
    }
}
