//! Servers compare digests of their states, to find damage that no checksum shows. `node` starts it.
//!
//! Each server hashes its state now and then (`checkpoints`), fetches the recent digests of the others (`comparison`),
//! and judges them by itself (`verdict`). That takes neither a leader nor an entry of the log. A server that differs
//! from a majority goes into `quarantine`.

pub(crate) mod checkpoints;
mod comparison;
pub(crate) mod quarantine;
mod verdict;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use agent_runtime::tasks::Tasks;
use shared_events::StateDifference;
use tokio::sync::watch;

use self::checkpoints::Checkpoint;
use self::comparison::Comparison;
use self::quarantine::Marker;
use crate::membership::changes::Reconfiguration;
use crate::types::ServerId;

/// The results of the comparison of replicas on this server. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct ReplicaCheck {
    /// This server's recent checkpoints, oldest first.
    checkpoints: watch::Sender<Vec<Checkpoint>>,
    /// Set while a server that answers has no checkpoint in common with a majority.
    needs_checkpoint: watch::Sender<bool>,
    differences: watch::Sender<Vec<StateDifference>>,
    is_quarantined: Arc<AtomicBool>,
}

impl ReplicaCheck {
    /// Starts the task that hashes and compares. A quarantine that `dir` records is in force when this returns.
    pub(crate) async fn start(&self, id: ServerId, dir: Option<PathBuf>, raft: Reconfiguration, tasks: &Tasks) {
        let comparison = Comparison::new(id, self.clone(), raft.clone(), Marker::open(dir).await);
        let this = self.clone();
        let end = tasks.token();
        tasks.spawn("raft-replica-check", async move {
            let all = async {
                tokio::join!(checkpoints::run(&this, &raft), comparison.run(), quarantine::hand_over(&this, &raft))
            };
            end.run_until_cancelled(all).await;
        });
    }

    pub(crate) fn checkpoints(&self) -> Vec<Checkpoint> {
        self.checkpoints.borrow().clone()
    }

    pub(crate) fn differences(&self) -> watch::Receiver<Vec<StateDifference>> {
        self.differences.subscribe()
    }

    pub(crate) fn is_quarantined(&self) -> bool {
        self.is_quarantined.load(Ordering::Relaxed)
    }
}
