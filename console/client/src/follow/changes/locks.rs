//! Derives the changes of locks from two reads of the keys. `LockIndex` counts the acquisitions between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shared_api::changes::{Action, Change, LockAction, LockChange, Object};
use shared_api::session::Session;
use shared_time::WallTime;

/// The lock of a key in one read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Holding {
    /// Empty while the lock is free.
    pub(super) session: String,
    pub(super) lock_index: u64,
    /// The key's `ModifyIndex`.
    pub(super) index: u64,
}

/// One read of all locks.
#[derive(Debug)]
pub(super) struct Locks {
    at: WallTime,
    holdings: BTreeMap<String, Holding>,
    sessions: BTreeMap<String, Session>,
}

impl Locks {
    pub(super) fn new(at: WallTime, holdings: BTreeMap<String, Holding>, sessions: Vec<Session>) -> Self {
        Self { at, holdings, sessions: sessions.into_iter().map(|session| (session.id.clone(), session)).collect() }
    }

    /// The changes up to a later read of the store, whose index is `index`. `time` dates an index.
    pub(super) fn changes(&self, later: &Self, index: u64, time: impl Fn(u64) -> WallTime) -> Vec<Change> {
        let none = Holding { index, ..Holding::default() };
        let mut changes = Vec::new();
        for key in self.holdings.keys().chain(later.holdings.keys()).collect::<BTreeSet<_>>() {
            let [before, after] = [self, later].map(|read| read.holdings.get(key).unwrap_or(&none));
            let has_new_holder = !after.session.is_empty() && after.session != before.session;
            // Consul: a deletion, or a write without a session, resets the counter.
            let count = after.lock_index.saturating_sub(before.lock_index).max(has_new_holder.into());
            // A holder that is back has probably locked the key again each time.
            let is_same_holder = !after.session.is_empty() && !has_new_holder;
            let count = if is_same_holder { count.min(1) } else { count };
            // A session that still exists has not lost its lock.
            let end =
                if later.sessions.contains_key(&before.session) { LockAction::Released } else { LockAction::Ended };
            let change = Change::new(Object::key(key), Action::Written, after.index, time(after.index));
            if !before.session.is_empty() && (count > 0 || after.session != before.session) {
                changes.push(Change { lock: Some(self.change(end, before)), ..change.clone() });
            }
            if count > 0 {
                let first_time = if count > 1 { self.at.min(change.time) } else { change.time };
                changes.push(Change {
                    lock: Some(later.change(LockAction::Acquired, after)),
                    count,
                    first_time,
                    ..change
                });
            }
        }
        changes
    }

    fn change(&self, action: LockAction, holding: &Holding) -> Arc<LockChange> {
        let known = self.sessions.get(&holding.session).map(|session| (session.name.clone(), session.node.clone()));
        let (session, node) = known.unwrap_or_default();
        Arc::new(LockChange { action, session_id: holding.session.clone(), session, node })
    }
}
