//! Reads the events that a Quorate agent has buffered from before this connection.

use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_client::Request;
use shared_client::sse::{Item, Parser};
use shared_events::Event;

use super::agent_session::AgentSession;
use super::event_stream::{EVENT_BYTES_MAX, is_event_stream};
use super::node_log::is_about_own_request;
use super::poll;
use crate::base::settings::REQUEST_TIMEOUT;

/// The number of past events that are requested.
const COUNT: usize = 1_000;
/// The kinds that are requested together. Each group has its own [`COUNT`], so that frequent events do not push out
/// those of members and leaders. The events of replication have no line in the event log.
const KIND_GROUPS: [&str; 4] = ["agent,member,raft,election,user", "service,check", "session,lock", "log"];
pub const PATH: &str = "/v1/agent/events";

/// Reports the past events once, and then watches for unregistered clients. Completes only if the connection is lost.
pub(crate) async fn report(session: &AgentSession) -> ConnectionError {
    let events = read_groups(session).await;
    match session.report_polled(Polled::PastEvents(events)).await {
        // Watch the registrations only after the past events were reported. Those events show which clients have just
        // joined, and so must not be reported as late with their registration.
        Ok(()) => poll::registrations(session).await,
        Err(reason) => reason,
    }
}

async fn read_groups(session: &AgentSession) -> Option<Vec<Event>> {
    let _permit = session.shared_connection().await;
    let mut events = Vec::new();
    for kinds in KIND_GROUPS {
        events.extend(read(session.get(PATH).within(REQUEST_TIMEOUT), kinds).await?);
    }
    // The agent has logged the refusals of this console before it had a token.
    events.retain(|event| !is_about_own_request(event));
    events.sort_by_key(|event| event.id.seq);
    Some(events)
}

/// Sends a request for [`PATH`], and returns the buffered events of these kinds. `None` if the agent does not provide
/// them.
pub fn read<'a>(request: Request<'a>, kinds: &'a str) -> BoxFuture<'a, Option<Vec<Event>>> {
    async move {
        let mut answer =
            request.query("past", COUNT).query("kind", kinds).send_any().await.ok().filter(is_event_stream)?;
        let mut parser = Parser::new(EVENT_BYTES_MAX);
        let mut items = Vec::new();
        let mut events = Vec::new();
        while let Some(chunk) = answer.chunk().await.ok()? {
            parser.feed(&chunk, &mut items);
            for item in items.drain(..) {
                let Item::Frame(frame) = item else { continue };
                if events.len() > COUNT {
                    return None;
                }
                events.extend(serde_json::from_slice::<Event>(frame.data.as_bytes()).ok());
            }
        }
        Some(events)
    }
    .boxed()
}
