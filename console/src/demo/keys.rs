//! The demo's keys, with a history: a value that has changed, a deleted folder, and a lock.

use std::time::Duration;

use color_eyre::eyre::Result;
use console_platform::clock;
use console_platform::executor::Executor;
use console_ui::model::tour::{DRAINED_NODE, DRAINED_SERVICE};
use serde_json::{Value, json};
use shared_client::{Client, Settings};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

const WRITES: [(&str, &str); 9] = [
    ("config/payments-api/settings.json", r#"{"currency": "EUR", "database": "db-1:5432", "retries": 3}"#),
    ("config/payments-api/db_password", "only-a-demo"),
    ("config/search-api/settings.json", r#"{"shards": 4, "reindex": "90s"}"#),
    ("shop/config.json", r#"{"database": "db-1:5432", "pool": 10, "timeout": "5s"}"#),
    ("shop/features/checkout", "on"),
    ("shop/features/coupons", "off"),
    ("shop/features/search", "on"),
    ("shop/config.json", r#"{"database": "db-1:5432", "pool": 50, "timeout": "5s"}"#),
    ("shop/config.json", r#"{"database": "db-2:5432", "pool": 50, "timeout": "5s"}"#),
];
const README: &str = "The folder shop/features/ was deleted.\nH lists that write, and U on its row puts the keys back.";

/// Writes the demo's keys through the agent at this address. Blocks until the servers have a leader.
pub(super) fn write(address: String) -> Result<()> {
    let executor = Executor::new()?;
    let client = Client::new(&Settings { address, ..Settings::default() })?;
    let deadline = clock::after(ELECTION_TIMEOUT);
    // Wait for a leader, because a write without one would put an error on the first screen.
    let has_leader = || {
        let leader = executor.block_on(client.get("/v1/status/leader").json::<String>());
        leader.is_ok_and(|leader| !leader.is_empty())
    };
    let enable = || executor.block_on(client.put("/v1/kv-history/").send()).is_ok();
    while clock::now() < deadline && !(has_leader() && enable()) {
        std::thread::sleep(RETRY_INTERVAL);
    }
    for (key, value) in WRITES {
        executor.block_on(client.put(&format!("/v1/kv/{key}")).body(value).send())?;
    }
    executor.block_on(client.delete("/v1/kv/shop/features/").query("recurse", "").send())?;
    executor.block_on(client.put("/v1/kv/readme").body(README).send())?;
    // Wait until the node is in the catalog, which a session needs.
    let is_registered = || {
        let checks = executor.block_on(client.get(&format!("/v1/health/node/{DRAINED_NODE}")).json::<Vec<Value>>());
        checks.is_ok_and(|checks| checks.iter().any(|check| check["CheckID"] == "serfHealth"))
    };
    while clock::now() < deadline && !is_registered() {
        std::thread::sleep(RETRY_INTERVAL);
    }
    let session = json!({"Name": "payments-settlement", "Node": DRAINED_NODE});
    let session: Value = executor.block_on(client.put("/v1/session/create").json_body(&session).json())?;
    let lock = client.put(&format!("/v1/kv/service/{DRAINED_SERVICE}/leader")).body(DRAINED_NODE);
    executor.block_on(lock.query_some("acquire", session["ID"].as_str()).send())?;
    Ok(())
}
