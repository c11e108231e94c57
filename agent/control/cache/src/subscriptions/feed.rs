//! The task of a subscription, which keeps its answer current.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::views::{HealthQuery, ViewRequest};
use agent_backend::{Backend, Call, Error, RETRY_PAUSE, ReadOptions, Reply, TokenBucket, Waiter};
use agent_runtime::clock;
use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::time::sleep;

use super::view::Subscriber;
use super::{FAILURE_PAUSE, Frequency, State, States};
use crate::revalidation::{count_fetch_error, survives};
use crate::store::{IDLE_TIME_MAX, Key, list_weight};
use crate::{AgentCache, Answer, Cached, Row};

/// A subscription that only blocking queries use ends after one whole period without a reader.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// After no server has accepted a view, none is asked again for this long.
const VIEW_PAUSE: Duration = Duration::from_secs(10);
/// How often a refresh that `cache.entry_fetch_rate` holds back asks again.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Feed {
    pub(super) cache: AgentCache,
    pub(super) backend: Backend,
    key: Key,
    states: watch::Sender<State>,
}

impl AgentCache {
    /// Returns the subscription of a call that is read this often, and starts it if need be. None: there is no room.
    pub(crate) fn subscribe<C: Call>(
        &self,
        backend: &Backend,
        call: &C,
        key: &Key,
        reads: Frequency,
    ) -> Option<States> {
        let Some((states, sender)) = self.0.subscriptions.admit(key, reads) else {
            agent_runtime::limits::SUBSCRIPTIONS.reached();
            metrics::counter!("quorate.cache.over_limit").increment(1);
            return None;
        };
        let Some(sender) = sender else { return Some(states) };
        let own = backend.with_sent_token(&backend.secret());
        let feed = Feed { cache: self.clone(), backend: own, key: key.clone(), states: sender };
        let call = call.clone();
        let end = backend.tasks().token();
        backend.tasks().spawn("subscription", async move {
            tokio::select! {
                () = feed.run(&call) => {}
                () = feed.until_idle() => {}
                () = feed.states.closed() => {}
                () = end.cancelled() => {}
            }
            feed.interrupt(State::Down(None));
            if feed.cache.0.subscriptions.is_listed(&feed.key, &feed.states) {
                feed.cache.0.subscriptions.remove(&feed.key);
            }
        });
        Some(states)
    }

    /// The call as a server would stream it. Other datacenters have no views: whole replies would cross the WAN anyway,
    /// and nothing signals the change of a token there.
    pub(crate) fn view_query<C: Call>(&self, backend: &Backend, call: &C) -> Option<HealthQuery> {
        call.to_health_query()
            .filter(|_| self.0.has_views && !backend.is_remote() && !backend.view_servers().is_empty())
    }
}

impl Feed {
    async fn run<C: Call>(&self, call: &C) {
        let Self { cache, backend, key, states } = self;
        // A blocking query waits no longer than the token's TTL. A change of permissions does not wake it, and this
        // agent misses one that is undone within the TTL.
        let token_ttl = backend.acl_settings().map(|it| it.ttl.max(FAILURE_PAUSE));
        // Only a reply shows that a remote datacenter still accepts the token, so the rate limit yields to the TTL.
        let delay_max = token_ttl.filter(|_| backend.is_remote()).unwrap_or(IDLE_TIME_MAX);
        let mut bucket = TokenBucket::new(backend.call_limits().cache_refresh, clock::now());
        let mut next_view_at = clock::now();
        let mut has_timed_out = false;
        loop {
            let is_down = matches!(*states.borrow(), State::Down(_));
            if !is_down
                && clock::now() >= next_view_at
                && let Some(query) = cache.view_query(backend, call)
            {
                self.follow_view(query).boxed().await;
                next_view_at = clock::now() + VIEW_PAUSE;
            }
            // Blocking queries that no view answers go to the servers themselves.
            if !cache.0.store.has_reader(key) {
                states.send_replace(State::Down(None));
                return sleep(VIEW_PAUSE).await;
            }
            let has_begun = !matches!(*states.borrow(), State::Starting);
            // A blocking query that has timed out was no refresh, and goes on at once.
            if has_begun && !has_timed_out {
                await_rate_limit(backend, &mut bucket, delay_max).await;
            }
            let index = self.current_index();
            match self.poll(call, token_ttl.unwrap_or_default()).boxed().await {
                Some(pause) => sleep(pause).await,
                None => return,
            }
            has_timed_out = index.is_some() && self.current_index() == index;
        }
    }

