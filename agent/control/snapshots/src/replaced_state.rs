//! Keeps the state that a restore has replaced, and answers the agent that has sent the restore with its place.
//!
//! Each server that applies the restore writes the state of exactly that point of the log, so the file has every
//! acknowledged write, and a restore that fails changes no file. A server that crashes before its file is complete
//! writes it when it replays the log.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::Consistency;
use agent_backend::operations::Attempted;
use agent_backend::operations::snapshot::{FindKeptState, Keeping};
use agent_backend::server::{Handler, Invocation, LocalServer};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::{Changes, Store};
use parking_lot::Mutex;
use shared_api::snapshot::KeptState;
use shared_events::RaftState;
use shared_text::error::chain;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use uuid::Uuid;

use crate::kept_files::{self, KeepError};

/// The pause between two searches for an expired file.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// How long a request waits for the file, before it is answered with [`Keeping::Writing`].
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Clones share the state.
#[derive(Clone, Default)]
pub struct StateKeeper(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The state that waits for the disk. That of a later restore takes its place.
    waiting: Mutex<Option<Replacement>>,
    has_work: Notify,
    /// The ID of the last restore that this process has applied, and its progress.
    last: watch::Sender<Option<(Uuid, Keeping)>>,
}

struct Replacement {
    replaced: Arc<Store>,
    restored: Arc<Store>,
}

impl StateKeeper {
    /// Takes note of a batch that Raft has applied. Must also get the batches that Raft replays at its start.
    pub fn observe(&self, store: &Arc<Store>, changes: &Changes) {
        let Some(replaced) = changes.replaced.clone() else { return };
        self.0.last.send_replace(Some((store.restore_id(), Keeping::Writing)));
        *self.0.waiting.lock() = Some(Replacement { replaced, restored: Arc::clone(store) });
        self.0.has_work.notify_one();
    }

    pub fn start(self, server: &LocalServer, node_name: &str, tasks: &Tasks) {
        server.set_handler(self.clone());
        let data_dir = server.data_dir().map(|path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        tasks.spawn_until_end("replaced state", self.run(node_name.to_owned(), data_dir, server.raft().state()));
    }

    async fn run(self, server: String, data_dir: Option<PathBuf>, raft: watch::Receiver<RaftState>) {
        loop {
            let waiting = self.0.waiting.lock().take();
            if let Some(replacement) = waiting {
                let restore = replacement.restored.restore_id();
                let raft = raft.borrow().clone();
                let result = write(replacement, data_dir.clone(), raft).await;
                self.report(restore, &server, result);
            }
            if let Some(data_dir) = data_dir.clone() {
                let _ = spawn_blocking(move || kept_files::sweep(&data_dir, clock::wall())).await;
            }
            let _ = timeout(SWEEP_INTERVAL, self.0.has_work.notified()).await;
        }
    }

    fn report(&self, restore: Uuid, server: &str, result: Result<PathBuf, KeepError>) {
        let keeping = match result {
            Ok(file) => {
                let file = file.display().to_string();
                tracing::info!(
                    target: "agent.server.snapshot", file,
                    "kept the state from before the restore for a week; `snapshot restore` of that file puts it back"
                );
                Keeping::Kept(KeptState { server: server.to_owned(), file })
            }
            Err(error) => {
                let reason = chain(&error);
                if !matches!(error, KeepError::InMemory | KeepError::Expired) {
                    tracing::warn!(target: "agent.server.snapshot", reason, "cannot keep the state from before the restore");
                }
                Keeping::Failed(format!("{server}: {reason}"))
            }
        };
        self.0.last.send_modify(|last| {
            if let Some((_, progress)) = last.as_mut().filter(|(id, _)| *id == restore) {
                *progress = keeping;
            }
        });
    }
}

async fn write(replacement: Replacement, data_dir: Option<PathBuf>, raft: RaftState) -> Result<PathBuf, KeepError> {
    let write = move || {
        let Replacement { replaced, restored } = replacement;
        kept_files::write(&data_dir.ok_or(KeepError::InMemory)?, &replaced, &restored, &raft, clock::wall())
    };
    spawn_blocking(write).await?
}

impl Handler<FindKeptState> for StateKeeper {
    async fn handle(&self, find: &FindKeptState, invocation: Invocation<'_>) -> Attempted<FindKeptState> {
        // A new leader may not have applied the restore yet.
        invocation.until_consistent(Consistency::Default).await?;
        let mut last = self.0.last.subscribe();
        let writing = Some((find.restore, Keeping::Writing));
        let _ = timeout(WAIT_MAX, last.wait_for(|last| *last != writing)).await;
        let last = last.borrow().clone();
        Ok(match last {
            Some((restore, keeping)) if restore == find.restore => keeping,
            _ => Keeping::Failed("the leader has changed, or another restore has followed".to_owned()),
        })
    }
}
