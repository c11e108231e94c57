//! Reads for `agent-undo`, which combines the state with what the servers keep in their files.

use agent_rpc::payload;
use agent_store::history::{Extent, Found, HistoryQuery};
use agent_store::{Store, Topic};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::kv_history::History;

use super::kv_history::{hide_authors, needs_our_servers};
use super::{AskConsul, Attempt, Read};
use crate::requests::consul::Server;
use crate::requests::permission::{Permission, reads_key, require_trash};
use crate::requests::{AttemptError, Error, ReadOptions};

/// Reads which deletions a complete trash has. The reply is `None` until the ledger has begun, and its index is that of
/// the last change of keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadLedger;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerView {
    pub extent: Extent,
    /// Whether the token may read the deleted keys.
    pub is_readable: bool,
}

impl Read for ReadLedger {
    type Reply = Option<LedgerView>;
    const METHOD: &'static str = "Quorate.TrashLedger";

    fn permission(&self) -> Permission<'_> {
        Permission::Secrets
    }

    fn topic(&self) -> Topic {
        Topic::KvHistory
    }

    fn index(&self, store: &Store) -> u64 {
        store.last_key_change()
    }

    fn run(&self, store: &Store) -> Self::Reply {
        Some(LedgerView { extent: store.trash_ledger()?.extent, is_readable: true })
    }

    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).map(|ledger| LedgerView { is_readable: false, ..ledger }))
    }
}

impl AskConsul for ReadLedger {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(needs_our_servers()))
    }
}

/// Lists the history of keys together with what was found in the trash. The reply is `None` if that does not decode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HistoryWithTrash {
    pub query: HistoryQuery,
    /// A list of [`Found`]. It stays encoded until the token is known to be allowed so large a request.
    pub found: Bytes,
}

impl HistoryWithTrash {
    fn list(&self, store: &Store, is_readable: &dyn Fn(&str) -> bool) -> Option<History> {
        let found: Vec<Found> = payload::decode(&self.found).ok()?;
        Some(store.kv_history_with(&self.query, &found, is_readable))
    }
}

impl Read for HistoryWithTrash {
    type Reply = Option<History>;
    const METHOD: &'static str = "Quorate.KeyHistoryWithTrash";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        self.query.permission()
    }

    fn topic(&self) -> Topic {
        Topic::KvHistory
    }

    fn weight(&self, store: &Store) -> usize {
        self.query.weight(store) + self.found.len()
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.list(store, &|_| true)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        require_trash(token.token())?;
        let mut history = self.list(store, &|key| reads_key(token, key));
        history.iter_mut().for_each(|history| hide_authors(history, token.token()));
        Ok(history)
    }
}

impl AskConsul for HistoryWithTrash {
    async fn ask_consul(&self, _: &Server<'_>, _: ReadOptions) -> Attempt<Self> {
        Err(AttemptError::Permanent(needs_our_servers()))
    }
}
