//! The list of sessions, and the list of locks.

use agent_store::list::{ListOf, ListPage, ListedLock, ListedSession};
use maud::{Html, html};
use shared_acl::Resource;
use shared_cluster::locks::LockLog;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::session::{LockRow, SessionRow};
use shared_text::format;

use super::lock;
use crate::elements::{self, Age, Column, column, shown};
use crate::links::ListAddress;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// The resources that the lists of sessions and locks are about, for the note on what a token may not read.
const SHOWN: &[Resource] = &[Resource::Session, Resource::Key];

const SESSIONS: &[Column] = &[
    column("SESSION", "session", "name"),
    column("NODE", "node", ""),
    column("TTL", "ttl", "number tight rank-1"),
    column("LOCKS", "locks", "number tight"),
    column("ID", "", "tight rank-3"),
];

const LOCKS: &[Column] = &[
    column("KEY", "key", "name"),
    column("SESSION", "session", ""),
    column("NODE", "node", "rank-1"),
    column("SINCE", "", "number tight"),
];

pub(super) async fn page(request: PageRequest) -> PageResult {
    let address = request.list_address(&[]);
    let page = request.reader.list(ListOf::Sessions, &address).await?;
    View::new(move |scene| Drawn { title: t!("Sessions").to_owned(), content: draw(scene, &address, &page) }).reply()
}

/// The links between the two lists.
fn lists(scene: &Scene<'_>, here: &str) -> Html {
    html! {
        nav .actions aria-label=(t!("Lists")) {
            @for (path, title) in [("sessions", t!("Sessions")), ("locks", t!("Locks"))] {
                a href=(scene.links.page(&[path])) aria-current=[(path == here).then_some("true")] { (title) }
            }
        }
    }
}

fn draw(scene: &Scene<'_>, address: &ListAddress, page: &ListPage) -> Html {
    let rows = page.rows.sessions();
    html! {
        div .title { h1 { (t!("Sessions")) } (lists(scene, "sessions")) }
        (elements::filter(scene, SHOWN, address, page, &elements::FilterHelp { example: "node=web-1 locks!=0", fields: SessionRow::fields() }))
        (elements::table(SESSIONS, address, "session", rows.iter().map(|row| session_row(scene, row))))
        @if rows.is_empty() { (elements::empty(scene, SHOWN, page.total, t!("no sessions"))) }
        (elements::pager(address, page.matched))
    }
}

fn session_row(scene: &Scene<'_>, row: &ListedSession) -> Html {
    let fields = &row.session.fields;
    let id = fields.id.to_string();
    html! {
        tr data-key=(id) {
            th .name scope="row" { a href=(scene.links.session(&id)) { (shown(&lock::name(&row.session))) } }
            td { a href=(scene.links.node(&fields.node)) { (shown(&fields.node)) } }
            td .number .tight .rank-1 { (shown(&fields.ttl)) }
            td .number .tight { (format::count(row.locks.into())) }
            td .tight .rank-3 .code { (id) }
        }
    }
}

pub(super) async fn locks(request: PageRequest) -> PageResult {
    let address = request.list_address(&[]);
    let page = request.reader.list(ListOf::Locks, &address).await?;
    let log = lock::log(&request);
    View::new(move |scene| Drawn { title: t!("Locks").to_owned(), content: draw_locks(scene, &address, &page, &log) })
        .reply()
}

fn draw_locks(scene: &Scene<'_>, address: &ListAddress, page: &ListPage, log: &LockLog) -> Html {
    let rows = page.rows.locks();
    html! {
        div .title { h1 { (t!("Locks")) } (lists(scene, "locks")) }
        (elements::filter(scene, SHOWN, address, page, &elements::FilterHelp { example: "node=web-1", fields: LockRow::fields() }))
        (locks_table(scene, address, page.total, rows, log))
        (elements::pager(address, page.matched))
    }
}

/// Draws the table of locks. `total` is the number of locks before filtering.
pub(super) fn locks_table(
    scene: &Scene<'_>,
    address: &ListAddress,
    total: u32,
    rows: &[ListedLock],
    log: &LockLog,
) -> Html {
    html! {
        (elements::table(LOCKS, address, "key", rows.iter().map(|row| lock_row(scene, row, log))))
        @if rows.is_empty() { (elements::empty(scene, SHOWN, total, t!("no locks"))) }
    }
}

fn lock_row(scene: &Scene<'_>, row: &ListedLock, log: &LockLog) -> Html {
    let fields = &row.session.fields;
    let id = fields.id.to_string();
    html! {
        tr data-key=(row.key) {
            th .name scope="row" { a href=(scene.links.key(&row.key, Some("edit"))) { (shown(&row.key)) } }
            td { a href=(scene.links.session(&id)) { (shown(&lock::name(&row.session))) } }
            td .rank-1 { a href=(scene.links.node(&fields.node)) { (shown(&fields.node)) } }
            td .number .tight {
                @if let Some(since) = log.held_since(&row.key, &id) { (Age { since, now: scene.cluster.now }) }
                @else { span .faint { "-" } }
            }
        }
    }
}
