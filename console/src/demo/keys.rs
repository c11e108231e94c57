//! The demo's keys, with a history: a value that has changed, and a deleted folder.

use std::time::Duration;

use color_eyre::eyre::Result;
use console_platform::clock;
use console_platform::executor::Executor;
use shared_client::{Client, Settings};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

const WRITES: [(&str, &str); 6] = [
    ("shop/config.json", r#"{"database": "db-1:5432", "pool": 10, "timeout": "5s"}"#),
    ("shop/features/checkout", "on"),
    ("shop/features/coupons", "off"),
    ("shop/features/search", "on"),
    ("shop/config.json", r#"{"database": "db-1:5432", "pool": 50, "timeout": "5s"}"#),
    ("shop/config.json", r#"{"database": "db-2:5432", "pool": 50, "timeout": "5s"}"#),
];
const README: &str = "The folder shop/features/ was deleted.\nH lists that write, and U on its row puts the keys back.";

/// Blocks until the servers have a leader.
pub(super) fn write(address: String) -> Result<()> {
    let executor = Executor::new()?;
    let client = Client::new(&Settings { address, ..Settings::default() })?;
    let deadline = clock::after(ELECTION_TIMEOUT);
    // A write without a leader would put an error on the first screen.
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
    Ok(())
}
