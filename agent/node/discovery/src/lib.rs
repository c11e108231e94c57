//! Joins a gossip pool: `retry_join` at the start and whenever the agent's cluster is in doubt, and the members from
//! before a restart. The agent starts this for each pool.
//!
//! The command `login` shares the credentials and signatures of the provider for AWS, through [`AwsLogin`].

mod backoff;
mod join_report;
mod providers;
mod rejoin;

use std::time::Duration;

use agent_config::JoinTarget;
use agent_gossip::{Gossip, JoinOutcome};
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::tasks::Tasks;
use agent_swim::identity::Decision;
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, Pool};
use tokio::time::timeout;

use self::backoff::{Backoff, NextAttempt};
use self::join_report::JoinReport;
use self::providers::Finder;
pub use self::providers::{AwsLogin, AwsLoginError};
pub use self::rejoin::rejoin;

/// The shortest pause between searches for lost servers. It is not shorter because all clients lose their servers at
/// the same time.
const SEARCH_PAUSE_MIN: Duration = Duration::from_secs(2);

type Doubt = Option<Decision>;

/// Why this agent did not join its pool, in Consul's words. Each of these errors stops the agent.
#[derive(Debug, thiserror::Error)]
enum JoinError {
    /// The pool has a server that this one cannot run beside.
    #[error("{}", .0.foreign_server.as_deref().unwrap_or_default())]
    ForeignServer(Box<JoinOutcome>),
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
    /// The most attempts to join; 0 means no limit.
    pub attempts_max: u32,
    pub is_client: bool,
}

impl RetryJoin {
    /// Starts the attempts to join. Consul: the agent stops if the last attempt fails.
    pub fn start(self, gossip: Gossip, tasks: &Tasks) {
        let token = tasks.token();
        let failing = tasks.clone();
        tasks.spawn("retry join", async move {
            if let Some(Err(error)) = token.run_until_cancelled(self.run(&gossip)).await {
                tracing::error!(target: "agent", error = %error, "Retry join failed");
                failing.fail(error.to_string());
            } else if self.pool == Pool::Lan {
                token.run_until_cancelled(self.search_again(&gossip)).await;
            }
        });
    }

    /// Joins again while a client has no server, or the rules of identity depend on who is at the join addresses now.
    /// Gossip itself reconnects only to failed members at their old addresses.
    async fn search_again(&self, gossip: &Gossip) -> Option<()> {
        let cluster = cluster(self.pool);
        let mut finder = Finder::new(self.entries.clone());
        loop {
            let doubt = self.until_doubt(gossip, |doubt| doubt.is_some()).await?;
            if doubt == Some(Decision::Stay) {
                tracing::info!(target: "agent", cluster, "no server is alive: retry_join starts again; if it lacks the new servers, correct it and restart this client");
            }
            let mut backoff = Backoff::new(self.interval_max, 0);
            // A cluster that a client refuses may be at a join address that it has not resolved yet.
            let mut pause = if matches!(doubt, Some(Decision::Refuse(_))) { Duration::ZERO } else { SEARCH_PAUSE_MIN };
            while timeout(pause, self.until_doubt(gossip, |current| current != doubt)).await.is_err() {
                let addresses = finder.addresses(cluster).await;
                if !addresses.is_empty() {
                    gossip.join(addresses).await;
                }
                let NextAttempt::Pause(next) = backoff.next() else { break };
                pause = next.max(SEARCH_PAUSE_MIN);
            }
        }
    }

    /// Waits for a wanted doubt, which is the decision of an agent that has to search. Returns `None` if gossip ends.
    async fn until_doubt(&self, gossip: &Gossip, is_wanted: impl Fn(Doubt) -> bool) -> Option<Doubt> {
        let mut members = gossip.members();
        let mut identity = gossip.identity();
        loop {
            let decision = identity.borrow_and_update().decision;
            let is_undecided = matches!(decision, Decision::Found | Decision::Wait | Decision::Refuse(_));
            let is_lost = self.is_client && !has_server(&members.borrow_and_update());
            let doubt = (is_undecided || is_lost).then_some(decision);
            if is_wanted(doubt) {
                return Some(doubt);
            }
            tokio::select! {
                changed = members.changed(), if self.is_client => changed.ok()?,
                changed = identity.changed() => changed.ok()?,
            }
        }
    }

    /// Retries until an address has answered and another live member is known. An answer alone is not enough, because
    /// this agent may be in its own `retry_join`. Another member alone is not enough, because a member that has joined
    /// this agent may not know the rest of the pool either.
    async fn run(&self, gossip: &Gossip) -> Result<(), JoinError> {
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
        let mut report = JoinReport::new(self.pool);
        // A client whose peers have failed during the attempt searches again, as after any loss of its servers.
        let has_found_pool = || gossip.has_live_peers() || (self.is_client && gossip.members().borrow().len() > 1);
        loop {
            let addresses = finder.addresses(cluster).await;
            let has_no_addresses = addresses.is_empty();
            let joined = if has_no_addresses { JoinOutcome::default() } else { gossip.join(addresses).await };
            if joined.foreign_server.is_some() {
                return Err(JoinError::ForeignServer(Box::new(joined)));
            }
            if joined.contacted > 0 && !completed {
                completed = true;
                tracing::info!(
                    target: "agent", cluster, num_agents = joined.contacted,
                    "Join cluster completed. Synced with initial agents"
                );
            }
            if completed && has_found_pool() {
                return Ok(());
            }
            match backoff.next() {
                NextAttempt::GiveUp if gossip.has_live_peers() || joined.has_met_stranger => return Ok(()),
                NextAttempt::GiveUp => return Err(JoinError::AttemptsExhausted { cluster }),
                NextAttempt::Pause(pause) => {
                    // Log the warning only once, because for a while this server may be the only one at the join
                    // addresses.
                    if joined.contacted == 0 && !is_warned {
                        is_warned = true;
                        let retry_interval = shared_go::duration::format(self.interval_max);
                        tracing::warn!(name: EXPLAINED, target: "agent", cluster, retry_interval, error = if has_no_addresses { "No servers to join" } else { "<nil>" }, "Join cluster failed, will retry");
                    }
                    report.pause(pause, &joined, gossip).await;
                }
            }
            // Another member may have joined this agent during the pause.
            if completed && has_found_pool() {
                return Ok(());
            }
        }
    }
}

fn has_server(members: &[MemberState]) -> bool {
    members.iter().filter_map(ConsulServer::from_member).any(|server| server.is_alive())
}

fn cluster(pool: Pool) -> &'static str {
    match pool {
        Pool::Lan => "LAN",
        Pool::Wan => "WAN",
    }
}
