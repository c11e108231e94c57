//! The agent cache: the answers that a client has, and those that any agent keeps for `?cached`.
//!
//! A subscription keeps the answer of one request and token current; without one, each read revalidates it. The answer
//! counts while the token has the permissions with which it was read.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::Read;
use agent_backend::{Backend, Call, Error, JITTER_FRACTION, PROBE_WAIT, ReadOptions, Reply};
use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};

use crate::revalidation::{CacheControl, Slot, count_read, survives};
use crate::store::{Key, Store, Visit, list_weight};
use crate::subscriptions::{FAILURE_PAUSE, Frequency, State, States, Subscriptions};
use crate::{Answer, ConditionalRead};

/// A reply, and where it came from.
#[derive(Clone)]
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

/// The outcome of a blocking query on a view.
pub enum Viewed {
    Answer(Reply<Answer>),
    /// The query goes to the servers, with the rest of its wait.
    AskServers {
        wait: Duration,
    },
}

/// The agent cache. Clones share it.
#[derive(Clone, Default)]
pub struct AgentCache(pub(crate) Arc<Shared>);

#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) has_views: bool,
}

impl AgentCache {
    /// `has_views`: this is a client with `use_streaming_backend`.
    pub fn new(has_views: bool) -> Self {
        Self(Arc::new(Shared { has_views, ..Shared::default() }))
    }

