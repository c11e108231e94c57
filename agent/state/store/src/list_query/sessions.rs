//! The lists of sessions and of locked keys.

use std::sync::Arc;

use shared_text::row_filter::RowFilter;

use super::super::Store;
use super::super::list::{ListPage, ListQuery, ListRows, ListedLock, ListedSession};
use super::super::record::Session;
use super::{Order, count, take};

pub(super) fn list(store: &Store, query: &ListQuery, filter: &RowFilter) -> ListPage {
    let mut total = 0;
    let mut rows: Vec<ListedSession> = Vec::new();
    for session in store.sessions.all() {
        total += 1;
        let locks = count(store.kv.held_by(&session.fields.id).count());
        if filter.matches(|field, test| match field {
            Some("locks") => test(&locks.to_string()),
            Some("ttl") => test(&session.fields.ttl),
            Some("check") => session.fields.check_ids().any(test),
            field => session_field(session, field, test),
        }) {
            rows.push(ListedSession { session: Arc::clone(session), locks });
        }
    }
    let order = Order::of(query);
    rows.sort_by(|a, b| {
        let x = &a.session;
        let y = &b.session;
        order.apply(match order.column {
            "locks" => b.locks.cmp(&a.locks),
            "node" => x.fields.node.cmp(&y.fields.node),
            "ttl" => x.fields.ttl().cmp(&y.fields.ttl()),
            "created" => y.create_index.cmp(&x.create_index),
            _ => x.fields.name.cmp(&y.fields.name),
        })
    });
    let matched = count(rows.len());
    ListPage { total, matched, rows: ListRows::Sessions(take(rows, query)), ..ListPage::default() }
}

/// The locked keys with their holders.
pub(super) fn locks(store: &Store, query: &ListQuery, filter: &RowFilter) -> ListPage {
    let mut total = 0;
    let mut rows: Vec<ListedLock> = Vec::new();
    for session in store.sessions.all() {
        for key in store.kv.held_by(&session.fields.id) {
            total += 1;
            if filter.matches(|field, test| match field {
                None => test(key) || session_field(session, None, test),
                Some("key") => test(key),
                field => session_field(session, field, test),
            }) {
                rows.push(ListedLock { key: key.to_string(), session: Arc::clone(session) });
            }
        }
    }
    let order = Order::of(query);
    rows.sort_by(|a, b| {
        let x = &a.session.fields;
        let y = &b.session.fields;
        let by_column = order.apply(match order.column {
            "session" => x.name.cmp(&y.name),
            "node" => x.node.cmp(&y.node),
            _ => a.key.cmp(&b.key),
        });
        by_column.then_with(|| a.key.cmp(&b.key))
    });
    let matched = count(rows.len());
    ListPage { total, matched, rows: ListRows::Locks(take(rows, query)), ..ListPage::default() }
}

fn session_field(session: &Session, field: Option<&str>, test: &dyn Fn(&str) -> bool) -> bool {
    let fields = &session.fields;
    let name = || test(&fields.name) || test(&fields.id.to_string());
    match field {
        None => name() || test(&fields.node),
        Some("session" | "name" | "id") => name(),
        Some("node") => test(&fields.node),
        Some(_) => false,
    }
}