    fn current_index(&self) -> Option<u64> {
        match &*self.states.borrow() {
            State::Current(cached) => Some(cached.reply.index),
            _ => None,
        }
    }

    /// Follows a view until no server takes it. As in Consul, `cache.entry_fetch_rate` does not apply to its updates.
    async fn follow_view(&self, query: HealthQuery) {
        let token = self.backend.secret().to_string();
        let request = ViewRequest { query, token, datacenter: self.backend.datacenter().to_owned() }.to_frame();
        Subscriber::new(self, request).run().await;
        metrics::counter!("quorate.views.failed").increment(1);
        if matches!(*self.states.borrow(), State::Moving) {
            self.states.send_replace(State::Down(None));
        }
    }

    /// Reads the answer once, by a blocking query if it is current. Returns the pause before the next read, or none if
    /// the subscription ends.
    async fn poll<C: Call>(&self, call: &C, wait: Duration) -> Option<Duration> {
        let Self { cache, backend, key, states } = self;
        let before = states.borrow().clone();
        let result = if let State::Current(current) = &before {
            // A failed blocking query is not retried on the next server, which may have another history in which the
            // same index stands for another reply. Instead, a read that does not block follows each failure.
            let options = ReadOptions { min_index: current.reply.index, wait, ..ReadOptions::STALE };
            cache.read(&backend.without_retries().for_waiter(Waiter::Cache), call, options).await
        } else {
            cache.read(backend, call, ReadOptions::STALE).await
        };
        let error = match result {
            Ok(reply) => {
                self.publish(Cached::new(reply, None));
                return Some(RETRY_PAUSE);
            }
            Err(error) => error,
        };
        let goes_on = match before {
            _ if !survives(backend, &error) => {
                cache.0.store.remove_reader(key);
                false
            }
            // The reader that has started the subscription gets the error.
            State::Starting => false,
            // If servers before 0.7.0 refuse further blocking queries, the readers revalidate the answer instead.
            _ => {
                count_fetch_error();
                !(matches!(before, State::Current(_)) && is_limit_on_waiting(&error))
            }
        };
        self.interrupt(State::Down(None));
        states.send_replace(State::Down(Some(error)));
        goes_on.then_some(FAILURE_PAUSE)
    }

    /// Publishes the next state of a view, and returns its rows as the store has them.
    pub(super) fn publish_streamed(&self, reply: Reply<Vec<Arc<Row>>>) -> Answer {
        let reply = self.cache.0.store.add(&self.key, reply);
        let answer = reply.answer.clone();
        self.publish(Cached { reply, age: None, is_streamed: true });
        answer
    }

    fn publish(&self, cached: Cached<Answer>) {
        self.keep(cached.clone());
        self.states.send_replace(State::Current(cached));
    }

    pub(super) fn is_streaming(&self) -> bool {
        self.states.borrow().streamed().is_some()
    }

    /// If the answer is current, notes that it was so until now, and changes to the state `next`.
    pub(super) fn interrupt(&self, next: State) {
        let State::Current(last) = self.states.borrow().clone() else { return };
        self.keep(last);
        self.states.send_replace(next);
    }

    fn keep(&self, cached: Cached<Answer>) {
        // A subscription that has left the table may have an answer for the token's former permissions.
        if self.cache.0.subscriptions.is_listed(&self.key, &self.states) {
            let weight = list_weight(&cached.reply.answer);
            self.cache.0.store.put(&self.key, cached, weight, |_| true);
        }
    }

    async fn until_idle(&self) {
        let shared = &self.cache.0;
        loop {
            sleep(IDLE_PERIOD).await;
            let limit = if shared.store.has_reader(&self.key) { IDLE_TIME_MAX } else { IDLE_PERIOD };
            if shared.subscriptions.idle_time(&self.key, &self.states) >= limit {
                return;
            }
        }
    }
}

/// Whether a limit on blocking queries has refused one. This client's own `limits.rpc_rate` is no such limit.
fn is_limit_on_waiting(error: &Error) -> bool {
    error.is_too_many_requests() && !matches!(error, Error::RateExceeded)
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
