//! Joins a gossip pool after the start: `retry_join` until it succeeds, and the
//! members from before a restart. The root starts it for each pool.
//!
//! The command `login` shares the credentials and signatures of the provider for AWS, through [`AwsLogin`].

mod backoff;
mod providers;
mod rejoin;

use std::time::Duration;

use agent_config::JoinTarget;
use agent_gossip::{Gossip, JoinOutcome};
use agent_runtime::tasks::Tasks;
use shared_events::Pool;

use self::backoff::{Backoff, NextAttempt};
use self::providers::Finder;
pub use self::providers::{AwsLogin, AwsLoginError};
pub use self::rejoin::rejoin;

/// Why this agent did not join its pool, in Consul's words. Each of them stops the agent.
#[derive(Debug, thiserror::Error)]
enum JoinError {
    /// The pool has a server that this one cannot run beside.
    #[error("{}", .0.foreign_server.as_deref().unwrap_or_default())]
    ForeignServer(JoinOutcome),
    #[error("agent: max join {cluster} retry exhausted, exiting")]
    AttemptsExhausted { cluster: &'static str },
}

/// Settings of `retry_join` for one pool.
#[derive(Clone, Debug)]
pub struct RetryJoin {
    pub pool: Pool,
    pub entries: Vec<JoinTarget>,
    /// Longest pause between two attempts.
    pub interval_max: Duration,
    /// 0: no limit.
    pub attempts_max: u32,
}

impl RetryJoin {
    /// Starts the attempts. Consul: after the last one the agent stops.
    pub fn start(self, gossip: Gossip, tasks: &Tasks) {
        let token = tasks.token();
        let failing = tasks.clone();
        tasks.spawn("retry join", async move {
            if let Some(Err(error)) = token.run_until_cancelled(self.run(&gossip)).await {
                tracing::error!(target: "agent", error = %error, "Retry join failed");
                failing.fail(error.to_string());
            }
        });
    }

    /// Returns when an address has answered and another member is known. Neither is enough: this agent may be in its own
    /// list, and a member that joined it may not know the pool either.
    async fn run(self, gossip: &Gossip) -> Result<(), JoinError> {
        let cluster = cluster(self.pool);
        tracing::info!(
            target: "agent", cluster, discovery_methods = JoinTarget::provider_names(),
            "Retry join is supported for the following discovery methods"
        );
        tracing::info!(target: "agent", cluster, "Joining cluster...");
        let mut backoff = Backoff::new(self.interval_max, self.attempts_max);
        let mut finder = Finder::new(self.entries.clone());
        let mut completed = false;
        let mut is_warned = false;
        loop {
            let addresses = finder.addresses(cluster).await;
            let has_no_addresses = addresses.is_empty();
            let joined = if has_no_addresses { JoinOutcome::default() } else { gossip.join(addresses).await };
            if joined.foreign_server.is_some() {
                return Err(JoinError::ForeignServer(joined));
            }
            if joined.contacted > 0 && !completed {
                completed = true;
                tracing::info!(
                    target: "agent", cluster, num_agents = joined.contacted,
                    "Join cluster completed. Synced with initial agents"
                );
            }
            if completed && gossip.has_live_peers() {
                return Ok(());
            }
            match backoff.next() {
                NextAttempt::GiveUp if gossip.has_live_peers() || joined.has_met_stranger => return Ok(()),
                NextAttempt::GiveUp => return Err(JoinError::AttemptsExhausted { cluster }),
                NextAttempt::Pause(pause) => {
                    // Warn once only: for a while the list may contain only this server.
                    if joined.contacted == 0 && !is_warned {
                        is_warned = true;
                        let retry_interval = shared_go::duration::format(self.interval_max);
                        tracing::warn!(target: "agent", cluster, retry_interval, error = if has_no_addresses { "No servers to join" } else { "<nil>" }, "Join cluster failed, will retry");
                    }
                    tokio::time::sleep(pause).await;
                }
            }
            // Another member may have joined this agent during the pause.
            if completed && gossip.has_live_peers() {
                return Ok(());
            }
        }
    }
}

fn cluster(pool: Pool) -> &'static str {
    match pool {
        Pool::Lan => "LAN",
        Pool::Wan => "WAN",
    }
}
