//! Reads of the history of keys.

use agent_store::history::{HistoryError, HistoryQuery, RestoreTarget, Selection, Sources};
use agent_store::{Store, Topic};
use shared_acl::{Access, Authorizer, Denial, ReadFilter, Resource, Scope};
use shared_api::kv_history::{History, RestorePlan};

use super::{AskConsul, Attempt, Read};
use crate::requests::consul::{Server, unsupported};
use crate::requests::permission::{Permission, reads_key, require_trash};
use crate::requests::{AttemptError, Error, ReadOptions};

impl Read for HistoryQuery {
    type Reply = History;
    const METHOD: &'static str = "Quorate.KeyHistory";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::KeyHistory(&self.keys)
    }

    fn topic(&self) -> Topic {
        Topic::KvHistory
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.kv_history(self, Sources::UndoLogsAndTrash, &|_| true)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let mut history = store.kv_history(self, sources_of(token.token()), &|key| reads_key(token, key));
        hide_authors(&mut history, token.token());
        Ok(history)
    }
}

impl AskConsul for HistoryQuery {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(needs_our_servers()))
    }
}

/// Reads the preview of a restore of keys from their history.
impl Read for RestoreTarget {
    type Reply = Result<RestorePlan, HistoryError>;
    const METHOD: &'static str = "Quorate.PreviewRestore";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::KeyHistory(&self.keys)
    }

    fn topic(&self) -> Topic {
        Topic::KvHistory
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.preview_restore(self, Sources::UndoLogsAndTrash)
    }

    /// Refuses a token that may not read all selected keys, because a part of a restore's plan would mislead.
    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        require_target(token.token(), self, Access::Read)?;
        Ok(store.preview_restore(self, sources_of(token.token())))
    }
}

impl AskConsul for RestoreTarget {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(needs_our_servers()))
    }
}

/// Removes the authors that the token may not read. Without `acl:read`, a token may read only itself.
pub(super) fn hide_authors(history: &mut History, token: &Authorizer) {
    if token.allows_scope(Scope::Acl, Access::Read) {
        return;
    }
    let own = token.token().map(|token| &token.accessor);
    for version in &mut history.versions {
        version.author.take_if(|author| Some(&author.accessor_id) != own);
    }
}

pub(crate) fn sources_of(token: &Authorizer) -> Sources {
    if require_trash(token).is_ok() { Sources::UndoLogsAndTrash } else { Sources::UndoLogs }
}

/// Checks the token of a restore or its preview. Only the trash can answer one without a point.
pub(crate) fn require_target(token: &Authorizer, target: &RestoreTarget, access: Access) -> Result<(), Denial> {
    require(token, &target.keys, access)?;
    if target.point.is_none() { require_trash(token) } else { Ok(()) }
}

/// The permission to delete keys must not also be enough to destroy their history.
pub(crate) fn require_purge(token: &Authorizer, keys: &Selection) -> Result<(), Denial> {
    token.require_scope(Scope::Operator, Access::Write).and(require(token, keys, Access::Write))
}

pub(crate) fn require(token: &Authorizer, keys: &Selection, access: Access) -> Result<(), Denial> {
    match keys {
        Selection::Key(key) => token.require(Resource::Key, key, access),
        Selection::Prefix(prefix) => token.require_all_below(Resource::Key, prefix, access),
    }
}

pub(crate) fn needs_our_servers() -> Error {
    unsupported("the history of keys")
}
