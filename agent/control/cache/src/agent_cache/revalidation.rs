//! Entries of the agent cache for requests that cannot block, such as the execution of a prepared query.
//!
//! Nothing tells when their results change. So the request is repeated, and its last result stands in for a late one.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, Error, Reply};
use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Serialize;
use shared_time::Moment;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{AgentCache, Cached, Slot, count_fetch_error, count_read};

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

#[derive(Clone)]
struct LastResult<T> {
    value: T,
    fetched_at: Moment,
    /// Has one permit, so that at most one late request for this entry goes on in the background.
    late_request: Arc<Semaphore>,
}

impl AgentCache {
    /// Returns the result of `fetch`, or an earlier one of the same `request` where `control` allows it.
    pub async fn fetch<T: Clone + Send + 'static>(
        &self,
        backend: &Backend,
        request: &(impl Serialize + Sync),
        control: CacheControl,
        fetch: BoxFuture<'static, Result<T, Error>>,
    ) -> Result<Cached<T>, Error> {
        let slot = self.slot(backend, request).await?;
        let mut fetching = fetch_into(slot.clone(), fetch).boxed();
        let last = match slot.get::<LastResult<T>>() {
            Some(last) if !slot.needs_servers => last,
            _ => return fetching.await,
        };
        let age = clock::now().since(last.fetched_at);
        // A token that only the remote datacenter knows must be confirmed by a fresh reply once the ACL TTL has passed.
        let is_token_due = slot.authorizer.is_none() && backend.acl_settings().is_some_and(|acl| age >= acl.ttl);
        if age < control.max_age && !is_token_due {
            return Ok(counted(last.value, Some(age)));
        }
        if age >= control.stale_if_error {
            return fetching.await;
        }
        let are_servers_late = last.late_request.available_permits() == 0;
        if are_servers_late {
            return Ok(counted(last.value, Some(age)));
        }
        match timeout(SERVER_WAIT_MAX, &mut fetching).await {
            Ok(Err(error)) if slot.survives(&error) => {}
            Ok(result) => return result,
            Err(_) => finish_in_background(backend, last.late_request, fetching.map(drop).boxed()),
        }
        Ok(counted(last.value, Some(age)))
    }
}

fn finish_in_background(backend: &Backend, late_request: Arc<Semaphore>, fetching: BoxFuture<'static, ()>) {
    let Ok(permit) = late_request.try_acquire_owned() else { return };
    let end = backend.tasks().token();
    backend.tasks().spawn("revalidate the cache", async move {
        end.run_until_cancelled(fetching).await;
        drop(permit);
    });
}

async fn fetch_into<T: Clone + Send + 'static>(
    slot: Slot,
    fetch: BoxFuture<'static, Result<T, Error>>,
) -> Result<Cached<T>, Error> {
    let value = fetch.await.inspect_err(|error| {
        count_fetch_error();
        if !slot.survives(error) {
            slot.clear();
        }
    })?;
    let late_request = Arc::new(Semaphore::new(1));
    slot.put(Box::new(LastResult { value: value.clone(), fetched_at: clock::now(), late_request }));
    Ok(counted(value, None))
}

fn counted<T>(value: T, age: Option<Duration>) -> Cached<T> {
    count_read(age.is_some());
    Cached::new(Reply::without_index(value), age)
}
