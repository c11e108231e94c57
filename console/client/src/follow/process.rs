//! Detects the restart of a HashiCorp server, which reports no start time.
//!
//! Either of two signs counts. Go's count of allocations falls only with a new process, but may not fall if the old
//! process was young. A closed port shows every stop, but may be missed on a slow link.

use std::time::Duration;

use console_ui::messages::Msg;
use console_ui::messages::connection::AgentId;
use serde_json::Value;
use shared_client::{Client, Failure, Settings};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::base::settings::REQUEST_TIMEOUT;

/// The polling period of the allocation count, which Consul samples once a second.
const COUNT_PERIOD: Duration = Duration::from_secs(1);
/// The period at which the server's port is probed. It is shorter than the start of a server, so that a restart is
/// seen.
const PORT_PERIOD: Duration = Duration::from_millis(100);

/// Reports the allocation count and the closed port of an agent until the task is aborted.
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
