//! Numbers events, buffers the latest ones and the snapshot, and sends them to subscribers, each with a bounded
//! queue. The pump and the relay publish; the stream endpoint and other agents subscribe. A frame is the text
//! of one server-sent event, which HTTP and RPC carry alike.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use agent_runtime::limits::EVENT_STREAMS;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use shared_events::{
    Body, Event, EventId, Framing, LAGGED, Level, LogEvent, Origin, RESET, RaftEvent, Role, SNAPSHOT_END,
};
use shared_time::WallTime;
use tokio::sync::{Notify, mpsc, watch};

use super::snapshot::{self, Change, Key};

/// The most events that are buffered for readers that resume a stream.
pub const RING_EVENTS_MAX: usize = 10_000;
/// The size of the separate buffer for log lines, which are frequent and would displace elections from the ring. As
/// many debug lines are kept in a further buffer, so that they do not displace the warnings that the doctor reads.
pub const LOG_LINES_MAX: usize = 2_000;
/// The size of the separate buffer for the events of sessions and locks.
pub const LOCK_EVENTS_MAX: usize = 2_000;
/// The kinds of events that go to the buffer for sessions and locks.
const LOCK_KINDS: [&str; 2] = ["session", "lock"];
/// The most finished elections that are kept in the event stream's snapshot.
const ELECTIONS_MAX: usize = 100;
/// Queue length of a reader. Events that exceed it are dropped and counted.
const READER_QUEUE_MAX: usize = 1_024;
/// Agents whose relayed events are deduplicated; a cluster has far fewer servers.
const ORIGINS_MAX: usize = 256;

/// One event, encoded once for all readers.
#[derive(Debug)]
struct Frame {
    seq: u64,
    kind: &'static str,
    node: String,
    /// The level of a log line; none for other events.
    level: Option<Level>,
    /// The event originates from another agent.
    relayed: bool,
    text: Bytes,
}

/// Encodes an event as a frame of server-sent events.
pub fn frame_of(event: &Event) -> Bytes {
    // Serialization cannot fail: events are maps with text keys and plain values.
    let data = serde_json::to_string(event).unwrap_or_default();
    // Use `concat`, which allocates the exact size, because the event buffers keep this allocation. `format!` would
    // double its capacity for the last piece.
    Bytes::from(["id: ", &event.id.to_string(), "\nevent: ", event.body.kind(), "\ndata: ", &data, "\n\n"].concat())
}

/// Decodes the event in a frame. Returns `None` for control frames such as `snapshot-end`, `reset` and `lagged`.
pub fn event_in(frame: &[u8]) -> Option<Event> {
    let data = frame.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(b"data: "))?;
    serde_json::from_slice(data).ok()
}

impl Frame {
    /// Decodes the frame's event, since the buffers keep only its text.
    fn event(&self) -> Option<Event> {
        event_in(&self.text)
    }
}

/// Why a reader cannot resume after an event. The reader gets this text in a `reset` frame, followed by a snapshot.
#[derive(Debug, thiserror::Error)]
enum ResumeError {
    #[error("the event ID belongs to another agent or to an earlier run of this one")]
    OtherBoot,
    #[error("the event ID is newer than the last event")]
    InTheFuture,
    #[error("the events after that ID are no longer buffered")]
    NotBuffered,
}

/// Origin and time of an event, and the node that it concerns.
struct Header {
    origin: Origin,
    at: WallTime,
    node: String,
}

/// Selects the events of a stream.
#[derive(Clone, Debug)]
pub struct Filter {
    pub kinds: BTreeSet<&'static str>,
    /// The minimum level of log lines.
    pub level: Level,
    pub node: Option<String>,
    /// Excludes relayed events. Servers subscribe to each other like this, since each gets every event from its
    /// origin.
    pub own_only: bool,
}

impl Filter {
    fn matches(&self, frame: &Frame) -> bool {
        self.kinds.contains(frame.kind)
            && !(self.own_only && frame.relayed)
            && frame.level.is_none_or(|level| level >= self.level)
            && self.node.as_ref().is_none_or(|node| *node == frame.node)
    }
}

