//! Drops the idle entries of caches.

use std::time::Duration;

use agent_runtime::tasks::Tasks;
use agent_runtime::{clock, weighted_cache};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn start(tasks: &Tasks) {
    let end = tasks.token();
    tasks.spawn("expiry", async move {
        while end.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
            end.run_until_cancelled(weighted_cache::expire_all(clock::now())).await;
        }
    });
}
