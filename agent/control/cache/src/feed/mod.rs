//! The task that keeps the answer of one query and token current: by a `view` where the servers stream it, and
//! otherwise by blocking conditional reads. It ends when its entry drops its [`Subscription`].

pub(crate) mod connection;
mod view;

use std::sync::Arc;
use std::time::Duration;

use agent_backend::views::{HealthQuery, ViewRequest};
use agent_backend::{Backend, Call, Error, RETRY_PAUSE, ReadOptions, Reply, TokenBucket, Waiter};
use agent_runtime::clock;
use agent_runtime::limits::SUBSCRIPTIONS;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::sleep;

use self::view::Subscriber;
use crate::cached_reads::{count_fetch_error, survives};
use crate::entry::Entry;
use crate::readers::{State, States, Subscription};
use crate::{Answer, Cached, ConditionalRead, Query, Row};

/// The pause after a blocking query has failed.
pub(crate) const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// A subscription that is unused for this long ends if it has no reader, or if others need its slot.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// After no server has accepted a view, none is asked again for this long.
const VIEW_PAUSE: Duration = Duration::from_secs(10);
/// How often a refresh that `cache.entry_fetch_rate` holds back asks again.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(100);
/// The approximate memory of a subscription with its task, and what a blocking query at another agent adds to that.
const SUBSCRIPTION_BYTES: usize = 4_608;
const REMOTE_QUERY_BYTES: usize = 5_632;

type Reading<'a> = BoxFuture<'a, Result<Reply<Answer>, Error>>;

/// A call without its type, so that the cache is compiled once.
pub(crate) trait Source: Send + Sync {
    fn ask<'a>(&'a self, backend: &'a Backend, read: ConditionalRead<'a>, options: ReadOptions) -> Reading<'a>;
    fn health_query(&self) -> Option<HealthQuery>;
    fn to_boxed(&self) -> Box<dyn Source>;
}

impl<C: Call> Source for C {
    fn ask<'a>(&'a self, backend: &'a Backend, read: ConditionalRead<'a>, options: ReadOptions) -> Reading<'a> {
        Box::pin(async move {
            let reply = backend.call_lazy(self, options, read.reuse()).await?;
            read.complete(reply).boxed().await
        })
    }

    fn health_query(&self) -> Option<HealthQuery> {
        self.to_health_query()
    }

    fn to_boxed(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}

/// How long a reply shows which rows its token may see. A change of permissions wakes no blocking query, and this agent
/// misses one that is undone within the TTL of tokens.
pub(crate) fn token_ttl(backend: &Backend) -> Option<Duration> {
    backend.acl_settings().map(|it| it.ttl.max(FAILURE_PAUSE))
}

struct Feed {
    query: Query,
    token: Arc<str>,
    backend: Backend,
    source: Box<dyn Source>,
    states: States,
}