/// An item of the stream: encoded server-sent events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    Frame(Bytes),
    /// Number of events that this reader lost because its queue was full.
    Lagged(u64),
}

/// An open stream: the frames to send first (snapshot or missed events), and the reader of live events.
pub struct Subscription {
    pub frames: Vec<Bytes>,
    pub reader: Reader,
}

/// The limit of open streams is reached. Retry when a stream has ended.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many event streams: {} are open", EVENT_STREAMS.max())]
pub struct TooManyReaders;

/// The sending side of a [`Reader`].
struct Subscriber {
    id: u64,
    filter: Filter,
    queue: mpsc::Sender<Item>,
    missed: Arc<AtomicU64>,
}

struct Inner {
    last_seq: u64,
    ring: VecDeque<Arc<Frame>>,
    lines: VecDeque<Arc<Frame>>,
    debug_lines: VecDeque<Arc<Frame>>,
    locks: VecDeque<Arc<Frame>>,
    snapshot: BTreeMap<Key, Arc<Frame>>,
    subscribers: Vec<Subscriber>,
    next_subscriber: u64,
    /// For each agent whose events are relayed: its boot ID, and the sequence number of its last event of each kind.
    relayed: BTreeMap<String, (String, BTreeMap<&'static str, u64>)>,
}

/// The event bus of an agent. Clones share its state.
#[derive(Clone)]
pub struct Bus {
    node: Arc<str>,
    boot: Arc<str>,
    inner: Arc<Mutex<Inner>>,
    log_level: Arc<LogLevel>,
    /// Number of open streams that include relayed events.
    reader_count: watch::Sender<usize>,
}

/// Number of readers for each log level, from which the pump derives the level that it subscribes to.
#[derive(Default)]
struct LogLevel {
    readers: [AtomicUsize; 5],
    changed: Notify,
}

impl Bus {
    /// Creates the bus. `boot` is a random hexadecimal ID of this run of the process.
    pub fn new(node: &str, boot: &str) -> Self {
        let inner = Inner {
            last_seq: 0,
            ring: VecDeque::new(),
            lines: VecDeque::new(),
            debug_lines: VecDeque::new(),
            locks: VecDeque::new(),
            snapshot: BTreeMap::new(),
            subscribers: Vec::new(),
            next_subscriber: 0,
            relayed: BTreeMap::new(),
        };
        Self {
            node: node.into(),
            boot: boot.into(),
            inner: Arc::new(Mutex::new(inner)),
            log_level: Arc::new(LogLevel::default()),
            reader_count: watch::Sender::new(0),
        }
    }

    /// The local node.
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Number of open streams that include relayed events. Subscriptions by other servers do not count.
    pub fn watch_reader_count(&self) -> watch::Receiver<usize> {
        self.reader_count.subscribe()
    }

    /// Number of open streams.
    pub fn reader_count(&self) -> usize {
        self.lock().subscribers.len()
    }

    /// Numbers the event, buffers it, and sends it to every subscribed reader. Never waits.
    pub fn publish(&self, at: WallTime, body: Body) {
        let node = snapshot::subject_node(&body).unwrap_or_else(|| self.node.to_string());
        self.publish_about(at, node, body);
    }

    /// Like [`Self::publish`], for an event that does not contain the node that it concerns.
    pub fn publish_about(&self, at: WallTime, node: String, body: Body) {
        let mut inner = self.lock();
        let seq = inner.last_seq + 1;
        let origin = Origin { node: self.node.to_string(), boot: self.boot.to_string(), seq };
        self.append(&mut inner, &Header { origin, at, node }, body);
    }

    /// Publishes an event of another agent with its original origin. Duplicates are ignored.
    pub fn relay(&self, event: Event) {
        let Event { origin, time, node, body, .. } = event;
        let mut inner = self.lock();
        if *origin.node != *self.node && inner.record_if_new(&origin, body.kind()) {
            self.append(&mut inner, &Header { origin, at: time, node }, body);
        }
    }

