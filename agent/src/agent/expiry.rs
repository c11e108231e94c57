//! Drops what nobody uses any more: idle entries of caches, and the coordinates of deregistered nodes.

use std::time::Duration;

use agent_backend::Backend;
use agent_backend::topology;
use agent_gossip::Gossip;
use agent_runtime::tasks::Tasks;
use agent_runtime::{clock, weighted_cache};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn start(lan: Gossip, backend: Backend, tasks: &Tasks) {
    let end = tasks.token();
    tasks.spawn("expiry", async move {
        while end.run_until_cancelled(sleep(INTERVAL)).await.is_some() {
            weighted_cache::expire_all(clock::now());
            end.run_until_cancelled(topology::forget_deregistered_coordinates(&lan, &backend)).await;
        }
    });
}
