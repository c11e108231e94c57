//! Follows the event stream of a Quorate agent. A stream that breaks or lags resumes after the last event; if the agent
//! no longer has the events in between, it sends a new snapshot of its state.
//!
//! The stream does not carry services, checks, conditions, coordinates and autopilot's health. They are polled beside
//! it.

use std::time::Duration;

use console_platform::clock;
use console_ui::messages::connection::{AgentKind, ConnectionError};
use console_ui::messages::{Msg, StreamFrame};
use serde_json::Value;
use shared_client::sse::{self, Item, Parser};
use shared_client::{Answer, Error, Failure};
use shared_events::{Body, Event, Framing, KINDS, LAGGED, Level, LogEvent, RESET, SNAPSHOT_END};
use tokio::sync::watch;
use tokio::time::timeout;

use super::agent_session::{AgentSession, sleep_or_refresh};
use super::monitor::is_own_request;
use super::{conditions, poll};
use crate::base::request_error::classify;
use crate::base::settings::REQUEST_TIMEOUT;

/// The silence after which the event stream counts as dead. The agent sends at least a comment every 10 s, so two of
/// them are missing by then.
const SILENCE: Duration = Duration::from_secs(25);
/// Pause before a stream that lagged is resumed, in which a burst of events can end.
const LAGGED_PAUSE: Duration = Duration::from_millis(100);
/// Pause between two measurements of the round trip.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// An agent hangs if it neither responds nor sends events for this long.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// The size limit of one event; longer ones are skipped. The largest real event is a Raft configuration.
pub(crate) const EVENT_BYTES_MAX: usize = 1 << 20;

/// Events that only the server itself can report, so they are also taken from servers that are not in use.
const ELECTION_KINDS: [&str; 3] = ["election", "raft", "replication"];

/// The position to resume the stream from; kept across the connections to one agent.
#[derive(Debug, Default)]
pub(crate) struct StreamPosition {
    last_event_id: Option<String>,
    /// Whether the opening snapshot was received to its end. A stream that is resumed earlier would lack the rest of
    /// the snapshot.
    has_snapshot: bool,
}

impl StreamPosition {
    /// The ID of the last event, or none when a new snapshot is needed.
    fn resume_after(&self) -> Option<&str> {
        if self.has_snapshot { self.last_event_id.as_deref() } else { None }
    }
}

/// Requests the event stream. The timeout covers the response head: the body never ends.
pub(crate) async fn open(session: &AgentSession, position: &StreamPosition, level: Level) -> Result<Answer, Error> {
    open_kinds(session, position, level, &KINDS).await
}

async fn open_kinds(
    session: &AgentSession,
    position: &StreamPosition,
    level: Level,
    kinds: &[&str],
) -> Result<Answer, Error> {
    let mut request = session
        .get("/v1/agent/events")
        .query("kind", kinds.join(","))
        .query("level", format!("{level:?}").to_lowercase())
        .header("accept", "text/event-stream")
        .streaming();
    if let Some(id) = position.resume_after() {
        request = request.header("last-event-id", id);
    }
    match timeout(REQUEST_TIMEOUT, session.send(request)).await {
        Ok(answer) => answer,
        Err(_) => Err(Error::Request { method: "Get", url: String::new(), failure: Failure::TimedOut }),
    }
}

pub(crate) fn is_event_stream(answer: &Answer) -> bool {
    answer.status() == 200 && answer.header("content-type").is_some_and(|kind| kind.starts_with("text/event-stream"))
}

/// Reports everything a Quorate agent sends until the connection is lost, and returns the reason.
pub(crate) async fn follow(
    session: &AgentSession,
    answer: Answer,
    position: &mut StreamPosition,
    level: &mut watch::Receiver<Level>,
) -> ConnectionError {
    tokio::select! {
        reason = read(session, answer, position, level) => reason,
        reason = poll::identity(session) => reason,
        reason = poll::common(session, AgentKind::Quorate) => reason,
        reason = conditions::follow(session) => reason,
        reason = poll::foreign_servers(session) => reason,
        reason = ping(session) => reason,
    }
}