    /// Removes from the snapshot the Raft state of each other agent for whose node name `is_present` returns false.
    pub fn retain_raft_states(&self, is_present: impl Fn(&str) -> bool) {
        self.lock().snapshot.retain(|key, _| !matches!(key, Key::PeerRaft(node) if !is_present(node)));
    }

    fn append(&self, inner: &mut Inner, header: &Header, body: Body) {
        inner.last_seq += 1;
        let seq = inner.last_seq;
        let relayed = header.origin.boot != *self.boot;
        let change = snapshot::change(&body, relayed.then_some(header.origin.node.as_str()));
        if !relayed && matches!(&body, Body::Raft(RaftEvent::State(state)) if state.role != Role::Leader) {
            // This server is not the leader, so drop its reports of replication progress from the snapshot. Agents that
            // import them later would otherwise replace the current leader's reports with them.
            inner.snapshot.retain(|key, frame| frame.relayed || !matches!(key, Key::Progress(_)));
        }
        let frame = self.frame(seq, header, body);
        match change {
            Change::None => {}
            Change::Set(key, body) => {
                let state = self.frame(seq, header, body);
                inner.snapshot.insert(key, state);
                inner.limit_elections();
            }
            Change::Remove(key) => {
                inner.snapshot.remove(&key);
            }
        }
        let (buffer, limit) = match frame.level {
            Some(Level::Trace | Level::Debug) => (&mut inner.debug_lines, LOG_LINES_MAX),
            Some(_) => (&mut inner.lines, LOG_LINES_MAX),
            None if LOCK_KINDS.contains(&frame.kind) => (&mut inner.locks, LOCK_EVENTS_MAX),
            None => (&mut inner.ring, RING_EVENTS_MAX),
        };
        if buffer.len() == limit {
            buffer.pop_front();
        }
        buffer.push_back(Arc::clone(&frame));
        for subscriber in inner.subscribers.iter().filter(|l| l.filter.matches(&frame)) {
            subscriber.try_send(&frame);
        }
    }

    /// Opens a stream. Without `since` it starts with the snapshot. With `since` it starts with the events after
    /// that ID or, if these are no longer buffered, with `reset` and the snapshot.
    pub fn subscribe(&self, filter: Filter, since: Option<&EventId>) -> Result<Subscription, TooManyReaders> {
        let mut inner = self.lock();
        if inner.subscribers.len() >= EVENT_STREAMS.max() {
            EVENT_STREAMS.reached();
            return Err(TooManyReaders);
        }
        let frames = match since {
            None => self.snapshot_frames(&inner, &filter),
            Some(id) => match self.resume(&inner, &filter, id) {
                Ok(frames) => frames,
                Err(reason) => {
                    // The `reset` frame has the ID `<boot>-0`, so that a reader that loses the connection before the
                    // snapshot has arrived starts over.
                    let mut frames = vec![self.framing(
                        RESET,
                        0,
                        &Framing { reason: Some(reason.to_string()), ..Framing::default() },
                    )];
                    frames.extend(self.snapshot_frames(&inner, &filter));
                    frames
                }
            },
        };
        let (tx, rx) = mpsc::channel(READER_QUEUE_MAX);
        let missed = Arc::new(AtomicU64::new(0));
        let id = inner.next_subscriber;
        inner.next_subscriber += 1;
        let log_level = filter.kinds.contains("log").then_some(filter.level);
        let is_counted = !filter.own_only;
        inner.subscribers.push(Subscriber { id, filter, queue: tx, missed: Arc::clone(&missed) });
        drop(inner);
        if let Some(level) = log_level {
            self.log_level.readers[level as usize].fetch_add(1, Ordering::Relaxed);
            self.log_level.changed.notify_one();
        }
        if is_counted {
            self.reader_count.send_modify(|readers| *readers += 1);
        }
        Ok(Subscription { frames, reader: Reader { bus: self.clone(), id, queue: rx, missed, log_level, is_counted } })
    }

