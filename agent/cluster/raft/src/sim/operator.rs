//! Changes the configuration in a simulation as autopilot and operators do: adds, promotes and removes servers, and
//! transfers the leadership.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use agent_runtime::tasks::Tasks;
use parking_lot::Mutex;
use tokio::time::sleep;
use uuid::Uuid;

use super::client::{RunningServers, leader};
use super::disk::held;
use crate::Operation;
use crate::membership::changes::ChangeError;
use crate::node::Raft;

const AGAIN: Duration = Duration::from_millis(150);
const HOLD: Duration = Duration::from_secs(5);
const TRIES: u32 = 40;
/// Maximum lag at which a learner is promoted.
const BEHIND_MAX: u64 = 50;
/// Minimum number of voters after a removal.
const VOTERS_MIN: usize = 3;

#[derive(Clone)]
pub(crate) struct Operator {
    pub(crate) running: RunningServers,
    pub(crate) tasks: Tasks,
    /// Number of pending changes.
    pub(crate) busy: Arc<AtomicUsize>,
    /// Removed machines that may be stopped.
    pub(crate) removed: Arc<Mutex<Vec<Uuid>>>,
}

impl Operator {
    pub(crate) fn new(running: &RunningServers, tasks: &Tasks) -> Self {
        let running = Arc::clone(running);
        let tasks = tasks.clone();
        Self { running, tasks, busy: Arc::default(), removed: Arc::default() }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Relaxed) > 0
    }

    fn spawn(&self, change: impl Future<Output = ()> + Send + 'static) {
        let busy = Arc::clone(&self.busy);
        busy.fetch_add(1, Ordering::Relaxed);
        self.tasks.spawn("simulated operator", async move {
            change.await;
            busy.fetch_sub(1, Ordering::Relaxed);
        });
    }

    pub(crate) fn transfer(&self) {
        if let Some(raft) = leader(&self.running) {
            self.spawn(async move { drop(raft.reconfiguration().transfer_leadership(None).await) });
        }
    }

    /// Passes the leadership around, sending each transfer as soon as the one before has made a new leader.
    pub(crate) async fn relay(&self) -> Result<(), ChangeError> {
        let servers: Vec<Raft> = held(&self.running).iter().flatten().cloned().collect();
        let mut last = leader(&self.running).ok_or(ChangeError::NotLeader)?;
        for next in servers.iter().cycle().take(2 * servers.len()) {
            if next.id() != last.id() {
                last.operate(Operation::Transfer(Some(next.id().as_u128())), HOLD).await?;
                last = next.clone();
            }
        }
        last.operate(Operation::Remove(last.id().as_u128()), HOLD).await?;
        held(&self.removed).push(last.id());
        Ok(())
    }

    pub(crate) fn add(&self, id: Uuid, name: String, address: String) {
        let this = self.clone();
        self.spawn(async move {
            let mut is_learner = false;
            for _ in 0..TRIES {
                sleep(AGAIN).await;
                let Some(raft) = leader(&this.running) else { continue };
                if raft.reconfiguration().is_changing() {
                    let _ = raft.reconfiguration().finish_change().await;
                    continue;
                }
                if !is_learner {
                    is_learner = raft.reconfiguration().add_learner(id, &name, &address).await.is_ok();
                } else if keeps_up(&raft, id) && raft.reconfiguration().promote(id).await.is_ok() {
                    return;
                }
            }
        });
    }

    /// Removes a voter that came back without its log, and adds it again.
    pub(crate) fn replace(&self, id: Uuid, name: String, address: String) {
        let this = self.clone();
        self.spawn(async move {
            let Some(raft) = leader(&this.running) else { return };
            if raft.reconfiguration().remove(id).await.is_ok() {
                this.add(id, name, address);
            }
        });
    }

    pub(crate) fn remove(&self, id: Uuid) {
        let this = self.clone();
        self.spawn(async move {
            for _ in 0..TRIES {
                let Some(raft) = leader(&this.running) else {
                    sleep(AGAIN).await;
                    continue;
                };
                let voters = raft.state().borrow().peers.iter().filter(|peer| peer.voter).count();
                if voters <= VOTERS_MIN {
                    return;
                }
                match raft.operate(Operation::Remove(id.as_u128()), AGAIN).await {
                    Ok(_) => return held(&this.removed).push(id),
                    // The server may be gone, or another change is in progress.
                    Err(ChangeError::Refused(_)) => return,
                    Err(_) => sleep(AGAIN).await,
                }
            }
        });
    }
}

fn keeps_up(raft: &Raft, id: Uuid) -> bool {
    let last = raft.state().borrow().last_log;
    raft.reconfiguration().followers().iter().any(|follower| follower.id == id && follower.matched + BEHIND_MAX >= last)
}
