//! Watches the process of one of HashiCorp's servers, which reports no start time.
//!
//! Only a new process lowers Go's count of allocations, but after a young process it may not. A closed port shows every
//! stop, but may be missed on a slow link. Either one counts.

use std::time::Duration;

use console_ui::connection::AgentId;
use console_ui::msg::Msg;
use serde_json::Value;
use shared_client::{Client, Failure, Settings};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::agent_session::REQUEST_TIMEOUT;

/// Consul samples the count this often.
const COUNT_PERIOD: Duration = Duration::from_secs(1);
/// Shorter than the start of a server.
const PORT_PERIOD: Duration = Duration::from_millis(100);

/// Reports until the task is aborted.
pub(crate) async fn follow(settings: Settings, agent: AgentId, messages: mpsc::Sender<Msg>) {
    let Ok(client) = Client::new(&settings) else { return };
    let counts = async {
        while messages.send(Msg::Allocations { agent, count: allocations(&client).await }).await.is_ok() {
            sleep(COUNT_PERIOD).await;
        }
    };
    let port = async {
        while !is_closed(&client).await || messages.send(Msg::PortClosed { agent }).await.is_ok() {
            sleep(PORT_PERIOD).await;
        }
    };
    tokio::join!(counts, port);
}

async fn is_closed(client: &Client) -> bool {
    let response = client.get("/v1/status/leader").within(REQUEST_TIMEOUT).json::<String>().await;
    response.is_err_and(|error| matches!(error.failure(), Some(Failure::Refused { .. })))
}

async fn allocations(client: &Client) -> Option<u64> {
    let metrics: Value = client.get("/v1/agent/metrics").within(REQUEST_TIMEOUT).json().await.ok()?;
    let is_count = |gauge: &&Value| gauge["Name"].as_str().is_some_and(|name| name.ends_with("runtime.malloc_count"));
    let count = metrics["Gauges"].as_array()?.iter().find(is_count)?["Value"].as_f64()?;
    Some(count as u64)
}
