//! Rejoins the members that were alive before a restart, as the snapshot file lists them.
//!
//! Serf tries each of them once. This agent repeats it for some minutes, because after a power cut all members
//! start at the same time and none answers the first attempt.

use std::time::Duration;

use agent_gossip::{ForeignServerError, Gossip, Rejoined};
use agent_runtime::tasks::Tasks;

use super::backoff::{Backoff, NextAttempt};

const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The time that a join which has reached the pool gets to finish.
const JOIN_TIME: Duration = Duration::from_secs(1);
/// The most attempts once the pause has grown to [`PAUSE_MAX`].
const ATTEMPTS_MAX: u32 = 20;

/// Starts rejoining the members from before the restart. Does nothing if the snapshot lists no other member.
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
    // Stop early if a member has joined this agent, or if `retry_join` has found the pool.
    while gossip.has_nodes_to_rejoin() {
        let rejoined = tokio::select! {
            rejoined = gossip.rejoin() => rejoined?,
            () = until_reached(gossip) => break,
        };
        match rejoined {
            // Give up if the saved members belong to another cluster. A server that was started from a copied data
            // directory has the original's member list. If it kept trying, it could get into that cluster during an
            // outage there.
            Rejoined::OnlyStrangers if is_server => {
                tracing::warn!(
                    target: "agent.server",
                    "the members of this server's last run belong to another cluster, so it does not try them again"
                );
                return Ok(());
            }
            _ if !gossip.has_nodes_to_rejoin() => break,
            Rejoined::Pool | Rejoined::OnlyStrangers | Rejoined::Nobody => {}
        }
        match backoff.next() {
            NextAttempt::GiveUp => break,
            NextAttempt::Pause(pause) => tokio::time::sleep(pause).await,
        }
    }
    if is_server {
        gossip.rejoin_many().await?;
    }
    Ok(())
}

/// Returns a moment after the pool has been reached in any way. An attempt at a silent address lasts longer than a new
/// leader waits for the clients, whose nodes it then removes.
async fn until_reached(gossip: &Gossip) {
    let mut members = gossip.members();
    while gossip.has_nodes_to_rejoin() {
        if members.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
    tokio::time::sleep(JOIN_TIME).await;
}
