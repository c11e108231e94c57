//! Polls Go's count of allocations. HashiCorp's agents report no start time, and only a new process lowers that count.

use std::time::Duration;

use serde_json::Value;
use shared_client::{Client, Settings};
use tokio::sync::mpsc;

use super::agent_session::REQUEST_TIMEOUT;
use crate::connection::AgentId;
use crate::msg::Msg;

/// Consul samples the count this often.
const PERIOD: Duration = Duration::from_secs(1);

/// Reports the count until the task is aborted.
pub(super) async fn follow(settings: Settings, agent: AgentId, messages: mpsc::Sender<Msg>) {
    let Ok(client) = Client::new(&settings) else { return };
    while messages.send(Msg::Allocations { agent, count: read(&client).await }).await.is_ok() {
        tokio::time::sleep(PERIOD).await;
    }
}

async fn read(client: &Client) -> Option<u64> {
    let metrics: Value = client.get("/v1/agent/metrics").within(REQUEST_TIMEOUT).json().await.ok()?;
    let is_count = |gauge: &&Value| gauge["Name"].as_str().is_some_and(|name| name.ends_with("runtime.malloc_count"));
    let count = metrics["Gauges"].as_array()?.iter().find(is_count)?["Value"].as_f64()?;
    Some(count as u64)
}
