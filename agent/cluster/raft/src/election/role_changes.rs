//! Wakes a task when this server's vote, role, leader or configuration changes.
//!
//! openraft's server metrics also have the time of the leader's last message, so at a follower they change with each
//! write. The election timer and the observer have nothing to do then.

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver as _;
use openraft::async_runtime::watch::RecvError;
use openraft::metrics::RaftServerMetrics;

use crate::types::Config;

type ServerMetrics = RaftServerMetrics<Config>;

pub(super) struct RoleChanges {
    metrics: WatchReceiverOf<Config, ServerMetrics>,
    /// The metrics at the last change; `None` before the first.
    seen: Option<ServerMetrics>,
}

impl RoleChanges {
    pub(super) fn new(metrics: WatchReceiverOf<Config, ServerMetrics>) -> Self {
        Self { metrics, seen: None }
    }

    /// Waits for the next change. Fails when Raft has stopped. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<(), RecvError> {
        loop {
            self.metrics.changed().await?;
            let current = Some(ServerMetrics { last_leader_contact: None, ..self.metrics.borrow_watched().clone() });
            if current != self.seen {
                self.seen = current;
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt as _;
    use openraft::ServerState;
    use openraft::async_runtime::WatchSender as _;
    use openraft::metrics::SerdeInstant;
    use openraft::type_config::TypeConfigExt as _;

    use super::*;
    use crate::types::{ServerId, Vote};

    #[tokio::test]
    async fn a_message_of_the_leader_is_no_change() {
        let (sender, metrics) = Config::watch_channel(ServerMetrics {
            id: ServerId(1),
            vote: Vote::new_committed(1, ServerId(2)),
            state: ServerState::Learner,
            current_leader: Some(ServerId(2)),
            last_leader_contact: None,
            membership_config: Arc::default(),
            committed_membership_config: Arc::default(),
        });
        let mut changes = RoleChanges::new(metrics);
        let mut wakes_after = |change: fn(&mut ServerMetrics)| {
            sender.send_if_modified(|metrics| {
                change(metrics);
                true
            });
            changes.next().now_or_never().is_some()
        };
        assert!(wakes_after(|metrics| metrics.state = ServerState::Follower));
        assert!(!wakes_after(|metrics| metrics.last_leader_contact = Some(SerdeInstant::new(Config::now()))));
        assert!(wakes_after(|metrics| metrics.vote = Vote::new(2, ServerId(3))));
        drop(sender);
        assert!(changes.next().await.is_err());
    }
}
