//! Entries of the agent cache that a view, or a blocking query in the background, keeps current.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::Call;
use agent_backend::views::{View, ViewState};
use agent_backend::{Backend, ETag, Error, RETRY_PAUSE, ReadOptions, Reply, TokenBucket, Waiter};
use agent_runtime::clock;
use shared_time::Moment;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{AgentCache, Cached, IDLE_TIME_MAX, Slot, count_fetch_error, count_read, local_authorizer};

/// The pause after a refresh has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// How often a refresh that `cache.entry_fetch_rate` holds back asks again.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(100);

/// The content of a cache entry, which its refresh task sends on a watch channel. The entry holds a receiver, and the
/// refresh ends when no receiver is left.
struct State<T> {
    /// The cached reply. It always has a tag, under which its readers share one rendering.
    reply: Reply<Arc<T>>,
    /// The time since which refreshes have failed.
    failing_since: Option<Moment>,
    is_streamed: bool,
}

impl<T> State<T> {
    fn fetched(reply: Reply<T>) -> Self {
        let etag = Some(reply.etag.unwrap_or_else(ETag::unique));
        Self { reply: Reply { etag, ..reply.map(Arc::new) }, failing_since: None, is_streamed: false }
    }

    fn streamed(reply: Reply<T>) -> Self {
        Self { is_streamed: true, ..Self::fetched(reply) }
    }

    fn mark_failing(&mut self) {
        self.failing_since.get_or_insert_with(clock::now);
    }
}

impl AgentCache {
    /// Reads from the agent cache, and adds the call to it. Consul: such a read is always stale.
    pub async fn call<C: Call<Reply: Sync>>(
        &self,
        backend: &Backend,
        call: &C,
        options: ReadOptions,
    ) -> Result<Cached<Arc<C::Reply>>, Error> {
        let slot = self.slot(backend, &(C::METHOD, call)).await?;
        let found = slot.get();
        let mut is_hit = found.is_some();
        let mut states = match found {
            Some(states) => states,
            None => start_refresh(backend.with_sent_token(&backend.secret()), call.clone(), slot).await?,
        };
        let index = states.borrow().reply.index;
        if index <= options.min_index {
            is_hit = false;
            // A lower index counts as a change too, because the index goes back when servers with an older state take
            // over.
            let changed = states.wait_for(|state| !(index..=options.min_index).contains(&state.reply.index));
            let limit = if index < options.min_index { backend.older_state_wait() } else { None };
            let wait = backend.options().wait(options.wait).min(limit.unwrap_or(Duration::MAX));
            let until = clock::now() + wait;
            let has_ended = timeout(wait, changed).await.is_ok_and(|it| it.is_err());
            if has_ended {
                // Wait at least 1 ms, because a wait of 0 would select the default wait.
                let wait = until.since(clock::now()).max(Duration::from_millis(1));
                let rest = ReadOptions { min_index: options.min_index, wait, ..ReadOptions::STALE };
                return Ok(Cached::new(backend.call(call.clone(), rest).await?.map(Arc::new), None));
            }
            // Resolve the token again, because it may have been deleted during the wait.
            local_authorizer(backend).await?;
        }
        count_read(is_hit);
        let state = states.borrow();
        let age = state.failing_since.map_or(Duration::ZERO, |since| clock::now().since(since));
        Ok(Cached { reply: state.reply.clone(), age: is_hit.then_some(age), is_streamed: state.is_streamed })
    }
}

async fn start_refresh<C: Call<Reply: Sync>>(
    backend: Backend,
    call: C,
    slot: Slot,
) -> Result<watch::Receiver<State<C::Reply>>, Error> {
    let first = if let Some(from_view) = C::FROM_VIEW
        && let Some(mut view) = backend.view((from_view.query)(&call))
        && let Some(state) = view.current().await
    {
        State::streamed(from_view.reply(&call, &state))
    } else {
        State::fetched(backend.call(call.clone(), ReadOptions::STALE).await?)
    };
    let (sender, states) = watch::channel(first);
    slot.put(Box::new(states.clone()));
    let tasks = backend.tasks().clone();
    let end = tasks.token();
    tasks.spawn("refresh the cache", async move {
        tokio::select! {
            () = refresh(&backend, call, &slot, &sender) => {}
            () = sender.closed() => {}
            () = end.cancelled() => {}
        }
    });
    Ok(states)
}

