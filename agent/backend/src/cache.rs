//! The agent cache: replies that a blocking query in the background keeps current, so that reads need no server.
//!
//! An entry belongs to one call and one token. It counts while the token has the permissions with which it was read.

use std::any::Any;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::clock;
use lru::LruCache;
use parking_lot::Mutex;
use shared_acl::Authorizer;
use shared_time::Moment;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::access_control::digest;
use crate::call::RETRY_PAUSE;
use crate::calls::Call;
use crate::{Backend, Error, ReadOptions, Reply};

/// Each holds a blocking query on a server. Beyond it, the least recently used one is dropped.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("not 0");
/// An entry that nobody has read for this long is dropped.
const IDLE_TIME_MAX: Duration = Duration::from_secs(3_600);
/// The pause after a refresh has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// A reply, and where it came from.
pub struct Cached<T> {
    pub reply: Reply<T>,
    /// The time since the entry was known to be current: 0 while servers answer. None: it was not in the cache.
    pub age: Option<Duration>,
}

/// By the digest of call and secret. Clones share the entries.
#[derive(Clone)]
pub(crate) struct Cache(Arc<Mutex<LruCache<Key, Entry>>>);

type Key = [u8; 32];

struct Entry {
    authorizer: Arc<Authorizer>,
    read_at: Moment,
    /// A `watch::Receiver` of the call's [`State`]. The refresh ends when no receiver is left.
    state: Box<dyn Any + Send>,
}

struct State<T> {
    reply: Reply<T>,
    /// Refreshes have failed since then.
    failing_since: Option<Moment>,
}

impl Default for Cache {
    fn default() -> Self {
        // It allocates as it grows.
        let mut entries = LruCache::unbounded();
        entries.resize(ENTRIES_MAX);
        Self(Arc::new(Mutex::new(entries)))
    }
}

impl Cache {
    fn get<T: 'static>(&self, key: &Key, authorizer: &Arc<Authorizer>) -> Option<watch::Receiver<State<T>>> {
        let mut entries = self.0.lock();
        let entry = entries.get_mut(key).filter(|entry| Arc::ptr_eq(&entry.authorizer, authorizer))?;
        entry.read_at = clock::now();
        entry.state.downcast_ref().cloned()
    }

    fn put(&self, key: Key, entry: Entry) {
        if self.0.lock().push(key, entry).is_some_and(|(dropped, _)| dropped != key) {
            metrics::counter!("quorate.cache.evicted").increment(1);
        }
    }

    fn drop_if(&self, key: &Key, is_due: impl FnOnce(&Entry) -> bool) {
        let mut entries = self.0.lock();
        if entries.peek(key).is_some_and(is_due) {
            entries.pop(key);
        }
    }
}

impl Backend {
    /// Reads from the agent cache, and adds the call to it. Consul: such a read is always stale.
    pub async fn call_cached<C: Call<Reply: Clone + Sync>>(
        &self,
        call: &C,
        options: ReadOptions,
    ) -> Result<Cached<C::Reply>, Error> {
        let (authorizer, secret) = (self.cache_authorizer().await?, self.secret());
        let key = digest(payload::encode(&(C::METHOD, call, &*secret, self.datacenter())));
        let found = self.cache.get(&key, &authorizer);
        let mut is_hit = found.is_some();
        let mut states = match found {
            Some(states) => states,
            None => {
                let (backend, call) = (self.with_sent_token(&secret), call.clone());
                let reply = backend.call(call.clone(), ReadOptions::STALE).await?;
                let (sender, states) = watch::channel(State { reply, failing_since: None });
                self.cache.put(key, Entry { authorizer, read_at: clock::now(), state: Box::new(states.clone()) });
                let end = self.access.tasks().token();
                self.access.tasks().spawn("refresh the cache", async move {
                    tokio::select! {
                        () = backend.refresh(call, &key, &sender) => {}
                        () = sender.closed() => {}
                        () = end.cancelled() => {}
                    }
                });
                states
            }
        };
        if states.borrow().reply.index <= options.min_index {
            is_hit = false;
            let changed = states.wait_for(|state| state.reply.index > options.min_index);
            // The refresh ends if the token is refused.
            if timeout(self.options.wait(options.wait), changed).await.is_ok_and(|changed| changed.is_err()) {
                return Ok(Cached { reply: self.call(call.clone(), ReadOptions::STALE).await?, age: None });
            }
            // The token may have been deleted meanwhile.
            self.cache_authorizer().await?;
        }
        metrics::counter!(if is_hit { "consul.cache.hit" } else { "consul.cache.miss_new" }).increment(1);
        let state = states.borrow();
        let age = state.failing_since.map_or(Duration::ZERO, |since| clock::now().since(since));
        Ok(Cached { reply: state.reply.clone(), age: is_hit.then_some(age) })
    }

    /// Another datacenter judges the token at each refresh instead.
    async fn cache_authorizer(&self) -> Result<Arc<Authorizer>, Error> {
        if self.is_far() { Ok(self.access.unrestricted()) } else { self.authorizer().await }
    }

    async fn refresh<C: Call<Reply: Sync>>(&self, call: C, key: &Key, states: &watch::Sender<State<C::Reply>>) {
        // Only its answers tell that another datacenter still takes the token.
        let token_ttl = self.access.settings().filter(|_| self.is_far()).map(|it| it.ttl.max(FAILURE_PAUSE));
        let wait = token_ttl.unwrap_or_default();
        loop {
            let min_index = {
                let state = states.borrow();
                // After a failure only an answer tells that the entry is current.
                if state.failing_since.is_some() { 0 } else { state.reply.index }
            };
            let pause = match self.call(call.clone(), ReadOptions { min_index, wait, ..ReadOptions::STALE }).await {
                Ok(reply) => {
                    states.send_replace(State { reply, failing_since: None });
                    RETRY_PAUSE
                }
                Err(error)
                    if token_ttl.is_some()
                        || matches!(error.origin(), Error::AclNotFound | Error::PermissionDenied(_)) =>
                {
                    return self.cache.drop_if(key, |_| true);
                }
                Err(_) => {
                    metrics::counter!("consul.cache.fetch_error").increment(1);
                    states.send_modify(|state| state.failing_since = state.failing_since.or(Some(clock::now())));
                    FAILURE_PAUSE
                }
            };
            self.cache.drop_if(key, |entry| clock::now().since(entry.read_at) > IDLE_TIME_MAX);
            sleep(pause).await;
        }
    }
}