/// Requests the elections of a server that is not in use.
pub(crate) async fn open_elections(session: &AgentSession, position: &StreamPosition) -> Result<Answer, Error> {
    open_kinds(session, position, Level::Error, &ELECTION_KINDS).await
}

/// Reports the elections of a server that is not in use until the connection is lost, and returns the reason.
pub(crate) async fn follow_elections(
    session: &AgentSession,
    answer: Answer,
    position: &mut StreamPosition,
) -> ConnectionError {
    tokio::select! {
        reason = read_elections(session, answer, position) => reason,
        reason = ping(session) => reason,
    }
}

async fn read_elections(session: &AgentSession, mut answer: Answer, position: &mut StreamPosition) -> ConnectionError {
    if position.resume_after().is_none() {
        *position = StreamPosition::default();
    }
    let mut parser = Parser::new(EVENT_BYTES_MAX);
    let mut items = Vec::new();
    loop {
        match timeout(SILENCE, answer.chunk()).await {
            Ok(Ok(Some(chunk))) => {
                session.count_stream_chunk();
                parser.feed(&chunk, &mut items);
            }
            Ok(Ok(None)) => return ConnectionError::Ended,
            Ok(Err(error)) => return classify_broken_stream(&error),
            Err(_) => return ConnectionError::TimedOut,
        }
        for item in items.drain(..) {
            let Item::Frame(sse::Frame { id, event, data }) = item else { continue };
            match event.as_str() {
                SNAPSHOT_END => position.has_snapshot = true,
                RESET => position.has_snapshot = false,
                LAGGED => {}
                _ => {
                    if let Ok(event) = serde_json::from_slice::<Event>(data.as_bytes()) {
                        let event = Box::new(event);
                        let msg = Msg::Event { agent: session.agent(), at: clock::now(), event };
                        if let Err(reason) = session.report(msg).await {
                            return reason;
                        }
                    }
                }
            }
            if id.is_some() {
                position.last_event_id = id;
            }
        }
    }
}

async fn read(
    session: &AgentSession,
    mut answer: Answer,
    position: &mut StreamPosition,
    level: &mut watch::Receiver<Level>,
) -> ConnectionError {
    loop {
        if let Err(reason) = read_one(session, answer, position, level).await {
            return reason;
        }
        let wanted = *level.borrow_and_update();
        match open(session, position, wanted).await {
            Ok(reopened) if is_event_stream(&reopened) => answer = reopened,
            Ok(refused) => return classify(&refused.into_error().await),
            Err(error) => return classify(&error),
        }
    }
}

/// Reads one event stream. Returns `Ok` if the caller should resume the stream: at another log level, or from before
/// events that the agent has dropped.
async fn read_one(
    session: &AgentSession,
    mut answer: Answer,
    position: &mut StreamPosition,
    level: &mut watch::Receiver<Level>,
) -> Result<(), ConnectionError> {
    if position.resume_after().is_none() {
        *position = StreamPosition::default();
        session.report_frame(StreamFrame::SnapshotBegin).await?;
    }
    let mut parser = Parser::new(EVENT_BYTES_MAX);
    let mut items = Vec::new();
    loop {
        let chunk = tokio::select! {
            chunk = timeout(SILENCE, answer.chunk()) => chunk,
            changed = level.changed() => match changed {
                Ok(()) => return Ok(()),
                Err(_) => std::future::pending().await,
            },
        };
        match chunk {
            Ok(Ok(Some(chunk))) => {
                session.count_stream_chunk();
                parser.feed(&chunk, &mut items);
            }
            Ok(Ok(None)) => return Err(ConnectionError::Ended),
            Ok(Err(error)) => return Err(classify_broken_stream(&error)),
            Err(_) => return Err(ConnectionError::TimedOut),
        }
        for item in items.drain(..) {
            if matches!(&item, Item::Frame(frame) if frame.event == LAGGED) && position.resume_after().is_some() {
                tokio::time::sleep(LAGGED_PAUSE).await;
                return Ok(());
            }
            report_item(session, position, item).await?;
        }
    }
}

