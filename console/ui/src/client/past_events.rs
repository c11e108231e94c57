//! Reads the events that a Quorate agent has buffered from before this console connected.

use shared_client::sse::{Item, Parser};
use shared_events::{Event, KINDS, SNAPSHOT_END};

use super::agent_session::{AgentSession, REQUEST_TIMEOUT};
use super::event_stream::{EVENT_BYTES_MAX, is_event_stream};
use crate::connection::ConnectionError;
use crate::polled::Polled;

/// Events that are requested.
const COUNT: usize = 1_000;

/// Reports them once. Completes only if the connection is lost.
pub(super) async fn report(session: &AgentSession) -> ConnectionError {
    match session.report_polled(Polled::PastEvents(read(session).await)).await {
        Ok(()) => std::future::pending().await,
        Err(reason) => reason,
    }
}

/// None if the agent does not provide them.
async fn read(session: &AgentSession) -> Option<Vec<Event>> {
    // The progress of replication is frequent, and has no line in the event log.
    let kinds: Vec<&str> = KINDS.into_iter().filter(|kind| *kind != "replication").collect();
    let request = session.get("/v1/agent/events").query("past", COUNT).query("kind", kinds.join(","));
    let _permit = session.shared_connection().await;
    let mut answer = request.within(REQUEST_TIMEOUT).send_any().await.ok().filter(is_event_stream)?;
    let (mut parser, mut items, mut events) = (Parser::new(EVENT_BYTES_MAX), Vec::new(), Vec::new());
    while let Some(chunk) = answer.chunk().await.ok()? {
        parser.feed(&chunk, &mut items);
        for item in items.drain(..) {
            let Item::Frame(frame) = item else { continue };
            // Earlier versions ignore the parameter and open a live stream.
            if frame.event == SNAPSHOT_END || events.len() > COUNT {
                return None;
            }
            events.extend(serde_json::from_str::<Event>(&frame.data).ok());
        }
    }
    Some(events)
}
