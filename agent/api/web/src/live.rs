//! The live stream of the pages: names what changed, at most once a second. The script then fetches its page again.
//!
//! One task watches the state for all users. It runs while a stream is open, and for a minute after each request for a
//! page, because a client agent learns about elections only while somebody watches its event bus.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, Consistency, ReadOptions, Reuse};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::list::{ListOf, ListQuery};
use agent_stream::{Bus, Filter, Item, Reader};
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName};
use axum::response::Response;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::stream::{self, BoxStream, StreamExt};
use parking_lot::Mutex;
use shared_events::{KINDS, Level};
use shared_time::Moment;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Context;

/// The topics that can change. Each page lists the topics that it shows.
const TOPICS: [&str; 8] = ["members", "raft", "replication", "catalog", "kv", "sessions", "events", "conditions"];

/// The least time between two reports.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long a first change waits for others that come with it.
const BURST: Duration = Duration::from_millis(50);
/// How long the watcher outlives the last request for a page.
const LEASE: Duration = Duration::from_secs(60);
/// How often the agents' conditions are read. The servers poll the agents at the same interval.
const CONDITIONS_PERIOD: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often an idle stream proves that the agent answers.
const ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const ALIVE: &str = "event: alive\ndata: .\n\n";

/// For each of [`TOPICS`], the number of its changes.
type Versions = [u64; TOPICS.len()];

#[derive(Clone)]
pub(super) struct Live {
    bus: Bus,
    backend: Backend,
    tasks: Tasks,
    versions: watch::Sender<Versions>,
    /// The change counters of the topics at the time when a page was last drawn. A new stream first reports what has
    /// changed since then.
    drawn: Arc<Mutex<Versions>>,
    /// Change counters that never advance. The streams of users who may see nothing follow these.
    silent: watch::Sender<Versions>,
    /// The time until which the watcher task runs even without open streams; `None` if it is not running.
    lease: Arc<Mutex<Option<Moment>>>,
}

impl Live {
    pub(super) fn new(agent: &Context) -> Self {
        let versions = watch::Sender::new(Versions::default());
        let silent = watch::Sender::new(Versions::default());
        let bus = agent.events.clone();
        let backend = agent.backend.clone();
        let tasks = agent.tasks.clone();
        Self { bus, backend, tasks, versions, drawn: Arc::default(), silent, lease: Arc::default() }
    }

    /// Keeps the watcher running and records the current versions. Call this before drawing a page.
    pub(super) fn begin_page(&self) {
        self.touch();
        *self.drawn.lock() = *self.versions.borrow();
    }

    /// Keeps the watcher running, and starts it if there is none.
    fn touch(&self) {
        if self.lease.lock().replace(clock::now() + LEASE).is_none() {
            let live = self.clone();
            let end = self.tasks.token();
            self.tasks.spawn("web changes", async move {
                end.run_until_cancelled(live.watch().boxed()).await;
            });
        }
    }

    /// Whether the watcher should stop because no stream is open and its lease has expired. The next request starts a
    /// new one.
    fn is_over(&self) -> bool {
        let mut lease = self.lease.lock();
        let is_over = self.versions.receiver_count() == 0 && lease.is_none_or(|until| until <= clock::now());
        if is_over {
            *lease = None;
        }
        is_over
    }

    async fn watch(self) {
        let mut changes = stream::select_all([
            events(self.bus.clone()),
            conditions(self.backend.clone()),
            reads(self.backend.clone(), ListOf::Problems, "catalog"),
            reads(self.backend.clone(), ListOf::Keys { prefix: String::new() }, "kv"),
            reads(self.backend.clone(), ListOf::Sessions, "sessions"),
        ]);
        let mut changed = [false; TOPICS.len()];
        let mut is_reported = true;
        let mut report_at = clock::now();
        loop {
            let wait = if is_reported { LEASE / 6 } else { report_at.since(clock::now()) };
            tokio::select! {
                Some(topics) = changes.next() => {
                    if std::mem::take(&mut is_reported) {
                        report_at = report_at.max(clock::now() + BURST);
                    }
                    for topic in topics {
                        changed[TOPICS.iter().position(|known| known == topic).unwrap_or(0)] = true;
                    }
                }
                () = tokio::time::sleep(wait) => {
                    if !is_reported {
                        self.versions.send_modify(|versions| {
                            versions.iter_mut().zip(&changed).for_each(|(count, changed)| *count += u64::from(*changed));
                        });
                        (changed, is_reported, report_at) = (Default::default(), true, clock::now() + INTERVAL);
                    }
                    if self.is_over() {
                        return;
                    }
                }
            }
        }
    }