    /// Returns the state events that a new stream would start with, in order, but only those whose key `is_wanted`.
    pub fn state(&self, is_wanted: impl Fn(&Key) -> bool) -> Vec<Event> {
        let inner = self.lock();
        let mut frames: Vec<_> = inner.snapshot.iter().filter(|(key, _)| is_wanted(key)).map(|(_, it)| it).collect();
        frames.sort_by_key(|frame| frame.seq);
        let frames: Vec<_> = frames.into_iter().cloned().collect();
        drop(inner);
        frames.iter().filter_map(|frame| frame.event()).collect()
    }

    /// The buffered events that the filter admits, newest first. Each is decoded when it is taken.
    pub fn newest(&self, filter: &Filter) -> impl Iterator<Item = Event> + use<> {
        self.buffered(filter).into_iter().rev().filter_map(|frame| frame.event())
    }

    /// The frames of the last `count` buffered events that the filter admits, oldest first.
    pub fn past(&self, filter: &Filter, count: usize) -> Vec<Bytes> {
        let frames = self.buffered(filter);
        frames.iter().skip(frames.len().saturating_sub(count)).map(|frame| frame.text.clone()).collect()
    }

    fn buffered(&self, filter: &Filter) -> Vec<Arc<Frame>> {
        let inner = self.lock();
        let mut frames: Vec<_> = inner
            .ring
            .iter()
            .chain(&inner.lines)
            .chain(&inner.debug_lines)
            .chain(&inner.locks)
            .filter(|frame| filter.matches(frame))
            .cloned()
            .collect();
        drop(inner);
        frames.sort_by_key(|frame| frame.seq);
        frames
    }

    /// The level of log lines that the pump must subscribe to: the lowest of any reader, and at least `INFO`.
    pub fn log_level(&self) -> Level {
        let lowest = [Level::Trace, Level::Debug]
            .into_iter()
            .find(|level| self.log_level.readers[*level as usize].load(Ordering::Relaxed) > 0);
        lowest.unwrap_or(Level::Info)
    }

    /// Waits until [`Bus::log_level`] may have changed.
    pub async fn log_level_changed(&self) {
        self.log_level.changed.notified().await;
    }

    /// Encodes a `lagged` frame.
    pub fn lagged_frame(&self, missed: u64) -> Bytes {
        let last = self.lock().last_seq;
        self.framing(LAGGED, last, &Framing { missed: Some(missed), ..Framing::default() })
    }

    fn snapshot_frames(&self, inner: &Inner, filter: &Filter) -> Vec<Bytes> {
        // Send the frames in the order of their sequence numbers, so that a reader that loses the connection within the
        // snapshot can resume.
        let mut frames: Vec<_> = inner.snapshot.values().filter(|f| filter.matches(f)).collect();
        frames.sort_by_key(|frame| frame.seq);
        let mut texts: Vec<_> = frames.into_iter().map(|frame| frame.text.clone()).collect();
        texts.push(self.framing(SNAPSHOT_END, inner.last_seq, &Framing::default()));
        texts
    }

    fn resume(&self, inner: &Inner, filter: &Filter, since: &EventId) -> Result<Vec<Bytes>, ResumeError> {
        if since.boot != *self.boot {
            return Err(ResumeError::OtherBoot);
        }
        if since.seq > inner.last_seq {
            return Err(ResumeError::InTheFuture);
        }
        let is_complete = |buffer: &VecDeque<Arc<Frame>>, limit| {
            buffer.len() < limit || buffer.front().is_none_or(|oldest| oldest.seq <= since.seq.saturating_add(1))
        };
        let has_all_lines = is_complete(&inner.lines, LOG_LINES_MAX) && is_complete(&inner.debug_lines, LOG_LINES_MAX);
        if !is_complete(&inner.ring, RING_EVENTS_MAX)
            || (filter.kinds.contains("log") && !has_all_lines)
            || (LOCK_KINDS.iter().any(|kind| filter.kinds.contains(kind))
                && !is_complete(&inner.locks, LOCK_EVENTS_MAX))
        {
            return Err(ResumeError::NotBuffered);
        }
        let buffered = inner.ring.iter().chain(&inner.lines).chain(&inner.debug_lines).chain(&inner.locks);
        let mut frames: Vec<_> = buffered.filter(|f| f.seq > since.seq && filter.matches(f)).collect();
        frames.sort_by_key(|frame| frame.seq);
        Ok(frames.into_iter().map(|frame| frame.text.clone()).collect())
    }