impl Query {
    /// Returns the subscription of the backend's token, and starts it if need be. None: there is no room.
    pub(crate) fn subscribe(&self, backend: &Backend, source: &dyn Source, wait: Duration) -> Option<States> {
        let token = backend.secret();
        let wanted_until = clock::now() + wait;
        let join = |entry: &mut Entry| {
            let subscription = entry.readers.subscriptions.get_mut(&token)?;
            subscription.wanted_until = subscription.wanted_until.max(wanted_until);
            Some(subscription.states.subscribe())
        };
        let (joined, others) = self.inspect(|it| (join(it), it.readers.subscriptions.len())).unwrap_or_default();
        if joined.is_some() {
            return joined;
        }
        let Some(_slot) =
            self.has_room(others).then(|| Arc::clone(&self.cache.feeds).try_acquire_owned().ok()).flatten()
        else {
            if others == 0 {
                SUBSCRIPTIONS.reached();
            }
            metrics::counter!("quorate.cache.over_limit").increment(1);
            return None;
        };
        let (sender, states) = watch::channel(State::Starting);
        let new = Subscription { states: sender, wanted_until, _slot };
        let is_local = backend.is_server() && !backend.is_remote();
        let polls_remotely = !is_local && self.view_query(backend, source).is_none();
        let add = |entry: &mut Entry| {
            entry.readers.subscription_bytes = SUBSCRIPTION_BYTES + if polls_remotely { REMOTE_QUERY_BYTES } else { 0 };
            entry.readers.subscriptions.insert(Arc::clone(&token), new)
        };
        if let Some(quicker) = self.change(|entry| join(entry).or_else(|| add(entry).and(None))) {
            return Some(quicker);
        }
        let backend = backend.with_sent_token(&token);
        let feed =
            Feed { query: self.clone().found(), token, backend, source: source.to_boxed(), states: states.clone() };
        feed.backend.tasks().clone().spawn_until_end("subscription", async move {
            let mut states = feed.states.clone();
            tokio::select! {
                biased;
                () = states.wait_for(|_| false).map(drop) => {}
                () = feed.run() => {}
                () = feed.until_idle() => {}
            }
            feed.change(|entry| entry.readers.unsubscribe(&feed.token));
        });
        Some(states)
    }

    /// Whether a query with this many subscriptions gets another. Three quarters of the slots are for the first of a
    /// query, which also shows its other tokens that nothing has changed.
    fn has_room(&self, subscriptions: usize) -> bool {
        self.cache.feeds.available_permits() > if subscriptions > 0 { SUBSCRIPTIONS.max() / 4 * 3 } else { 0 }
    }

    /// The call as a server would stream it. Other datacenters have no views: whole replies would cross the WAN anyway,
    /// and nothing signals the change of a token there.
    pub(crate) fn view_query(&self, backend: &Backend, source: &dyn Source) -> Option<HealthQuery> {
        let has_views = self.cache.has_views && !backend.is_remote();
        source.health_query().filter(|_| has_views && !backend.view_servers().is_empty())
    }
}

impl Feed {
    async fn run(&self) {
        let Self { query, token, backend, source, states } = self;
        // Only a reply shows that a remote datacenter still accepts the token, so the rate limit yields to the TTL.
        let delay_max = token_ttl(backend).filter(|_| backend.is_remote()).unwrap_or(Duration::MAX);
        let mut bucket = TokenBucket::new(backend.call_limits().cache_refresh, clock::now());
        let mut next_view_at = clock::now();
        let mut has_timed_out = false;
        loop {
            let may_stream = !matches!(*states.borrow(), State::Down(_)) && clock::now() >= next_view_at;
            if may_stream && let Some(query) = query.view_query(backend, &**source) {
                self.follow_view(query).boxed().await;
                next_view_at = clock::now() + VIEW_PAUSE;
            }
            // Blocking queries that no view answers go to the servers themselves.
            if !query.has_reader(token) {
                self.publish(State::Down(None));
                return sleep(VIEW_PAUSE).await;
            }
            let has_begun = !matches!(*states.borrow(), State::Starting);
            // A blocking query that has timed out was no refresh, and goes on at once.
            if has_begun && !has_timed_out {
                await_rate_limit(backend, &mut bucket, delay_max).await;
            }
            let index = || states.borrow().current().map(|it| it.reply.index);
            let before = index();
            let Some(pause) = self.poll().boxed().await else { return };
            sleep(pause).await;
            has_timed_out = before.is_some() && index() == before;
        }
    }

    /// Follows a view until no server takes it. As in Consul, `cache.entry_fetch_rate` does not apply to its updates.
    async fn follow_view(&self, query: HealthQuery) {
        let datacenter = self.backend.datacenter().to_owned();
        let request = ViewRequest { query, token: self.token.to_string(), datacenter }.to_frame();
        Subscriber::new(self, request).run().await;
        metrics::counter!("quorate.views.failed").increment(1);
        if matches!(*self.states.borrow(), State::Moving) {
            self.publish(State::Down(None));
        }
    }