/// Keeps a cache entry current. Returns when the entry may no longer be served.
async fn refresh<C: Call<Reply: Sync>>(
    backend: &Backend,
    call: C,
    slot: &Slot,
    states: &watch::Sender<State<C::Reply>>,
) {
    // An entry of a remote datacenter is refreshed at least once in the token's TTL, because only a reply shows that
    // the token is still accepted there.
    let token_ttl = match backend.acl_settings() {
        Some(settings) if backend.is_remote() => Some(settings.ttl.max(FAILURE_PAUSE)),
        _ => None,
    };
    let wait = token_ttl.unwrap_or_default();
    // A failed blocking query is not retried on the next server, which may have another history in which the same index
    // stands for another reply. Instead, a read that does not block follows each failure.
    let without_retries = backend.without_retries().for_waiter(Waiter::Cache);
    let mut bucket = TokenBucket::new(backend.call_limits().cache_refresh, clock::now());
    loop {
        if let Some(from_view) = C::FROM_VIEW
            && states.borrow().failing_since.is_none()
            && let Some(view) = backend.view((from_view.query)(&call))
        {
            let publish = |state: Option<&ViewState>| match state {
                Some(state) => drop(states.send_replace(State::streamed(from_view.reply(&call, state)))),
                None => states.send_modify(State::mark_failing),
            };
            follow(view, &publish).await;
        }
        // If a view fed this entry, that view was closed, perhaps because the token was deleted. Mark the entry as
        // failing, so that the next read does not block.
        if states.borrow().is_streamed {
            states.send_modify(State::mark_failing);
        }
        await_rate_limit(backend, &mut bucket, token_ttl.unwrap_or(IDLE_TIME_MAX)).await;
        let was_current = states.borrow().failing_since.is_none();
        let result = if was_current {
            let min_index = states.borrow().reply.index;
            without_retries.call(call.clone(), ReadOptions { min_index, wait, ..ReadOptions::STALE }).await
        } else {
            backend.call(call.clone(), ReadOptions::STALE).await
        };
        let pause = match result {
            Ok(reply) => {
                states.send_replace(State::fetched(reply));
                RETRY_PAUSE
            }
            Err(error) if !slot.survives(&error) => return slot.clear(),
            // The servers refuse further blocking queries, so the entry could only be kept current by polling. Drop it;
            // its readers ask the servers instead.
            Err(error) if was_current && is_limit_on_waiting(&error) => {
                count_fetch_error();
                return slot.clear();
            }
            Err(_) => {
                count_fetch_error();
                states.send_modify(State::mark_failing);
                FAILURE_PAUSE
            }
        };
        sleep(pause).await;
    }
}

/// Whether a limit on blocking queries has refused one. This client's own `limits.rpc_rate` is no such limit.
fn is_limit_on_waiting(error: &Error) -> bool {
    error.is_too_many_requests() && !matches!(error, Error::RateExceeded)
}

/// Publishes each state of a view until the view ends. As in Consul, `cache.entry_fetch_rate` does not apply to
/// streamed updates.
async fn follow(View(mut states): View, publish: &(dyn Fn(Option<&ViewState>) + Sync)) {
    states.mark_changed();
    while states.changed().await.is_ok() {
        publish(states.borrow_and_update().as_deref());
    }
}

/// Waits until `cache.entry_fetch_rate`, which a reload may change, allows the next refresh.
async fn await_rate_limit(backend: &Backend, bucket: &mut TokenBucket, wait_max: Duration) {
    let until = clock::now() + wait_max;
    loop {
        let now = clock::now();
        let limit = backend.call_limits().cache_refresh;
        if limit != bucket.limit() {
            *bucket = TokenBucket::new(limit, now);
        }
        if bucket.take(now) || now >= until {
            return;
        }
        sleep(RATE_LIMIT_PAUSE).await;
    }
}
