//! Revalidates a result that no subscription keeps current: the request is repeated, and its last result stands in for
//! one that is late or fails. Requests that cannot block, such as the execution of a prepared query, have no other way.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, Error, Reply};
use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Serialize;
use shared_acl::{Authorizer, DownPolicy};
use shared_time::Moment;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::store::{Key, Visit, is_same};
use crate::{AgentCache, Cached};

/// How long a request waits for the servers if its last result could be served instead. The time is below the shortest
/// time-out of DNS resolvers, 1 s.
const SERVER_WAIT_MAX: Duration = Duration::from_millis(500);

/// The directives of the header `Cache-Control`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheControl {
    /// A cached result younger than this is served without a request.
    pub max_age: Duration,
    /// A cached result younger than this is served if the request fails or is late.
    pub stale_if_error: Duration,
}

impl CacheControl {
    pub(crate) const ONLY_IF_ERROR: Self = Self { max_age: Duration::ZERO, stale_if_error: Duration::MAX };
}

#[derive(Clone)]
pub(crate) struct LastResult<T> {
    pub(crate) value: T,
    fetched_at: Moment,
    /// Has one permit, so that at most one late request for this entry goes on in the background.
    late_request: Arc<Semaphore>,
}

impl<T> LastResult<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value, fetched_at: clock::now(), late_request: Arc::new(Semaphore::new(1)) }
    }

    pub(crate) fn age(&self) -> Duration {
        clock::now().since(self.fetched_at)
    }
}

impl AgentCache {
    /// Returns the result of `fetch`, or an earlier one of the same `request` where `control` allows it. `weigh`
    /// estimates the memory of a result.
    pub async fn fetch<T: Clone + Send + 'static>(
        &self,
        backend: &Backend,
        request: &(impl Serialize + Sync),
        control: CacheControl,
        fetch: BoxFuture<'static, Result<T, Error>>,
        weigh: fn(&T) -> usize,
    ) -> Result<Cached<T>, Error> {
        let slot = Slot::new(self, backend, Key::new(backend, request)).await?;
        let last = slot.visit().last;
        let (value, age) = slot.revalidate(backend, last, control, fetch, weigh).await?;
        count_read(age.is_some());
        Ok(Cached::new(Reply::without_index(value), age))
    }
}

/// The place of one request in the cache, and the present permissions of its token.
pub(crate) struct Slot {
    cache: AgentCache,
    pub(crate) key: Key,
    /// None if only the remote datacenter of the request knows the token.
    authorizer: Option<Arc<Authorizer>>,
    is_unrestricted: bool,
}

impl Slot {
    /// Resolves the token in this agent's datacenter, so that a revocation counts also while a remote one is down.
    pub(crate) async fn new(cache: &AgentCache, backend: &Backend, key: Key) -> Result<Self, Error> {
        let authorizer = if backend.is_remote() {
            backend.in_own_datacenter().authorizer().boxed().await.ok()
        } else {
            Some(backend.authorizer().await?)
        };
        let is_unrestricted = authorizer.as_ref().is_some_and(|it| backend.is_unrestricted(it));
        Ok(Self { cache: cache.clone(), key, authorizer, is_unrestricted })
    }

    pub(crate) fn visit<T: Clone + 'static>(&self) -> Visit<T> {
        self.cache.0.store.visit(&self.key, self.authorizer.as_ref(), self.is_unrestricted)
    }

    /// Keeps a result, unless the token's permissions have changed since this slot was made.
    pub(crate) fn put<T: Send + 'static>(&self, value: T, weight: usize) {
        let is_current = |kept: Option<&Arc<Authorizer>>| is_same(kept, self.authorizer.as_ref());
        self.cache.0.store.put(&self.key, value, weight, is_current);
    }

    /// Returns a fresh result, or the last one with its age.
    pub(crate) async fn revalidate<T: Clone + Send + 'static>(
        self,
        backend: &Backend,
        last: Option<LastResult<T>>,
        control: CacheControl,
        fetch: BoxFuture<'static, Result<T, Error>>,
        weigh: fn(&T) -> usize,
    ) -> Result<(T, Option<Duration>), Error> {
        let is_token_remote = self.authorizer.is_none();
        let mut fetching = self.keep(fetch, needs_servers(backend), weigh).boxed();
        let Some(last) = last.filter(|_| !needs_servers(backend)) else { return fetching.await };
        let age = last.age();
        // A token that only the remote datacenter knows must be confirmed by a fresh reply once the ACL TTL has passed.
        let is_token_due = is_token_remote && backend.acl_settings().is_some_and(|acl| age >= acl.ttl);
        if age < control.max_age && !is_token_due {
            return Ok((last.value, Some(age)));
        }
        if age >= control.stale_if_error {
            return fetching.await;
        }
        let are_servers_late = last.late_request.available_permits() == 0;
        if are_servers_late {
            return Ok((last.value, Some(age)));
        }
        match timeout(SERVER_WAIT_MAX, &mut fetching).await {
            Ok(Err(error)) if !is_refusal(&error) => {}
            Ok(result) => return result,
            Err(_) => finish_in_background(backend, last.late_request, fetching.map(drop).boxed()),
        }
        Ok((last.value, Some(age)))
    }

    async fn keep<T: Clone + Send + 'static>(
        self,
        fetch: BoxFuture<'static, Result<T, Error>>,
        needs_servers: bool,
        weigh: fn(&T) -> usize,
    ) -> Result<(T, Option<Duration>), Error> {
        let value = fetch.await.inspect_err(|error| {
            count_fetch_error();
            if needs_servers || is_refusal(error) {
                self.cache.0.store.remove_reader(&self.key);
            }
        })?;
        self.put(value.clone(), weigh(&value));
        Ok((value, None))
    }
}

/// Whether a result may still be served after its request has failed with this error.
pub(crate) fn survives(backend: &Backend, error: &Error) -> bool {
    !needs_servers(backend) && !is_refusal(error)
}

fn is_refusal(error: &Error) -> bool {
    matches!(error.origin(), Error::AclNotFound(_) | Error::PermissionDenied(_))
}

/// Whether only a fresh reply may be served: a remote datacenter must confirm the token, and `acl.down_policy` denies.
fn needs_servers(backend: &Backend) -> bool {
    backend.is_remote() && backend.acl_settings().is_some_and(|settings| settings.down_policy == DownPolicy::Deny)
}

fn finish_in_background(backend: &Backend, late_request: Arc<Semaphore>, fetching: BoxFuture<'static, ()>) {
    let Ok(permit) = late_request.try_acquire_owned() else { return };
    let end = backend.tasks().token();
    backend.tasks().spawn("revalidate the cache", async move {
        end.run_until_cancelled(fetching).await;
        drop(permit);
    });
}

pub(crate) fn count_read(is_hit: bool) {
    metrics::counter!(if is_hit { "consul.cache.hit" } else { "consul.cache.miss_new" }).increment(1);
}

pub(crate) fn count_fetch_error() {
    metrics::counter!("consul.cache.fetch_error").increment(1);
}
