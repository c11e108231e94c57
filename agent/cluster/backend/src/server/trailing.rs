//! Whether this follower trails a leader that could answer in its place. `routing/follower_reads.rs` asks the leader.
//!
//! Callers who did not ask for a stale read must learn of a change as soon as they would at the leader, so this limit
//! is far below the age up to which `freshness` calls a state current.

use std::time::Duration;

use agent_runtime::clock;

use crate::server::LocalServer;
use crate::server::role::LocalRole;

/// A follower that keeps up has its state confirmed by each heartbeat. It is overdue after this many intervals.
const OVERDUE_HEARTBEATS: u32 = 2;

impl LocalServer {
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        self.raft.reconfiguration().heartbeat_interval()
    }

    /// The time until this server's state is overdue, unless a heartbeat confirms it. None if it is overdue.
    pub(crate) fn time_until_overdue(&self) -> Option<Duration> {
        let limit = OVERDUE_HEARTBEATS * self.heartbeat_interval();
        match (self.role(), self.raft.lag().current_at) {
            (LocalRole::Follower { .. }, Some(at)) => {
                Some((at + limit).since(clock::now())).filter(|time| !time.is_zero())
            }
            _ => Some(limit),
        }
    }

    pub(crate) fn trails(&self) -> bool {
        let has_trailed = self.trailed_leader.borrow().is_some();
        has_trailed && self.time_until_overdue().is_none()
    }

    /// Records the ID of the leader that this follower trails, if any. When it begins to trail, its blocking queries
    /// wake, so that they are routed again.
    pub(crate) fn set_trailed_leader(&self, leader: Option<String>) {
        if *self.trailed_leader.borrow() == leader {
            return;
        }
        if self.trailed_leader.send_replace(leader).is_none() {
            metrics::counter!("quorate.backend.handovers").increment(1);
            self.watches.wake_all();
        }
    }

    pub(crate) async fn until_trailing(&self) {
        let _ = self.trailed_leader.subscribe().wait_for(Option::is_some).await;
    }
}
