//! Keeps the changes that this server applied in the last hour, and serves them as far as a token may see them.
//!
//! The changes are no part of the replicated state. After a restart, a server has those of the log entries since its
//! last snapshot.

use std::sync::Arc;

use agent_runtime::clock;
use agent_store::{Changes, Store};
use parking_lot::Mutex;
use shared_acl::{Access, Authorizer, Resource, Scope};
use shared_api::changes::{ChangeLog, Kind, LockChange, Object, RecentChanges, WINDOW_US};
use shared_time::WallTime;

use crate::requests::Consistency;
use crate::requests::operations::Attempted;
use crate::requests::operations::changes::ListChanges;
use crate::server::{Handler, Invocation};

/// Records the changes that this server applies. Clones share them.
#[derive(Clone, Default)]
pub(super) struct ChangeRecorder(Arc<Mutex<Recorded>>);

#[derive(Default)]
struct Recorded {
    log: ChangeLog,
    /// The time of the last snapshot that replaced the state.
    replaced_at: WallTime,
}

impl ChangeRecorder {
    pub(super) fn record(&self, store: &Store, changes: &Changes) {
        let mut recorded = self.0.lock();
        if changes.everything {
            recorded.replaced_at = store.time();
        }
        changes.objects.iter().for_each(|change| recorded.log.record(change.clone()));
    }

    fn list(&self, after: u64, now: WallTime) -> RecentChanges {
        let mut recorded = self.0.lock();
        recorded.log.expire(now);
        let since = recorded.replaced_at.max(WallTime::from_micros(now.micros() - WINDOW_US));
        let changes = recorded.log.after(after);
        RecentChanges {
            index: changes.last().map_or(after, |change| change.index),
            since,
            dropped_until: recorded.log.dropped_until().filter(|until| *until > since),
            locks_since: recorded.log.locks_dropped_until().max(Some(since)),
            filtered: false,
            changes,
        }
    }
}

impl Handler<ListChanges> for ChangeRecorder {
    async fn handle(&self, operation: &ListChanges, invocation: Invocation<'_>) -> Attempted<ListChanges> {
        invocation.until_consistent(Consistency::Stale).await?;
        let mut recent = self.list(operation.after, clock::wall());
        if let Some(token) = invocation.token {
            filter(&mut recent, token, if invocation.needs_list { Access::List } else { Access::Read });
        }
        Ok(recent)
    }
}

/// Removes the changes, authors and sessions that the token may not read. `key_access` is the access that it needs to
/// see the name of a key.
fn filter(recent: &mut RecentChanges, token: &Authorizer, key_access: Access) {
    let reads_acls = token.allows_scope(Scope::Acl, Access::Read);
    let is_visible = |Object { kind, id, name, node }: &Object| match kind {
        Kind::Node | Kind::Service | Kind::Check => {
            let reads_service = name.is_empty() || token.allows(Resource::Service, name, Access::Read);
            reads_service && token.allows(Resource::Node, node, Access::Read)
        }
        Kind::Key => token.allows(Resource::Key, id, key_access),
        Kind::Token | Kind::Policy | Kind::Role => reads_acls,
    };
    recent.changes.retain(|change| is_visible(&change.object));
    // The flag `filtered` follows from the token's rules alone, so that it does not reveal whether hidden objects have
    // changed.
    let reads_catalog = token.reads_all(Resource::Node) && token.reads_all(Resource::Service);
    recent.filtered = !(reads_acls && reads_catalog && token.allows_all_below(Resource::Key, "", key_access));
    for lock in recent.changes.iter_mut().filter_map(|change| change.lock.as_mut()) {
        if !token.allows(Resource::Session, &lock.node, Access::Read) {
            *lock = Arc::new(LockChange::anonymous(lock.action));
        }
    }
    if !reads_acls {
        for change in &mut recent.changes {
            change.author = None;
            change.earlier_authors.clear();
        }
    }
}