    fn frame(&self, seq: u64, header: &Header, body: Body) -> Arc<Frame> {
        let id = EventId { boot: self.boot.to_string(), seq };
        let relayed = header.origin.boot != *self.boot;
        let kind = body.kind();
        let level = match &body {
            Body::Log(LogEvent::Line { level, .. }) => Some(*level),
            _ => None,
        };
        let event = Event { id, origin: header.origin.clone(), time: header.at, node: header.node.clone(), body };
        let text = frame_of(&event);
        Arc::new(Frame { seq, kind, node: event.node, level, relayed, text })
    }

    fn framing(&self, name: &str, seq: u64, data: &Framing) -> Bytes {
        let data = serde_json::to_string(data).unwrap_or_default();
        Bytes::from(format!("id: {}-{seq}\nevent: {name}\ndata: {data}\n\n", self.boot))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }
}

impl Inner {
    /// Whether an event of another agent is new, and records it. Each agent sends its events in order.
    fn record_if_new(&mut self, origin: &Origin, kind: &'static str) -> bool {
        if self.relayed.len() >= ORIGINS_MAX && !self.relayed.contains_key(&origin.node) {
            self.relayed.clear();
        }
        let (boot, taken) = self.relayed.entry(origin.node.clone()).or_default();
        if *boot != origin.boot {
            boot.clone_from(&origin.boot);
            taken.clear();
        }
        let last = taken.entry(kind).or_insert(0);
        let is_new = origin.seq > *last;
        *last = origin.seq.max(*last);
        is_new
    }

    /// Removes the election with the lowest term from the snapshot if that holds more than `ELECTIONS_MAX`.
    fn limit_elections(&mut self) {
        let elections = self.snapshot.range(Key::Election(0, String::new())..);
        if elections.count() > ELECTIONS_MAX {
            let oldest = self.snapshot.range(Key::Election(0, String::new())..).next().map(|(key, _)| key.clone());
            oldest.and_then(|key| self.snapshot.remove(&key));
        }
    }
}

impl Subscriber {
    /// Queues the event. If the queue is full, the event is dropped and counted.
    fn try_send(&self, frame: &Frame) {
        // Report dropped events before the next event.
        let missed = self.missed.swap(0, Ordering::Relaxed);
        let is_reported = missed == 0 || self.queue.try_send(Item::Lagged(missed)).is_ok();
        if is_reported && self.queue.try_send(Item::Frame(frame.text.clone())).is_ok() {
            return;
        }
        self.missed.fetch_add(if is_reported { 1 } else { missed + 1 }, Ordering::Relaxed);
    }
}

/// The receiving side of a stream. Dropping it closes the stream.
pub struct Reader {
    bus: Bus,
    id: u64,
    queue: mpsc::Receiver<Item>,
    missed: Arc<AtomicU64>,
    log_level: Option<Level>,
    /// Whether [`Bus::watch_reader_count`] includes this reader.
    is_counted: bool,
}

impl Reader {
    /// Waits for the next item. Cancel-safe.
    pub async fn next(&mut self) -> Option<Item> {
        if self.queue.is_empty() {
            let missed = self.missed.swap(0, Ordering::Relaxed);
            if missed > 0 {
                return Some(Item::Lagged(missed));
            }
        }
        self.queue.recv().await
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.bus.lock().subscribers.retain(|subscriber| subscriber.id != self.id);
        if self.is_counted {
            self.bus.reader_count.send_modify(|readers| *readers -= 1);
        }
        if let Some(level) = self.log_level {
            self.bus.log_level.readers[level as usize].fetch_sub(1, Ordering::Relaxed);
            self.bus.log_level.changed.notify_one();
        }
    }
}

#[cfg(test)]
#[path = "bus_tests.rs"]
mod tests;
