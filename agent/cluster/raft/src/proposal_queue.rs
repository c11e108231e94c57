//! Passes the writes that arrive together to openraft as one batch. `node` queues them.
//!
//! tokio runs a woken task next, so openraft's core would otherwise take each write alone, and repeat for each of them
//! its round of appending, replicating and publishing metrics.

use agent_runtime::tasks::Tasks;
use futures_util::FutureExt;
use openraft::alias::WriteResponderOf;
use openraft::errors::Fatal;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use tokio::sync::{MutexGuard, mpsc};

use crate::storage::OpenRaft;
use crate::types::{Config, Proposal};

/// The most proposals that wait in the queue. When it is full, writers wait.
const QUEUE_LENGTH: usize = 1_024;

pub(crate) struct ProposalQueue {
    core: OpenRaft,
    queue: mpsc::Sender<Queued>,
}

type Queued = (Proposal, WriteResponderOf<Config>);

impl ProposalQueue {
    pub(crate) fn start(core: OpenRaft, tasks: &Tasks) -> Self {
        let (queue, queued) = mpsc::channel(QUEUE_LENGTH);
        let end = tasks.token();
        let submitting = submit(core.clone(), queued);
        tasks.spawn("raft-proposals", async move {
            end.run_until_cancelled(submitting).await;
        });
        Self { core, queue }
    }

    /// Returns once the proposal is applied or refused. It is queued only if `is_concurrent`, which says that other
    /// writes are in progress, or if it has a `turn`, which ends once it has its place.
    pub(crate) async fn write(
        &self,
        proposal: Proposal,
        is_concurrent: bool,
        turn: Option<MutexGuard<'_, ()>>,
    ) -> Result<ClientWriteResult<Config>, Fatal<Config>> {
        let (responder, result) = ProgressResponder::complete_only();
        if is_concurrent || turn.is_some() {
            // An error is ignored: a closed queue drops the responder, which the wait for the result notices.
            let _ = self.queue.send((proposal, responder)).await;
        } else {
            self.core.client_write_ff(proposal, Some(responder)).await?;
        }
        drop(turn);
        match result.await {
            Ok(result) => Ok(result),
            Err(_) => Err(self.cause_of_stop().boxed().await),
        }
    }

    /// Why Raft has stopped. A dropped responder gives no cause, but openraft fails every later request with it.
    async fn cause_of_stop(&self) -> Fatal<Config> {
        self.core.with_raft_state(|_| ()).await.err().unwrap_or(Fatal::Stopped)
    }
}

/// Passes the queued proposals to openraft in batches. Ends when Raft has stopped, which fails the queued writes.
async fn submit(core: OpenRaft, mut queued: mpsc::Receiver<Queued>) -> Result<(), Fatal<Config>> {
    while let Some(first) = queued.recv().await {
        // Yielding lets the requests that are ready join this batch.
        tokio::task::yield_now().await;
        let mut next = Some(first);
        while let Some((proposal, responder)) = next {
            core.client_write_ff(proposal, Some(responder)).await?;
            next = queued.try_recv().ok();
        }
    }
    Ok(())
}
