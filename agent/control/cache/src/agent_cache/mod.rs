//! The agent cache: replies that stay available while no server answers.
//!
//! An entry belongs to one request and one token. It counts while the token has the permissions with which it was read.
//! A read that can block is kept current by `background_refresh`; others are repeated on demand, by `revalidation`.

mod background_refresh;
mod revalidation;

use std::any::Any;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::Read;
use agent_backend::{Backend, Error, Reply};
use agent_runtime::clock;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use serde::Serialize;
use sha2::{Digest, Sha256};
use shared_acl::{Authorizer, DownPolicy};

pub use self::revalidation::CacheControl;

/// The most entries of the agent cache, each of which may hold a blocking query on a server. Beyond it, the least
/// recently used one is dropped.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("not 0");
/// A cache entry that was read within this time counts as in use, and [`AgentCache::admits`] does not let a new entry
/// evict it.
const IN_USE_TIME: Duration = Duration::from_secs(60);
/// An entry that nobody has read for this long is dropped, which ends its refresh.
const IDLE_TIME_MAX: Duration = Duration::from_secs(3_600);

/// A reply, and where it came from.
pub struct Cached<T> {
    pub reply: Reply<T>,
    /// The time since the entry was known to be current. None: it was not in the cache.
    pub age: Option<Duration>,
    /// Whether the reply came from a view.
    pub is_streamed: bool,
}

impl<T> Cached<T> {
    /// A reply that came from no view.
    pub fn new(reply: Reply<T>, age: Option<Duration>) -> Self {
        Self { reply, age, is_streamed: false }
    }
}

/// The agent cache, which serves `?cached` and DNS with `use_cache`. Clones share the entries.
#[derive(Clone)]
pub struct AgentCache(SharedCache<Key, Entry>);

/// The key of a cache entry: a digest of the request, the token's secret and the datacenter.
type Key = [u8; 32];

struct Entry {
    /// The permissions with which the entry was read. None if only the remote datacenter of the request knows the
    /// token.
    authorizer: Option<Arc<Authorizer>>,
    value: Box<dyn Any + Send>,
}

impl Default for AgentCache {
    fn default() -> Self {
        Self(WeightedCache::shared(Limits {
            entries: ENTRIES_MAX,
            weight: usize::MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.evicted",
        }))
    }
}

/// The place of one request in the cache, and the present permissions of its token.
#[derive(Clone)]
struct Slot {
    cache: AgentCache,
    key: Key,
    authorizer: Option<Arc<Authorizer>>,
    /// The token may read everything, such as by `acl.down_policy = "allow"`.
    is_unrestricted: bool,
    /// Set if the entry may not be served without a fresh reply: only a remote datacenter can confirm the token, and
    /// `acl.down_policy` is `deny`.
    needs_servers: bool,
}

impl Slot {
    fn get<T: Clone + 'static>(&self) -> Option<T> {
        let mut entries = self.cache.0.lock();
        let entry = entries.get(&self.key)?;
        let has_same_permissions =
            entry.authorizer.as_ref().map(Arc::as_ptr) == self.authorizer.as_ref().map(Arc::as_ptr);
        if !has_same_permissions && !self.is_unrestricted {
            return None;
        }
        entry.value.downcast_ref().cloned()
    }

    fn put(&self, value: Box<dyn Any + Send>) {
        self.cache.0.lock().insert(self.key, Entry { authorizer: self.authorizer.clone(), value }, 0);
    }

    fn clear(&self) {
        self.cache.0.lock().remove(&self.key);
    }

    /// Whether the entry may still be served after its request has failed with this error.
    fn survives(&self, error: &Error) -> bool {
        !self.needs_servers && !matches!(error.origin(), Error::AclNotFound(_) | Error::PermissionDenied(_))
    }
}

impl AgentCache {
    /// Whether a call is in the cache, or may enter it. While all entries are in use, a further call is better read from
    /// the servers: each eviction ends one subscription and begins another, which costs several times as much as a read.
    pub fn admits<C: Read>(&self, backend: &Backend, call: &C) -> bool {
        let victim_used_at = self.0.lock().victim_used_at();
        let is_victim_in_use = victim_used_at.is_some_and(|at| clock::now().since(at) < IN_USE_TIME);
        if !is_victim_in_use {
            return true;
        }
        let key = key(backend, &(C::METHOD, call));
        let is_cached = self.0.lock().get(&key).is_some();
        if !is_cached {
            metrics::counter!("quorate.cache.over_limit").increment(1);
        }
        is_cached
    }

    async fn slot(&self, backend: &Backend, request: &(impl Serialize + Sync)) -> Result<Slot, Error> {
        let authorizer = local_authorizer(backend).await?;
        let down_policy = backend.acl_settings().map(|settings| settings.down_policy);
        Ok(Slot {
            cache: self.clone(),
            key: key(backend, request),
            is_unrestricted: authorizer.as_ref().is_some_and(|it| backend.is_unrestricted(it)),
            needs_servers: backend.is_remote() && down_policy == Some(DownPolicy::Deny),
            authorizer,
        })
    }
}

/// Resolves the token in this agent's datacenter, so that a revocation counts also while a remote datacenter is down.
async fn local_authorizer(backend: &Backend) -> Result<Option<Arc<Authorizer>>, Error> {
    if !backend.is_remote() {
        return backend.authorizer().await.map(Some);
    }
    Ok(backend.in_own_datacenter().authorizer().await.ok())
}

fn key(backend: &Backend, request: &impl Serialize) -> Key {
    Sha256::digest(agent_codec::encode(&(request, &*backend.secret(), backend.datacenter()))).into()
}

fn count_read(is_hit: bool) {
    metrics::counter!(if is_hit { "consul.cache.hit" } else { "consul.cache.miss_new" }).increment(1);
}

fn count_fetch_error() {
    metrics::counter!("consul.cache.fetch_error").increment(1);
}