/// Classifies the error of an event stream that was already open. Unless the network, a timeout or TLS is the cause,
/// the stream counts as closed by the agent, whatever error the HTTP library returns.
fn classify_broken_stream(error: &Error) -> ConnectionError {
    match classify(error) {
        reason @ (ConnectionError::Unreachable(_) | ConnectionError::TimedOut | ConnectionError::TlsFailed(_)) => {
            reason
        }
        _ => ConnectionError::Ended,
    }
}

async fn report_item(session: &AgentSession, position: &mut StreamPosition, item: Item) -> Result<(), ConnectionError> {
    let sse::Frame { id, event, data } = match item {
        Item::Frame(frame) => frame,
        Item::Comment => return session.report_contact().await,
        Item::Oversize => return session.report_frame(StreamFrame::Lagged { missed: 1 }).await,
    };
    let framing = || serde_json::from_slice::<Framing>(data.as_bytes()).unwrap_or_default();
    match event.as_str() {
        SNAPSHOT_END => {
            session.report_frame(StreamFrame::SnapshotEnd).await?;
            position.has_snapshot = true;
        }
        RESET => {
            position.has_snapshot = false;
            let reason = framing().reason.unwrap_or_else(|| "no reason given".to_owned());
            session.report_frame(StreamFrame::Reset { reason }).await?;
        }
        LAGGED => session.report_frame(StreamFrame::Lagged { missed: framing().missed.unwrap_or(1) }).await?,
        _ => match serde_json::from_slice::<Event>(data.as_bytes()) {
            Ok(Event { body: Body::Log(LogEvent::Line { message, .. }), .. }) if is_own_request(&message) => {
                session.report_contact().await?;
            }
            Ok(event) => {
                let event = Box::new(event);
                session.report(Msg::Event { agent: session.agent(), at: clock::now(), event }).await?;
            }
            // Skip an event that does not decode: newer agents may send kinds and types that this console does not
            // know.
            Err(_) => session.report_contact().await?,
        },
    }
    if id.is_some() {
        position.last_event_id = id;
    }
    Ok(())
}

/// Measures the round trip for the header, and detects an agent that hangs long before [`SILENCE`] has passed.
///
/// `/v1/agent/self` is answered from memory. `/v1/status/leader` would also measure the way to the servers.
async fn ping(session: &AgentSession) -> ConnectionError {
    let mut refresh = session.refresh_signal();
    // `known` is the Raft state at the first ping since the stream's last chunk. `unreported` counts the later pings
    // that showed another state, which the stream should have reported.
    let mut known = None;
    let mut unreported = 0;
    loop {
        let chunks_before = session.stream_chunks();
        let response = async {
            let answer = session.send(session.get("/v1/agent/self").within(PING_TIMEOUT)).await?;
            answer.json::<Value>().await
        };
        let is_silent =
            |error: &Error| classify(error) == ConnectionError::TimedOut && session.stream_chunks() == chunks_before;
        match response.await {
            Ok(response) if let Err(reason) = session.check_node(&response) => return reason,
            Ok(response) => {
                let stats = &response["Stats"];
                let state = [stats["raft"]["term"].clone(), stats["consul"]["leader_addr"].clone()];
                if known.take_if(|(chunks, _)| *chunks != session.stream_chunks()).is_some() {
                    unreported = 0;
                }
                if stats["raft"].is_object() && known.get_or_insert((chunks_before, state.clone())).1 != state {
                    unreported += 1;
                }
            }
            Err(error) if is_silent(&error) => return ConnectionError::TimedOut,
            Err(_) => {}
        }
        // The Raft state has changed and the stream is silent, so the stream is dead. Behind a balancer, a hanging
        // agent may relay the stream while others relay the pings.
        if unreported > 1 {
            return ConnectionError::TimedOut;
        }
        sleep_or_refresh(PING_INTERVAL, &mut refresh).await;
    }
}
