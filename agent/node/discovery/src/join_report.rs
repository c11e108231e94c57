//! Reports a `retry_join` that has not succeeded yet as a condition of this agent.

use std::time::Duration;

use agent_gossip::{Gossip, JoinOutcome};
use agent_runtime::{clock, conditions};
use shared_api::conditions::Kind;
use shared_events::Pool;
use shared_time::Moment;
use tokio::time::{sleep, timeout};

/// How long after the start a failed join is not reported, since the agents of a cluster start one after the other.
const START_GRACE: Duration = Duration::from_secs(10);
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// Sets the condition of a failing join for one pool, and clears it when dropped.
pub(super) struct JoinReport {
    pool: Pool,
    started_at: Moment,
    kind: Option<Kind>,
}

impl JoinReport {
    pub(super) fn new(pool: Pool) -> Self {
        Self { pool, started_at: clock::now(), kind: None }
    }

    /// Waits for `pause` after an attempt, and keeps the condition current: meanwhile the grace period may end, or
    /// another member may join this agent.
    pub(super) async fn pause(&mut self, pause: Duration, attempt: &JoinOutcome, gossip: &Gossip) {
        let reviewing = async {
            loop {
                self.publish(self.condition(attempt, gossip.has_live_peers()));
                sleep(REVIEW_INTERVAL).await;
            }
        };
        let _ = timeout(pause, reviewing).await;
    }

    fn condition(&self, attempt: &JoinOutcome, has_peers: bool) -> Option<(Kind, String)> {
        // Live peers end the condition only in the LAN pool, because the peers in the WAN pool may all belong to this
        // datacenter.
        if has_peers && self.pool == Pool::Lan {
            return None;
        }
        if attempt.refusal.is_some() {
            return attempt.refusal.clone();
        }
        let evidence = match attempt.errors.first() {
            _ if clock::now().since(self.started_at) < START_GRACE => return None,
            Some(error) => error.clone(),
            // An address has answered without an error, yet there is no peer. So `retry_join` lists only this agent,
            // which is not a failure.
            None if attempt.contacted > 0 => return None,
            None => "No servers to join: retry_join has found no address".to_owned(),
        };
        Some((Kind::JoinFailed, evidence))
    }

    fn publish(&mut self, condition: Option<(Kind, String)>) {
        let kind = condition.as_ref().map(|(kind, _)| *kind);
        if let Some(old) = self.kind.filter(|old| Some(*old) != kind) {
            conditions::clear(old, self.subject(old));
        }
        self.kind = kind;
        if let Some((kind, evidence)) = condition {
            conditions::set(kind, self.subject(kind), || evidence.clone());
        }
    }

    fn subject(&self, kind: Kind) -> &'static str {
        if kind == Kind::JoinFailed { super::cluster(self.pool) } else { "" }
    }
}

impl Drop for JoinReport {
    fn drop(&mut self) {
        self.publish(None);
    }
}
