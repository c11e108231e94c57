//! Reads how the checks of one node are configured (interval, timeout), which the catalog does not contain.
//!
//! Only the node's own agent knows that, and only Quorate agents report it: in the snapshot at the start of their
//! event stream. The snapshot is read to its end, and again after a while.

use std::time::Duration;

use console_platform::clock;
use console_ui::messages::Msg;
use console_ui::messages::node_agent::NodeAgent;
use console_ui::messages::polled::Polled;
use shared_api::address;
use shared_client::sse::{self, Item, Parser};
use shared_client::{Client, Settings};
use shared_events::{Body, CheckEvent, CheckState, Event, SNAPSHOT_END};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::event_stream::{EVENT_BYTES_MAX, is_event_stream};
use crate::base::settings::REQUEST_TIMEOUT;
use crate::reach::own_agent::{self, Found};

/// Delay before the first request. Rows that the cursor only passes cause no request, and no login.
const SELECTION_DELAY: Duration = Duration::from_millis(500);
const PERIOD: Duration = Duration::from_secs(30);
/// The most checks of one node whose policies are kept. The policies of further checks stay unknown.
const CHECKS_MAX: usize = 5_000;

/// Reports the check policies of a node until the task is aborted.
pub(crate) async fn follow(settings: Settings, mut target: NodeAgent, messages: mpsc::Sender<Msg>) {
    tokio::time::sleep(SELECTION_DELAY).await;
    let client = loop {
        if let Ok(Found { client, .. }) = own_agent::find(&settings, &target).await {
            break client;
        }
        // Hosts ban clients with many failed logins, and the operator does not see these.
        target.ways.retain(|way| !address::is_ssh(&way.address));
        tokio::time::sleep(PERIOD).await;
    };
    loop {
        if let Ok(Some(checks)) = timeout(REQUEST_TIMEOUT, read_snapshot(&client, &target.node)).await {
            let polled = Polled::AgentChecks { node: target.node.clone(), checks };
            if messages.send(Msg::Polled { agent: target.like, at: clock::now(), polled }).await.is_err() {
                return;
            }
        }
        tokio::time::sleep(PERIOD).await;
    }
}

/// Reads the checks of `node` from the snapshot of its event stream. Returns `None` if the agent of another node
/// answers, or if the agent has no event stream.
async fn read_snapshot(client: &Client, node: &str) -> Option<Vec<CheckState>> {
    let request = client.get("/v1/agent/events").query("kind", "agent,check").header("accept", "text/event-stream");
    let mut answer = request.streaming().send_any().await.ok().filter(is_event_stream)?;
    let mut parser = Parser::new(EVENT_BYTES_MAX);
    let mut items = Vec::new();
    let mut checks = Vec::new();
    let mut is_expected_node = false;
    while let Ok(Some(chunk)) = answer.chunk().await {
        parser.feed(&chunk, &mut items);
        for item in items.drain(..) {
            let Item::Frame(sse::Frame { event, data, .. }) = item else { continue };
            if event == SNAPSHOT_END {
                return is_expected_node.then_some(checks);
            }
            let Ok(event) = serde_json::from_slice::<Event>(data.as_bytes()) else { continue };
            is_expected_node |= event.node == node;
            if let Body::Check(CheckEvent::Present(state)) = event.body
                && event.node == node
                && checks.len() < CHECKS_MAX
            {
                checks.push(state);
            }
        }
    }
    None
}
