//! Rejoins the members that were alive before a restart, as the snapshot file lists them.
//!
//! Serf tries each of them once. This agent repeats it for some minutes, because after a power cut all members
//! start at the same time and none answers the first attempt.

use std::time::Duration;

use agent_gossip::{ForeignServerError, Gossip, Rejoined};
use agent_runtime::tasks::Tasks;

use super::backoff::{Backoff, NextAttempt};

const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Attempts after pauses of [`PAUSE_MAX`].
const ATTEMPTS_MAX: u32 = 20;

/// Does nothing when the snapshot lists no other member.
pub fn rejoin(gossip: Gossip, is_server: bool, tasks: &Tasks) {
    if !gossip.has_nodes_to_rejoin() {
        return;
    }
    let token = tasks.token();
    let failing = tasks.clone();
    tasks.spawn("rejoin", async move {
        if let Some(Err(foreign_server)) = token.run_until_cancelled(retry(&gossip, is_server)).await {
            failing.fail(foreign_server.to_string());
        }
    });
}

async fn retry(gossip: &Gossip, is_server: bool) -> Result<(), ForeignServerError> {
    let mut backoff = Backoff::new(PAUSE_MAX, ATTEMPTS_MAX);
    // A member may have joined this agent, or `retry_join` may have found the pool.
    while gossip.has_nodes_to_rejoin() {
        match gossip.rejoin().await? {
            // A copy of a server has its original's list. It must not wait for an outage of that cluster.
            Rejoined::OnlyStrangers if is_server => {
                tracing::warn!(
                    target: "agent.server",
                    "the members of this server's last run belong to another cluster, so it does not try them again"
                );
                break;
            }
            Rejoined::Pool | Rejoined::OnlyStrangers | Rejoined::Nobody => {}
        }
        match backoff.next() {
            NextAttempt::GiveUp => break,
            NextAttempt::Pause(pause) => tokio::time::sleep(pause).await,
        }
    }
    Ok(())
}
