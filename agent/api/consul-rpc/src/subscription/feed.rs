//! One watch of the store for all subscribers of a service. The feed reads with the agent's permissions; each
//! subscriber applies its own token. Nothing runs for a feed while its service and the contact with the leader stay as
//! they are.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::views::HealthQuery;
use agent_backend::{Backend, Call, Error, LazyAnswer, ReadOptions, Reuse};
use agent_runtime::limits::SUBSCRIBERS;
use agent_store::query::InstanceHealth;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::sleep;

use super::state::{Encoding, State};

/// How often a feed reads while this server is out of touch with the leader, since the age of its state then changes.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after each published change, so that a burst of changes becomes few messages.
const PAUSE: Duration = Duration::from_millis(10);

/// The latest result of a feed; `None` before the first read.
type Published = Option<Result<Arc<State>, Error>>;

/// The feeds of a server. Clones share them.
#[derive(Clone)]
pub struct Feeds {
    by_query: Arc<Mutex<HashMap<HealthQuery, watch::Sender<Published>>>>,
    views: Arc<Semaphore>,
    /// Limits the number of subscribers that are Consul clients. They are counted apart from Quorate clients, because a
    /// Consul client cannot fall back on a blocking query when it is refused.
    consul_subscribers: Arc<Semaphore>,
}

/// A subscriber's end of a feed. A slow subscriber skips intermediate states.
pub(super) struct Feed {
    states: watch::Receiver<Published>,
    _permit: OwnedSemaphorePermit,
}

impl Default for Feeds {
    fn default() -> Self {
        let permits = || Arc::new(Semaphore::new(SUBSCRIBERS.max()));
        Self { by_query: Arc::default(), views: permits(), consul_subscribers: permits() }
    }
}

impl Feeds {
    pub(super) fn join(&self, backend: &Backend, query: &HealthQuery, encoding: Encoding) -> Result<Feed, Error> {
        let permits = match encoding {
            Encoding::View => &self.views,
            Encoding::Consul => &self.consul_subscribers,
        };
        let _permit = Arc::clone(permits).try_acquire_owned().map_err(|_| {
            SUBSCRIBERS.reached();
            metrics::counter!("quorate.rpc.queries_refused").increment(1);
            Error::TooManyWaiting(SUBSCRIBERS.max())
        })?;
        let start = || {
            let states = watch::Sender::new(None);
            let reader = backend.as_agent().without_retries();
            backend.tasks().spawn("health feed", self.clone().run(reader, query.clone(), states.clone()));
            states
        };
        let mut states = self.by_query.lock().entry(query.clone()).or_insert_with(start).subscribe();
        states.mark_changed();
        Ok(Feed { states, _permit })
    }

    /// Publishes the states of the query until its last subscriber has gone.
    async fn run(self, backend: Backend, query: HealthQuery, states: watch::Sender<Published>) {
        let end = backend.tasks().token();
        let mut publishing = pin!(end.run_until_cancelled(publish(&backend, &query, &states)));
        loop {
            let has_ended = tokio::select! {
                _ = &mut publishing => true,
                () = states.closed() => false,
            };
            let mut by_query = self.by_query.lock();
            // Check again under the lock, because another subscriber may have joined in the meantime.
            if has_ended || states.is_closed() {
                by_query.remove(&query);
                return;
            }
        }
    }
}

impl Feed {
    pub(super) async fn next(&mut self) -> Result<Arc<State>, Error> {
        while self.states.changed().await.is_ok() {
            if let Some(published) = self.states.borrow_and_update().clone() {
                return published;
            }
        }
        Err(Error::Unreachable("this server is shutting down".to_owned()))
    }
}

async fn publish(backend: &Backend, query: &HealthQuery, states: &watch::Sender<Published>) {
    let Some(server) = backend.local_server() else { return };
    let watch = server.watch(query.topic());
    let mut last = None;
    loop {
        // Subscribed before the state is read, so that no change between the two is missed.
        let changed = watch.changed();
        // While this server defers to the leader, publish even an unchanged state: subscribers notice only at a
        // publication that they must stop using this server's state.
        let known = if backend.defers_to_leader() { None } else { last.as_deref() };
        if let Some(result) = read_changed(backend, query, ReadOptions::STALE, known).await.transpose() {
            states.send_replace(Some(result.clone()));
            let Ok(state) = result else { return };
            last = Some(state);
            sleep(PAUSE).await;
        }
        let is_in_touch = last.as_deref().is_some_and(State::is_in_touch);
        let contact_may_differ = async {
            sleep(RECHECK_INTERVAL).await;
            if is_in_touch {
                server.until_out_of_touch().await;
            }
        };
        tokio::select! {
            () = changed => {}
            () = contact_may_differ => {}
        }
    }
}

/// Reads the state of the query. Returns `None` if `last` is still current.
pub(super) fn read_changed<'a>(
    backend: &'a Backend,
    query: &'a HealthQuery,
    options: ReadOptions,
    last: Option<&'a State>,
) -> BoxFuture<'a, Result<Option<Arc<State>>, Error>> {
    match query {
        HealthQuery::Service(call) => read(backend, call, &call.service, options, last).boxed(),
        HealthQuery::Connect(call) => read(backend, call, &call.service, options, last).boxed(),
    }
}

async fn read(
    backend: &Backend,
    call: &impl Call<Reply = Vec<InstanceHealth>>,
    service: &str,
    options: ReadOptions,
    last: Option<&State>,
) -> Result<Option<Arc<State>>, Error> {
    let reply = backend.call_lazy(call, options, Reuse::NOTHING).await?;
    if last.is_some_and(|last| !last.differs_from(&reply)) {
        return Ok(None);
    }
    Ok(Some(Arc::new(State::new(service, reply.try_map(LazyAnswer::evaluate)?))))
}
