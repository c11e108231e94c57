//! The table of pages, with one file for each.
//!
//! To add a page:
//!
//! 1. Write its handler, `async fn page(request: PageRequest) -> PageResult`, in a file of its own. It reads what the
//!    page shows, and returns a [`View`](super::request::View) that a pure function draws.
//! 2. Add a row to [`PAGES`]: key, title, path below the datacenter, handler.

mod acls;
mod attention;
mod datacenters;
mod elections;
mod events;
mod history;
mod join;
mod key;
mod key_deletion;
mod keys;
mod lock;
mod node;
mod node_changes;
mod node_record;
mod nodes;
mod overview;
mod restore;
mod service;
mod service_impact;
mod services;
mod session;
mod sessions;
mod sign_in;

use futures_util::future::BoxFuture;
use shared_i18n::{Language, t, with_language};

use super::request::{PageRequest, PageResult, Reply};
use crate::failure::Failure;

pub(super) struct Entry {
    /// The keyboard shortcut that opens the page. A page without one belongs to the tab above it in [`PAGES`].
    pub(super) key: &'static str,
    pub(super) title: fn() -> &'static str,
    pub(super) path: &'static str,
    pub(super) handler: fn(PageRequest) -> BoxFuture<'static, PageResult>,
}

impl Entry {
    /// The path of the tab that the navigation marks for this page.
    pub(super) fn tab(&self) -> &'static str {
        let mut upwards = PAGES.iter().rev().skip_while(|entry| entry.path != self.path);
        upwards.find(|entry| !entry.key.is_empty()).map_or(self.path, |entry| entry.path)
    }
}

macro_rules! pages {
    ($($key:literal $title:expr, $path:literal => $handler:path,)*) => {
        &[$(Entry { key: $key, title: || $title, path: $path, handler: |request| Box::pin($handler(request)) }),*]
    };
}

pub(super) static PAGES: &[Entry] = pages![
    ""  t!("Sign in"),   "sign-in"   => sign_in::page,
    "1" t!("Overview"),  ""          => overview::page,
    "2" t!("Nodes"),     "nodes"     => nodes,
    ""  t!("Join"),      "join"      => join::page,
    "3" t!("Services"),  "services"  => services,
    "4" t!("Keys"),      "kv"        => keys,
    ""  t!("History"),   "history"   => history::page,
    ""  t!("Restore"),   "restore"   => restore::page,
    "5" t!("Elections"), "elections" => elections::page,
    "6" t!("Events"),    "events"    => events::page,
    "7" t!("Sessions"),  "sessions"  => sessions,
    ""  t!("Locks"),     "locks"     => sessions::locks,
    "8" t!("Access"),    "acls"      => acls::page,
    "9" t!("Datacenters"), "datacenters" => datacenters::page,
];

/// Lists the path of each page below the datacenter, for tests that must cover all of them.
pub fn paths() -> impl Iterator<Item = &'static str> {
    PAGES.iter().map(|entry| entry.path)
}

async fn nodes(request: PageRequest) -> PageResult {
    if request.subject().is_none() {
        return nodes::page(request).await;
    }
    let node = node_record::load(&request).await?;
    match node_changes::find(request.action()) {
        Some(change) => node_changes::page(request, node, change).await,
        // As in Consul's UI, each tab of a node has its own URL. All of them show the node's page.
        None => node::page(&request, node).await,
    }
}

async fn services(request: PageRequest) -> PageResult {
    if request.subject().is_some() { service::page(request).await } else { services::page(request).await }
}

async fn sessions(request: PageRequest) -> PageResult {
    if request.subject().is_some() { session::page(request).await } else { sessions::page(request).await }
}

async fn keys(request: PageRequest) -> PageResult {
    // As in Consul's UI, the last segment of the URL names the action, and the URL of a folder ends in a slash.
    let (action, parents) = match request.tail.split_last() {
        Some((last, parents)) => (last.clone(), parents.iter().map(|part| format!("{part}/")).collect::<String>()),
        None => Default::default(),
    };
    let key = || parents.strip_suffix('/').unwrap_or_default().to_owned();
    match action.as_str() {
        "" => keys::page(request, parents).await,
        "create" => key::create(request, parents).await,
        "edit" if !parents.is_empty() => key::edit(request, key()).await,
        "delete" if !parents.is_empty() => key_deletion::of_key(request, key()).await,
        "delete-folder" if !parents.is_empty() => key_deletion::of_folder(request, parents).await,
        last => Ok(Reply::SeeOther(request.links.key(&format!("{parents}{last}"), Some("edit")))),
    }
}

pub(super) fn unknown_datacenter(asked: &str, own: &str, language: Language) -> Failure {
    with_language(language, || {
        Failure::NotFound(t!("This agent belongs to {own} and has no pages of {asked}.", own, asked))
    })
}

pub(super) fn unknown_page(language: Language) -> Failure {
    with_language(language, || Failure::NotFound(t!("There is no page at this address.").to_owned()))
}

#[cfg(test)]
mod tests {
    use shared_testing::{assert_sections, table};

    use super::*;

    #[test]
    fn manual_lists_the_pages() {
        let row =
            |page: &Entry| vec![(page.title)().to_owned(), format!("`/ui/DC/{}`", page.path), page.key.to_owned()];
        let pages = with_language(Language::English, || table(&["page", "address", "key"], PAGES.iter().map(row)));
        assert_sections("web.md", &[("pages", pages)]);
    }
}