    /// Reads the answer once, by a blocking query if it is current. Returns the pause before the next read, or none if
    /// the subscription ends.
    async fn poll(&self) -> Option<Duration> {
        let Self { query, token, backend, source, states } = self;
        let before = states.borrow().clone();
        let result = if let Some(Cached { reply, .. }) = before.current() {
            // A failed blocking query is not retried on the next server, which may have another history in which the
            // same index stands for another reply. Instead, a read that does not block follows each failure.
            let backend = backend.without_retries().for_waiter(Waiter::Cache);
            let wait = token_ttl(&backend).unwrap_or_default();
            let options = ReadOptions { min_index: reply.index, wait, ..ReadOptions::STALE };
            source.ask(&backend, query.begin_read_after(&reply.answer), options).await
        } else {
            source.ask(backend, query.begin_read(), ReadOptions::STALE).await
        };
        let error = match result {
            Ok(reply) => {
                self.change(|entry| entry.publish(query.cache.row_key, token, Cached::new(reply, None)));
                return Some(RETRY_PAUSE);
            }
            Err(error) => error,
        };
        self.publish(State::Down(Some(error.clone())));
        if !survives(backend, &error) {
            self.change(|entry| entry.readers.remove(token));
            return None;
        }
        // The reader that has started the subscription gets the error.
        if matches!(before, State::Starting) {
            return None;
        }
        count_fetch_error();
        // If a Consul server refuses a blocking query by its rate limit, the readers revalidate the answer instead.
        let is_limit_on_waiting = error.is_too_many_requests() && !matches!(error, Error::RateExceeded);
        (before.current().is_none() || !is_limit_on_waiting).then_some(FAILURE_PAUSE)
    }

    /// Publishes the next state of a view, and returns its rows as the entry has them.
    fn publish_streamed(&self, reply: Reply<Vec<Arc<Row>>>) -> Arc<[Arc<Row>]> {
        let key = self.query.cache.row_key;
        let reply = reply.map(|rows| Answer::new(key, rows, true));
        let cached = Cached { reply: reply.clone(), age: None, is_streamed: true };
        self.change(|entry| entry.publish(key, &self.token, cached)).unwrap_or(reply.answer).rows
    }

    fn publish(&self, next: State) {
        self.change(|entry| entry.readers.publish(&self.token, next));
    }

    /// Changes the entry, unless that has dropped this subscription, which may be for the token's former permissions.
    fn change<T>(&self, change: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        let is_subscribed = || self.states.has_changed().is_ok();
        is_subscribed().then(|| self.query.change(|entry| is_subscribed().then(|| change(entry))))?
    }

    async fn until_idle(&self) {
        let is_idle = |entry: &mut Entry| {
            let Some(own) = entry.readers.subscriptions.get(&self.token) else { return true };
            let read_at = entry.readers.by_token.get(&self.token).map(|reader| reader.read_at);
            let may_stay = read_at.is_some() && self.query.has_room(entry.readers.subscriptions.len() - 1);
            !may_stay && clock::now().since(own.wanted_until.max(read_at.unwrap_or_default())) >= IDLE_PERIOD
        };
        while self.query.inspect(is_idle) == Some(false) {
            sleep(IDLE_PERIOD).await;
        }
    }
}

/// Waits until `cache.entry_fetch_rate`, which a reload may change, allows the next refresh.
async fn await_rate_limit(backend: &Backend, bucket: &mut TokenBucket, wait_max: Duration) {
    let start = clock::now();
    loop {
        let now = clock::now();
        let limit = backend.call_limits().cache_refresh;
        if limit != bucket.limit() {
            *bucket = TokenBucket::new(limit, now);
        }
        if bucket.take(now) || now.since(start) >= wait_max {
            return;
        }
        sleep(RATE_LIMIT_PAUSE).await;
    }
}
