//! The cache, and the handle by which a request reaches its entry.

use std::sync::Arc;

use agent_backend::Backend;
use agent_backend::calls::Read;
use agent_backend::rows::RowKey;
use agent_runtime::clock;
use agent_runtime::limits::{RENDERINGS, SUBSCRIPTIONS};
use agent_runtime::turns::Turns;
use agent_runtime::weighted_cache::{self, Expiring};
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use serde::Serialize;
use shared_time::Moment;
use tokio::sync::{Notify, Semaphore};

use crate::entry::Entry;
use crate::feed::connection::Connections;
use crate::table::{SharedEntry, Table};

/// The agent cache. Clones share it.
#[derive(Clone)]
pub struct AgentCache(Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) table: Mutex<Table>,
    pub(crate) row_key: RowKey,
    /// Limits concurrent renderings. Requests wait here, not in the queue of the runtime, where thousands would delay
    /// Raft's heartbeats.
    pub(crate) renderings: Turns,
    /// Limits the subscriptions, so that most of the agent's blocking queries are left to its callers.
    pub(crate) feeds: Arc<Semaphore>,
    /// Wakes one feed after the other when a query finds no slot, so that unused ones end without a timer.
    pub(crate) crowding: Notify,
    pub(crate) has_views: bool,
    pub(crate) connections: Connections,
}

/// A request, for any token.
#[derive(Clone)]
pub struct Query {
    pub(crate) cache: Arc<Shared>,
    key: Vec<u8>,
    /// The entry when the request began. It is empty once it has been evicted.
    pub(crate) entry: Option<SharedEntry>,
}

impl AgentCache {
    /// Returns a cache that takes at most `budget` bytes. `has_views`: this is a client with `use_streaming_backend`.
    pub fn new(budget: usize, has_views: bool) -> Self {
        let mut rng: SmallRng = rand::make_rng();
        let row_key = RowKey(rng.random(), rng.random());
        let table = Mutex::new(Table::new(budget, row_key));
        let feeds = Arc::new(Semaphore::new(SUBSCRIPTIONS.max()));
        let renderings = Turns::new(&RENDERINGS);
        let crowding = Notify::new();
        let connections = Connections::default();
        let shared = Arc::new(Shared { table, row_key, renderings, feeds, crowding, has_views, connections });
        weighted_cache::register(Arc::<Shared>::downgrade(&shared));
        Self(shared)
    }

    pub fn set_budget(&self, bytes: usize) {
        self.0.table.lock().set_budget(bytes);
    }

    /// Finds the entry of a call. Adds none, because the request is not authorized yet.
    pub fn query<C: Read>(&self, backend: &Backend, call: &C) -> Query {
        self.query_of(backend, &(C::METHOD, call))
    }

    pub(crate) fn query_of(&self, backend: &Backend, request: &impl Serialize) -> Query {
        let key = agent_codec::encode(&(request, backend.datacenter()));
        Query { cache: Arc::clone(&self.0), key, entry: None }.found()
    }
}

impl Expiring for Shared {
    fn expire(&self, now: Moment, count_max: usize) -> usize {
        self.table.lock().expire(now, count_max)
    }
}

impl Query {
    /// Looks the entry up anew, and counts that as a read.
    pub(crate) fn found(self) -> Self {
        let now = clock::now();
        let entry = self.cache.table.lock().find(&self.key, now);
        Self { entry, ..self }
    }

    /// Runs a function that leaves the entry's weight as it is. None if there is no entry.
    pub(crate) fn inspect<T>(&self, inspect: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        self.entry.as_ref().map(|entry| inspect(&mut entry.lock()))
    }

    pub(crate) fn has_reader(&self, token: &str) -> bool {
        self.inspect(|entry| entry.readers.by_token.contains_key(token)) == Some(true)
    }

    /// Changes the entry, which is added if need be.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Entry) -> T) -> T {
        let entry = self.cache.table.lock().open(&self.key);
        let result = change(&mut entry.lock());
        self.cache.table.lock().settle(&self.key, &entry);
        result
    }
}
