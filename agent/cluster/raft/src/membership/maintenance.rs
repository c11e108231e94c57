//! Maintenance of Raft on every server: purging entries that no kept snapshot needs, correcting this
//! server's address in the configuration, and stopping the agent when Raft has stopped.
//! `election::observer` calls it with openraft's metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_runtime::tasks::Tasks;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{ChangeMembers, ServerState};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::Retention;
use crate::storage::snapshot::Snapshots;
use crate::storage::{OpenRaft, failed_disk_advice};
use crate::types::{Metrics, Peer, ServerId};

/// The pause after a refused correction of this server's address.
const PROPOSED_AGAIN_AFTER: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Maintenance {
    pub(crate) core: OpenRaft,
    pub(crate) id: ServerId,
    /// This server's name and address, as the configuration should have them.
    pub(crate) peer: Peer,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) retention: watch::Receiver<Retention>,
    /// The directory of log and snapshots, for messages.
    pub(crate) place: String,
    /// Cancelled when Raft is stopped on purpose.
    pub(crate) stopping: CancellationToken,
    pub(crate) tasks: Tasks,
    /// A correction of the address is under way.
    pub(crate) is_correcting: Arc<AtomicBool>,
}

impl Maintenance {
    /// Purges the log after a new snapshot, up to the older of the two kept snapshots at most, and keeps
    /// `trailing_logs` entries before the newest snapshot. openraft would purge up to the newest snapshot, and the log
    /// could then not continue the older one. A follower that is further behind gets a snapshot.
    pub(crate) async fn purge_log(&self, metrics: &Metrics) {
        let Some(newest) = metrics.snapshot.as_ref().map(|id| id.index) else { return };
        let Some(older) = self.snapshots.older() else { return };
        let trailing_logs = self.retention.borrow().trailing_logs;
        let Some(upto) = newest.checked_sub(trailing_logs).map(|last| last.min(older)) else { return };
        if metrics.purged.as_ref().is_none_or(|purged| purged.index < upto) {
            // An error says that Raft has stopped, which the metrics show next.
            let _ = self.core.trigger().purge_log(upto).await;
        }
    }

    /// On the leader: proposes this server's name and address when the configuration has different ones.
    pub(crate) fn correct_own_address(&self, metrics: &Metrics) {
        if self.outdated_address(metrics).is_none() || self.is_correcting.swap(true, Ordering::Relaxed) {
            return;
        }
        let this = self.clone();
        let end = self.tasks.token();
        self.tasks.spawn("raft-address", async move {
            end.run_until_cancelled(this.propose_own_address()).await;
            this.is_correcting.store(false, Ordering::Relaxed);
        });
    }

    /// Repeats the proposal until it is accepted or not needed any more: a new leader refuses changes at first.
    async fn propose_own_address(&self) {
        loop {
            let metrics = self.core.metrics().borrow_watched().clone();
            let Some(old) = self.outdated_address(&metrics) else { return };
            let change = ChangeMembers::SetNodes(BTreeMap::from([(self.id, self.peer.clone())]));
            match self.core.change_membership(change, true).await {
                Ok(_) => {
                    tracing::info!(
                        target: "agent.server.raft",
                        { old = %old, address = %self.peer.address, name = %self.peer.name },
                        "corrected this server's address in the Raft configuration"
                    );
                    return;
                }
                Err(error) => tracing::warn!(
                    target: "agent.server.raft",
                    { old = %old, address = %self.peer.address, error = %error },
                    "cannot correct this server's address in the Raft configuration, will retry"
                ),
            }
            tokio::time::sleep(PROPOSED_AGAIN_AFTER).await;
        }
    }

    /// The address that the configuration has for this server, if this server leads and should correct it.
    fn outdated_address(&self, metrics: &Metrics) -> Option<String> {
        let membership = &metrics.membership_config;
        let (_, configured) = membership.nodes().find(|(id, _)| **id == self.id)?;
        // openraft changes only a configuration that is committed.
        let is_committed = membership.log_id() <= &metrics.last_applied;
        let is_due = metrics.state == ServerState::Leader && is_committed && *configured != self.peer;
        is_due.then(|| configured.address.clone())
    }

    /// Stops the agent after Raft has stopped, unless that was on purpose. The agent would otherwise answer
    /// `No cluster leader` for ever.
    pub(crate) fn handle_stop(&self) {
        if self.stopping.is_cancelled() || self.tasks.token().is_cancelled() {
            return;
        }
        let cause = match self.core.metrics().borrow_watched().running_state.clone() {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "it gave no reason".to_owned(),
        };
        self.tasks.fail(format!("raft stopped: {cause}; {}", failed_disk_advice(&self.place)));
    }
}
