//! The task that keeps the answer of one query and token current: by a `view` where the servers stream it, and
//! otherwise by blocking conditional reads. The `machine` makes its decisions, and readers see its `state`. It ends when
//! its entry drops its [`Subscription`].

pub(crate) mod connection;
pub(crate) mod machine;
pub(crate) mod source;
pub(crate) mod state;
#[cfg(test)]
mod tests;
mod view;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::views::HealthQuery;
use agent_backend::{Backend, ReadOptions, TokenChanges, Waiter};
use agent_runtime::clock;
use agent_runtime::limits::SUBSCRIPTIONS;
use futures_util::future::OptionFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::sleep;

use self::machine::{Effect, Facts, Input, Machine, Work};
use self::source::Source;
use self::state::State;
use self::view::View;
use crate::cached_reads::{count_fetch_error, survives};
use crate::entry::Entry;
use crate::readers::{States, Subscription};
use crate::{Cached, Query};

/// The approximate memory of a subscription with its task, and what a blocking query at another agent adds to that.
const SUBSCRIPTION_BYTES: usize = 4_608;
const REMOTE_QUERY_BYTES: usize = 5_632;

struct Feed {
    query: Query,
    token: Arc<str>,
    backend: Backend,
    source: Box<dyn Source>,
    states: States,
}

/// The sources of a feed's inputs that its work opens and closes.
struct Inputs<'a> {
    work: BoxStream<'a, Input>,
    view: Option<View>,
    /// Open while the feed polls.
    token: Option<TokenChanges>,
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
            self.cache.crowding.notify_one();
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
            }
            feed.change(|entry| entry.readers.end_feed(&feed.token));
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
        let mut machine = Machine::new(clock::now(), rand::make_rng());
        let mut inputs = Inputs { work: stream::pending().boxed(), view: None, token: None };
        let mut crowded = pin!(self.query.cache.crowding.notified());
        let may_stream =
            self.query.cache.has_views && !self.backend.is_remote() && self.source.health_query().is_some();
        let mut input = Input::Deadline;
        while let Some(effects) = self.facts(may_stream).map(|facts| machine.step(input, &facts)) {
            for effect in effects {
                match effect {
                    Effect::Publish(state) => self.publish(state, &mut inputs),
                    Effect::Begin(work) => self.begin(work, &mut inputs),
                    Effect::Demote(server) => self.backend.demote_server(server),
                    Effect::LeaveOutdated(server) => self.backend.leave_outdated_server(server).await,
                    Effect::CloseView => {
                        inputs.view = None;
                        metrics::counter!("quorate.views.failed").increment(1);
                    }
                    Effect::CountFailure => count_fetch_error(),
                    Effect::DropReader => self.change(|entry| entry.readers.remove(&self.token)),
                    Effect::End => return,
                }
            }
            let time_left = machine.deadline().map(|deadline| deadline.since(clock::now()));
            input = tokio::select! {
                biased;
                Some(input) = inputs.work.next() => input,
                Some(()) = OptionFuture::from(time_left.map(sleep)) => Input::Deadline,
                Some(()) = OptionFuture::from(inputs.token.as_mut().map(TokenChanges::next)) => Input::TokenChanged,
                Some(Ok(())) = OptionFuture::from(inputs.view.as_mut().map(|it| it.arrivals.changed())) => {
                    Input::ServerArrived
                }
                () = &mut crowded => {
                    crowded.set(self.query.cache.crowding.notified());
                    Input::Crowded
                }
            };
        }
    }

    /// None: the entry has dropped this subscription.
    fn facts(&self, may_stream: bool) -> Option<Facts> {
        let Self { query, token, backend, .. } = self;
        let view_servers = if may_stream { backend.view_servers() } else { Vec::new() };
        let refresh_rate = backend.call_limits().cache_refresh;
        query.inspect(|Entry { readers, .. }| {
            let wanted_until = readers.subscriptions.get(token)?.wanted_until;
            let read_at = readers.by_token.get(token).map(|reader| reader.read_at);
            Some(Facts {
                now: clock::now(),
                view_servers,
                has_reader: read_at.is_some(),
                used_until: wanted_until.max(read_at.unwrap_or_default()),
                has_room: query.has_room(readers.subscriptions.len() - 1),
                token_ttl: backend.token_ttl(),
                is_remote: backend.is_remote(),
                refresh_rate,
            })
        })?
    }

    fn publish(&self, state: State, inputs: &mut Inputs<'_>) {
        if state.streamed().is_some() {
            inputs.token = None;
        }
        self.change(|entry| entry.publish(self.query.cache.row_key, &self.token, state));
    }

    fn begin<'a>(&'a self, work: Work, inputs: &mut Inputs<'a>) {
        if matches!(work, Work::Read | Work::Block { .. }) {
            inputs.token.get_or_insert_with(|| self.backend.token_changes());
        }
        inputs.work = match work {
            Work::Nothing => stream::pending().boxed(),
            Work::Subscribe(server) => inputs.view.get_or_insert_with(|| View::new(self)).subscribe(self, server),
            Work::Read => self.read(None).into_stream().boxed(),
            Work::Block { wait } => self.read(Some(wait)).into_stream().boxed(),
        };
    }

    /// Reads the answer once; with a `wait`, after it has changed.
    async fn read(&self, wait: Option<Duration>) -> Input {
        let Self { query, backend, source, states, .. } = self;
        let current = states.borrow().current().map(|it| (it.reply.index, it.reply.answer.clone()));
        let result = if let (Some((min_index, answer)), Some(wait)) = (current, wait) {
            let backend = backend.without_retries().for_waiter(Waiter::Cache);
            let options = ReadOptions { min_index, wait, ..ReadOptions::STALE };
            source.ask(&backend, query.begin_read_after(&answer), options).await
        } else {
            source.ask(backend, query.begin_read(), ReadOptions::STALE).await
        };
        match result {
            Ok(reply) => Input::Answer(Cached::new(reply, None)),
            Err(error) => Input::ReadFailed { survives: survives(backend, &error), error },
        }
    }

    /// Changes the entry, unless that has dropped this subscription, which may be for the token's former permissions.
    fn change(&self, change: impl FnOnce(&mut Entry)) {
        let is_subscribed = || self.states.has_changed().is_ok();
        if is_subscribed() {
            self.query.change(|entry| is_subscribed().then(|| change(entry)));
        }
    }
}
