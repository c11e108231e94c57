//! The lists of sessions and of locked keys.

use std::sync::Arc;

use shared_lists::filter::Filter;
use shared_lists::order::sort;
use shared_lists::rows::session::{LockRow, SessionRow};

use super::super::Store;
use super::super::list::{ListPage, ListQuery, ListRows, ListedLock, ListedSession, session_row};
use super::super::record::Session;
use super::super::viewer::Viewer;
use super::{count, take};

/// A session with its ID as text, and the keys that it holds.
struct Holder<'a> {
    session: &'a Arc<Session>,
    id: String,
    keys: Vec<&'a str>,
}

pub(super) fn list(store: &Store, viewer: Viewer<'_>, query: &ListQuery) -> ListPage {
    let filter = Filter::of::<SessionRow<'_>>(&query.filter);
    let all = holders(store, viewer);
    let rows: Vec<_> = all.iter().filter(|holder| filter.admits(&holder.row())).collect();
    let matched = count(rows.len());
    let rows = take(sort(rows, &query.order, |holder| holder.row()), query);
    let rows = rows.iter().map(|it| ListedSession { session: Arc::clone(it.session), locks: count(it.keys.len()) });
    ListPage { total: count(all.len()), matched, rows: ListRows::Sessions(rows.collect()), ..ListPage::default() }
}

/// The locked keys with their holders.
pub(super) fn locks(store: &Store, viewer: Viewer<'_>, query: &ListQuery) -> ListPage {
    let filter = Filter::of::<LockRow<'_>>(&query.filter);
    let holders = holders(store, viewer);
    let mut rows: Vec<_> = holders.iter().flat_map(|it| it.keys.iter().map(move |key| (*key, it))).collect();
    let total = count(rows.len());
    rows.retain(|(key, holder)| filter.admits(&holder.lock_row(key)));
    rows.sort_by_key(|(key, _)| *key);
    let matched = count(rows.len());
    let rows = take(sort(rows, &query.order, |&(key, holder)| holder.lock_row(key)), query);
    let rows = rows.into_iter().map(|(key, it)| ListedLock { key: key.to_owned(), session: Arc::clone(it.session) });
    ListPage { total, matched, rows: ListRows::Locks(rows.collect()), ..ListPage::default() }
}

fn holders<'a>(store: &'a Store, viewer: Viewer<'_>) -> Vec<Holder<'a>> {
    let mut holders = Vec::new();
    for session in store.sessions.all().filter(|session| viewer.reads_sessions_of(&session.fields.node)) {
        let keys = store.kv.held_by(&session.fields.id).map(|key| &**key).filter(|key| viewer.lists_key(key)).collect();
        holders.push(Holder { session, id: session.fields.id.to_string(), keys });
    }
    holders
}

impl Holder<'_> {
    fn row(&self) -> SessionRow<'_> {
        session_row(self.session, &self.id, self.keys.clone())
    }

    fn lock_row<'a>(&'a self, key: &'a str) -> LockRow<'a> {
        let fields = &self.session.fields;
        LockRow { key, session_id: &self.id, session_name: Some(&fields.name), node: Some(&fields.node) }
    }
}