    /// Opens a stream, which ends when the client is gone or `stop` is cancelled. Without `may_follow`, the stream
    /// reports only that the agent is alive.
    pub(super) fn open(&self, stop: CancellationToken, may_follow: bool) -> Response {
        let mut versions = if may_follow { self.versions.subscribe() } else { self.silent.subscribe() };
        if may_follow {
            self.touch();
        }
        let seen = if may_follow { *self.drawn.lock() } else { *versions.borrow() };
        if *versions.borrow_and_update() != seen {
            versions.mark_changed();
        }
        let chunks = stream::unfold((versions, seen, stop), |(mut versions, seen, stop)| async move {
            tokio::select! {
                changed = versions.changed() => changed.ok()?,
                () = stop.cancelled() => return None,
                () = tokio::time::sleep(ALIVE_INTERVAL) => return Some((ALIVE.to_owned(), (versions, seen, stop))),
            }
            let now = *versions.borrow_and_update();
            let names: Vec<_> = (0..TOPICS.len()).filter(|at| now[*at] != seen[*at]).map(|at| TOPICS[at]).collect();
            Some((format!("event: changed\ndata: {}\n\n", names.join(" ")), (versions, now, stop)))
        });
        let first = format!("retry: {}\n{ALIVE}", RETRY_DELAY.as_millis());
        let chunks = stream::iter([first]).chain(chunks).map(|text| Ok::<_, Infallible>(Bytes::from(text)));
        let mut response = Response::new(Body::from_stream(chunks));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        // Tells nginx and similar proxies not to buffer the response.
        headers.insert(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
        response
    }
}

/// The topics of the events on the bus.
fn events(bus: Bus) -> BoxStream<'static, &'static [&'static str]> {
    let next = |(bus, reader): (Bus, Option<Reader>)| async move {
        let mut reader = match reader {
            Some(reader) => reader,
            None => subscribe(&bus).await,
        };
        let topics: &[&str] = match reader.next().await? {
            Item::Frame(frame) => topics(&frame),
            Item::Lagged(_) => &TOPICS,
        };
        Some((topics, (bus, Some(reader))))
    };
    stream::unfold((bus, None), next).boxed()
}

/// Polls the conditions, which have no events. Reports when one begins or ends, or when the number of agents that have
/// reported changes.
fn conditions(backend: Backend) -> BoxStream<'static, &'static [&'static str]> {
    let next = |(backend, known): (Backend, Option<(usize, Vec<_>)>)| async move {
        loop {
            tokio::time::sleep(CONDITIONS_PERIOD).await;
            let Ok(all) = backend.conditions(false).await else { continue };
            let rows = all.conditions.into_iter().map(|it| (it.node, it.kind, it.subject));
            let current = Some((all.pending, rows.collect()));
            if current != known {
                return Some((&["conditions"][..], (backend, current)));
            }
        }
    };
    stream::unfold((backend, None), next).boxed()
}

async fn subscribe(bus: &Bus) -> Reader {
    loop {
        let kinds = KINDS.into_iter().filter(|kind| *kind != "log").collect();
        match bus.subscribe(Filter { kinds, level: Level::Error, node: None, own_only: false }, None) {
            Ok(subscription) => return subscription.reader,
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// Returns the topics that an event affects. The second line of the event's frame names its kind.
fn topics(frame: &[u8]) -> &'static [&'static str] {
    let kind = frame.split(|byte| *byte == b'\n').nth(1).and_then(|line| line.strip_prefix(b"event: "));
    match kind {
        Some(b"member") => &["members", "events"],
        Some(b"raft" | b"election") => &["raft", "events"],
        Some(b"replication") => &["replication"],
        _ => &["events"],
    }
}

/// Reports `topic` whenever this list of the state changes. Reads none of its rows.
fn reads(backend: Backend, of: ListOf, topic: &'static str) -> BoxStream<'static, &'static [&'static str]> {
    let topics = TOPICS.iter().position(|known| *known == topic).map_or(&TOPICS[..0], |at| &TOPICS[at..=at]);
    let query = ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: 0 };
    let next = move |(backend, query, known): (Backend, ListQuery, Option<u64>)| async move {
        let mut known = known;
        loop {
            let min_index = known.unwrap_or(0);
            let options = ReadOptions { consistency: Consistency::Stale, min_index, ..ReadOptions::default() };
            match backend.call_lazy(&query, options, Reuse::NOTHING).await {
                Ok(reply) if known.replace(reply.index).is_some_and(|known| known != reply.index) => {
                    return Some((topics, (backend, query, known)));
                }
                Ok(_) => {}
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    };
    stream::unfold((backend, query, None), next).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_of_an_event_is_one_that_pages_know() {
        for kind in KINDS {
            let frame = format!("id: b0-1\nevent: {kind}\ndata: {{}}\n\n");
            assert!(topics(frame.as_bytes()).iter().all(|topic| TOPICS.contains(topic)), "{kind}");
        }
        assert_eq!(topics(b"id: b0-1\nevent: member\ndata: {}\n\n"), ["members", "events"]);
    }
}
