//! The live stream of the pages: sends the version of what the agent knows, which each page has too. The script fetches
//! its page again if the two differ.
//!
//! There is one version for all pages, so that none can miss a change that it shows. It advances at most once a second,
//! and at least once in [`PERIOD`], for what nothing reports: other datacenters, expiry, a client's cached permissions.
//!
//! One task watches for all users. It runs for a minute after each use of the version, because a client agent learns
//! about elections only while somebody watches its event bus.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, Consistency, ReadOptions, Reuse};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::list::{ListOf, ListQuery};
use agent_stream::{Bus, Filter};
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::stream::{self, StreamExt};
use parking_lot::Mutex;
use shared_events::{KINDS, Level};
use shared_time::Moment;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Context;
use super::reader::Reader;

/// The least time between two versions.
const INTERVAL: Duration = Duration::from_secs(1);
/// The most time between two versions, and between two events of a stream, which prove that the agent answers.
const PERIOD: Duration = Duration::from_secs(10);
/// How long a first change waits for others that come with it.
const BURST: Duration = Duration::from_millis(50);
/// How long the watcher outlives the last use of the version.
const LEASE: Duration = Duration::from_secs(60);
/// How often the agents' conditions are read. The servers poll the agents at the same interval.
const CONDITIONS_PERIOD: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The version of the pages, as one reader gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    Current(i64),
    /// No server has told the reader's permissions yet.
    Unresolved,
    /// The reader must sign in to learn when something changes.
    Withheld,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Current(number) => number.fmt(f),
            Self::Unresolved => f.write_str("unresolved"),
            Self::Withheld => f.write_str("withheld"),
        }
    }
}

#[derive(Clone)]
pub(super) struct Live {
    bus: Bus,
    backend: Backend,
    tasks: Tasks,
    number: watch::Sender<i64>,
    /// The time until which the watcher runs; `None` if it is not running.
    lease: Arc<Mutex<Option<Moment>>>,
}

impl Live {
    pub(super) fn new(agent: &Context) -> Self {
        Self {
            bus: agent.events.clone(),
            backend: agent.backend.clone(),
            tasks: agent.tasks.clone(),
            // The numbers start at the time, so that they differ from those before a restart.
            number: watch::Sender::new(clock::wall().micros()),
            lease: Arc::default(),
        }
    }

    /// Returns the number of the current version, and keeps the watcher running. Call this before reading any state.
    pub(super) fn number(&self) -> i64 {
        if self.lease.lock().replace(clock::now() + LEASE).is_none() {
            let live = self.clone();
            let end = self.tasks.token();
            self.tasks.spawn("web changes", async move {
                end.run_until_cancelled(live.watch().boxed()).await;
            });
        }
        *self.number.borrow()
    }

    async fn watch(self) {
        let changed = Notify::new();
        let list = |of| watch_list(&self.backend, of, &changed);
        tokio::select! {
            () = self.advance(&changed) => {}
            () = watch_events(&self.bus, &changed) => {}
            () = watch_conditions(&self.backend, &changed) => {}
            () = list(ListOf::Problems) => {}
            () = list(ListOf::Keys { prefix: String::new() }) => {}
            () = list(ListOf::Sessions) => {}
        }
    }

    /// Advances the version until the lease has expired.
    async fn advance(&self, changed: &Notify) {
        while self.lease.lock().take_if(|until| *until <= clock::now()).is_none() {
            let _ = timeout(PERIOD - INTERVAL, changed.notified()).await;
            sleep(BURST).await;
            // This version includes the rest of the burst.
            changed.notified().now_or_never();
            self.number.send_modify(|number| *number += 1);
            sleep(INTERVAL - BURST).await;
        }
    }
}

/// Opens a stream, which ends when the client is gone or `stop` is cancelled. It resolves the reader's token again for
/// each event, so it follows changes exactly while the token may.
pub(super) fn stream(reader: Reader, stop: CancellationToken) -> Response {
    let event = |reader: &Reader| format!("data: {}\n\n", reader.version());
    let first = format!("retry: {}\n{}", RETRY_DELAY.as_millis(), event(&reader));
    let others = stream::unfold(reader, move |reader| async move {
        let mut numbers = reader.web.live.number.subscribe();
        match reader.version() {
            Version::Current(sent) => drop(timeout(PERIOD, numbers.wait_for(|number| *number != sent)).await),
            Version::Unresolved => sleep(RETRY_DELAY).await,
            Version::Withheld => sleep(PERIOD).await,
        }
        let reader = reader.renew().await;
        Some((event(&reader), reader))
    });
    let chunks = stream::iter([first]).chain(others).take_until(stop.cancelled_owned());
    let mut response = Response::new(Body::from_stream(chunks.map(Ok::<_, Infallible>)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    // Tells nginx and similar proxies not to buffer the response.
    headers.insert(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
    response
}

/// Reports the events on the bus. Those of replication stand for any write, such as one of ACLs.
async fn watch_events(bus: &Bus, changed: &Notify) {
    loop {
        let kinds = KINDS.into_iter().filter(|kind| *kind != "log").collect();
        let filter = Filter { kinds, level: Level::Error, node: None, own_only: false };
        if let Ok(mut reader) = bus.subscribe(filter, None).map(|subscription| subscription.reader) {
            while reader.next().await.is_some() {
                changed.notify_one();
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Polls the conditions, which have no events. Reports when one begins or ends, or when the number of agents that have
/// reported changes.
async fn watch_conditions(backend: &Backend, changed: &Notify) {
    let mut known = None;
    loop {
        sleep(CONDITIONS_PERIOD).await;
        let Ok(all) = backend.conditions(false).await else { continue };
        let rows: Vec<_> = all.conditions.into_iter().map(|it| (it.node, it.kind, it.subject)).collect();
        let current = Some((all.pending, rows));
        if current != known {
            known = current;
            changed.notify_one();
        }
    }
}

/// Reports when a list of the state changes, and when the servers begin or cease to answer. Reads none of its rows.
async fn watch_list(backend: &Backend, of: ListOf, changed: &Notify) {
    let query = ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: 0 };
    let mut known = None;
    loop {
        let min_index = known.unwrap_or(0);
        let options = ReadOptions { consistency: Consistency::Stale, min_index, ..ReadOptions::default() };
        let index = backend.call_lazy(&query, options, Reuse::NOTHING).await.ok().map(|reply| reply.index);
        if index != known {
            known = index;
            changed.notify_one();
        }
        if known.is_none() {
            sleep(RETRY_DELAY).await;
        }
    }
}