    /// Begins a read from the servers, for which they send only what the cache lacks.
    pub fn begin_read<C: Read>(&self, backend: &Backend, call: &C) -> ConditionalRead<'_> {
        self.0.store.begin(backend, call)
    }

    pub(crate) async fn read<C: Call>(
        &self,
        backend: &Backend,
        call: &C,
        options: ReadOptions,
    ) -> Result<Reply<Answer>, Error> {
        let read = self.begin_read(backend, call);
        let reply = backend.call_lazy(call, options, read.reuse()).await?;
        read.complete(reply).await
    }

    /// Reads from the agent cache, and adds the call to it. Consul: such a read is always stale.
    pub async fn call<C: Call>(
        &self,
        backend: &Backend,
        call: &C,
        options: ReadOptions,
    ) -> Result<Cached<Answer>, Error> {
        let mut cached = self.current(backend, call).await?;
        let index = cached.reply.index;
        if index <= options.min_index {
            cached = Cached { age: None, ..self.after_change(backend, call, index, options).boxed().await? };
        }
        count_read(cached.age.is_some());
        Ok(cached)
    }

    async fn current<C: Call>(&self, backend: &Backend, call: &C) -> Result<Cached<Answer>, Error> {
        let slot = Slot::new(self, backend, Key::of_call(backend, call)).await?;
        // The state is read first, since a subscription stores an answer before it publishes it.
        let state = self.0.subscriptions.find(&slot.key).map(|states| states.borrow().clone());
        let Visit { last, reads, is_first } = slot.visit::<Cached<Answer>>();
        match (state, &last) {
            (Some(State::Current(cached)), Some(_)) => return Ok(Cached { age: Some(Duration::ZERO), ..cached }),
            // A blocking query has started this view, and its server follows the token's permissions.
            (Some(State::Current(cached)), None) if cached.is_streamed && is_first => {
                slot.put(cached.clone(), list_weight(&cached.reply.answer));
                return Ok(cached);
            }
            (Some(State::Moving | State::Down(_)), Some(last)) => {
                return Ok(Cached { age: Some(last.age()), ..last.value.clone() });
            }
            (Some(State::Starting) | None, _) => {}
            (Some(_), None) => self.0.subscriptions.remove(&slot.key),
        }
        let states = self.subscribe(backend, call, &slot.key, reads);
        let fetch = self.clone().first_answer(backend.clone(), call.clone(), states);
        let weigh = |cached: &Cached<Answer>| list_weight(&cached.reply.answer);
        let (cached, age) = slot.revalidate(backend, last, CacheControl::ONLY_IF_ERROR, fetch, weigh).await?;
        Ok(Cached { age, ..cached })
    }

    /// The first answer of a subscription, or else that of a read.
    fn first_answer<C: Call>(
        self,
        backend: Backend,
        call: C,
        states: Option<States>,
    ) -> BoxFuture<'static, Result<Cached<Answer>, Error>> {
        Box::pin(async move {
            if let Some(mut states) = states {
                let first = states.wait_for(|state| !matches!(state, State::Starting)).await.map(|it| it.clone());
                match first {
                    Ok(State::Current(cached)) => return Ok(cached),
                    Ok(State::Down(Some(error))) => return Err(error),
                    _ => {}
                }
            }
            Ok(Cached::new(self.read(&backend, &call, ReadOptions::STALE).await?, None))
        })
    }

    /// Waits until the answer, which has `index`, has changed for a blocking query.
    async fn after_change<C: Call>(
        &self,
        backend: &Backend,
        call: &C,
        index: u64,
        options: ReadOptions,
    ) -> Result<Cached<Answer>, Error> {
        let limit = if index < options.min_index { backend.older_state_wait() } else { None };
        let wait = backend.options().wait(options.wait).min(limit.unwrap_or(Duration::MAX));
        let until = clock::now() + wait;
        // A lower index counts as a change too, because the index goes back when servers with an older state take over.
        let unchanged = index..=options.min_index;
        let has_changed = |state: &State| matches!(state, State::Current(it) if !unchanged.contains(&it.reply.index));
        let has_waited = match self.0.subscriptions.find(&Key::of_call(backend, call)) {
            Some(mut states) => timeout(wait, states.wait_for(has_changed)).await.map_or(true, |it| it.is_ok()),
            None => false,
        };
        if !has_waited {
            let wait = until.since(clock::now()).max(PROBE_WAIT);
            let rest = ReadOptions { min_index: options.min_index, wait, ..ReadOptions::STALE };
            if let Err(error) = self.read(backend, call, rest).await {
                if !survives(backend, &error) {
                    return Err(error);
                }
                sleep(until.since(clock::now()).min(FAILURE_PAUSE)).await;
            }
        }
        // This resolves the token again, which may have been deleted during the wait.
        self.current(backend, call).await
    }

    /// Answers a blocking query from a view. A view has no errors: where it cannot answer, the caller asks the servers.
    pub async fn block_on_view<C: Call>(&self, backend: &Backend, call: &C, options: ReadOptions) -> Viewed {
        let mut once = Frequency::default();
        once.count();
        let subscribe = |_| {
            let states = self.subscribe(backend, call, &Key::of_call(backend, call), once);
            if states.is_none() {
                metrics::counter!("quorate.views.over_limit").increment(1);
            }
            states
        };
        let Some(mut states) = self.view_query(backend, call).and_then(subscribe) else {
            return Viewed::AskServers { wait: options.wait };
        };
        let wait = backend.options().wait(options.wait);
        let until = clock::now() + wait;
        let jitter = (wait / JITTER_FRACTION).mul_f64(SmallRng::from_os_rng().random());
        if timeout(wait + jitter, until_view_passes(&mut states, backend, options.min_index)).await == Ok(None) {
            return Viewed::AskServers { wait: until.since(clock::now()).max(PROBE_WAIT) };
        }
        let last = states.borrow().streamed().cloned();
        match last {
            // The view's server may be a follower that lags behind the index that the caller has from the leader. The
            // servers are asked in that case.
            Some(reply) if reply.known_leader && reply.index >= options.min_index => Viewed::Answer(reply),
            _ => Viewed::AskServers { wait: PROBE_WAIT },
        }
    }
}

/// Waits until a view has passed `min_index`. None if the view is closed, or may never reach that index.
async fn until_view_passes(states: &mut States, backend: &Backend, min_index: u64) -> Option<()> {
    let first = index_of_view(states).await?;
    if first < min_index && backend.older_state_wait().is_some() {
        return None;
    }
    let unchanged = first..=min_index;
    while unchanged.contains(&index_of_view(states).await?) {
        states.changed().await.ok()?;
    }
    Some(())
}

async fn index_of_view(states: &mut States) -> Option<u64> {
    let state = states.wait_for(|state| !matches!(state, State::Starting | State::Moving)).await.ok()?;
    state.streamed().map(|reply| reply.index)
}
