//! A server's part in undo: takes what Raft's commands have discarded, has it written in the background, and answers
//! the agents that look for it.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_backend::AttemptError;
use agent_backend::operations::Attempted;
use agent_backend::operations::snapshot::{FindKeptState, Keeping};
use agent_backend::operations::trash::SearchTrash;
use agent_backend::server::{Handler, Invocation, LocalServer};
use agent_runtime::reclaim::{self, Reclaimable};
use agent_runtime::tasks::Tasks;
use agent_runtime::{bulk, clock};
use agent_store::history::Ledger;
use agent_store::{Changes, ReplacedState, Store};
use parking_lot::Mutex;
use shared_api::snapshot::KeptState;
use shared_events::RaftState;
use shared_text::error::chain;
use tokio::sync::{Notify, RwLock, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::files::Files;
use crate::page;
use crate::queue::Queue;
use crate::states::{self, KeepError};
use crate::trash::Trash;

/// The pause after a round, in which small deletions gather.
const PAUSE: Duration = Duration::from_millis(10);
/// The time between two looks at the free space, while there are files.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request waits for this server's state, and then for its files.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// The deletions that wait may raise the peak of the memory by that divided by this.
const PARTS_OF_MEMORY: u64 = 32;
const SLACK_BYTES_MAX: u64 = 256 << 20;
/// The restores whose files can be asked for.
const RESTORES_MAX: usize = 8;

/// Clones share the files.
#[derive(Clone)]
pub struct Keeper(Arc<Shared>);

struct Shared {
    node_name: String,
    files: Arc<Files>,
    /// The write queue, and the ledger as of its last entry.
    waiting: Mutex<(Queue, Arc<Ledger>)>,
    /// The revision of that ledger, so that other writes take no lock.
    seen: AtomicU64,
    slack_bytes: usize,
    has_work: Notify,
    /// The revision of the ledger that the trash agrees with. `None` until it is opened.
    written: watch::Sender<Option<u64>>,
    /// Keeps searches from reading a block while a purge overwrites it.
    erasing: RwLock<()>,
    /// The latest restores that this process has applied.
    restores: watch::Sender<VecDeque<(Uuid, Keeping)>>,
}

#[derive(Debug, thiserror::Error)]
#[error("it lags behind the leader")]
struct Lagging;

impl Keeper {
    /// Finds the files, and offers their room to Raft, which is to be opened next. `data_dir` is `None` with `-dev`.
    pub fn open(node_name: &str, data_dir: Option<&Path>) -> Self {
        let data_dir = data_dir.map(|path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        let is_on_disk = data_dir.is_some();
        let files = Arc::new(Files::open(data_dir));
        if is_on_disk {
            reclaim::offer(Arc::<Files>::downgrade(&files));
        }
        let memory_bytes = shared_files::memory::usable_bytes().unwrap_or(u64::MAX);
        Self(Arc::new(Shared {
            node_name: node_name.to_owned(),
            files,
            waiting: Mutex::default(),
            seen: AtomicU64::default(),
            slack_bytes: (memory_bytes / PARTS_OF_MEMORY).min(SLACK_BYTES_MAX) as usize,
            has_work: Notify::new(),
            written: watch::Sender::default(),
            erasing: RwLock::default(),
            restores: watch::Sender::default(),
        }))
    }

    /// Takes note of a batch that Raft has applied. Must also get the batches that Raft replays at its start.
    pub fn observe(&self, store: &Store, changes: &Changes) {
        let revision = store.trash_ledger().map_or(0, |ledger| ledger.revision);
        if revision == self.0.seen.load(Ordering::Relaxed) && changes.replaced.is_empty() {
            return;
        }
        self.0.seen.store(revision, Ordering::Relaxed);
        let (queue, ledger) = &mut *self.0.waiting.lock();
        *ledger = store.trash_ledger().cloned().unwrap_or_default();
        queue.push_deletions(changes, store.weight(), self.0.slack_bytes);
        for replaced in &changes.replaced {
            self.0.set_progress(replaced, Keeping::Writing);
            if let Some(displaced) = queue.push_state(replaced.clone()) {
                self.0.report(&displaced, Err(KeepError::Overtaken));
                bulk::free_shared(displaced.state.weight(), displaced);
            }
        }
        self.0.has_work.notify_one();
    }

    /// Starts to write. Raft must have replayed its log, and no request must have been served yet.
    pub fn start(self, server: &LocalServer, tasks: &Tasks) {
        server.set_handler::<FindKeptState>(self.clone());
        server.set_handler::<SearchTrash>(self.clone());
        let count = server.store().trash_ledger().map_or(0, |ledger| ledger.extent.count);
        let raft = server.raft().state();
        tasks.spawn_until_end("undo", async move { _ = self.0.run(count, raft).await });
    }
}

impl Shared {
    /// Returns only if a thread has panicked or was cancelled, which stops the agent.
    async fn run(self: Arc<Self>, count: u64, raft: watch::Receiver<RaftState>) -> Option<()> {
        let files = Arc::clone(&self.files);
        let mut trash = spawn_blocking(move || Trash::open(files, count)).await.ok()?;
        let mut sweep_at = clock::now();
        loop {
            let is_sweep_due = clock::now() >= sweep_at;
            if is_sweep_due {
                sweep_at = clock::now() + SWEEP_INTERVAL;
            }
            let this = Arc::clone(&self);
            let raft = raft.clone();
            let round = move || {
                this.round(&mut trash, &raft, is_sweep_due);
                trash
            };
            trash = spawn_blocking(round).await.ok()?;
            sleep(PAUSE).await;
            if is_sweep_due && self.files.bytes() == 0 {
                self.has_work.notified().await;
            } else {
                let _ = timeout(SWEEP_INTERVAL, self.has_work.notified()).await;
            }
        }
    }

    /// Writes all that waits. Blocks on the disk.
    fn round(&self, trash: &mut Trash, raft: &watch::Receiver<RaftState>, is_sweep_due: bool) {
        let (queue, ledger) = {
            let (queue, ledger) = &mut *self.waiting.lock();
            (std::mem::take(queue), Arc::clone(ledger))
        };
        self.files.forget_missing();
        if *self.written.borrow() != Some(ledger.revision) {
            if trash.has_to_erase(&ledger) {
                let _erasing = self.erasing.blocking_write();
                trash.erase(&ledger);
            }
            trash.add(&ledger, queue.lost.into_iter(), queue.deletions.into());
            self.written.send_replace(Some(ledger.revision));
        }
        if is_sweep_due {
            trash.report();
            states::sweep(&self.files, clock::wall());
            self.files.shrink();
        }
        for replaced in queue.states {
            let raft = raft.borrow().clone();
            self.report(&replaced, states::write(&self.files, &replaced.state, &raft, clock::wall()));
        }
    }

    fn report(&self, replaced: &ReplacedState, result: Result<PathBuf, KeepError>) {
        let keeping = match result {
            Ok(file) => {
                let file = file.display().to_string();
                tracing::info!(
                    target: "agent.server.undo", file,
                    "kept the replaced state for a week; `snapshot restore` of that file puts it back"
                );
                Keeping::Kept(KeptState { server: self.node_name.clone(), file })
            }
            Err(error) => {
                let reason = chain(&error);
                if !matches!(error, KeepError::InMemory | KeepError::Expired) {
                    self.files.report_dropped_state(replaced.state.time(), &reason);
                }
                Keeping::Failed(reason)
            }
        };
        self.set_progress(replaced, keeping);
    }

    fn set_progress(&self, replaced: &ReplacedState, keeping: Keeping) {
        let Some(restore) = replaced.restore else { return };
        self.restores.send_modify(|restores| {
            restores.retain(|(id, _)| *id != restore);
            restores.push_back((restore, keeping));
            restores.drain(..restores.len().saturating_sub(RESTORES_MAX));
        });
    }
}

impl Handler<FindKeptState> for Keeper {
    async fn handle(&self, find: &FindKeptState, _: Invocation<'_>) -> Attempted<FindKeptState> {
        let progress = |restores: &VecDeque<(Uuid, Keeping)>| {
            restores.iter().find(|(id, _)| *id == find.restore).map(|(_, keeping)| keeping.clone())
        };
        let has_ended = |restores: &VecDeque<_>| progress(restores).is_some_and(|it| it != Keeping::Writing);
        let _ = timeout(WAIT_MAX, self.0.restores.subscribe().wait_for(has_ended)).await;
        Ok(progress(&self.0.restores.borrow()).unwrap_or_else(|| Keeping::Failed(Lagging.to_string())))
    }
}

impl Handler<SearchTrash> for Keeper {
    async fn handle(&self, search: &SearchTrash, invocation: Invocation<'_>) -> Attempted<SearchTrash> {
        let server = invocation.server;
        let has_applied = async {
            while server.store().last_key_change() < search.index {
                sleep(PAUSE).await;
            }
        };
        timeout(WAIT_MAX, has_applied).await.map_err(|_| AttemptError::refused(Lagging))?;
        let store = server.store();
        let revision = store.trash_ledger().map_or(0, |ledger| ledger.revision);
        let mut written = self.0.written.subscribe();
        if timeout(WAIT_MAX, written.wait_for(|written| *written >= Some(revision))).await.is_err() {
            return Ok(None);
        }
        let _reading = self.0.erasing.read().await;
        let read = || page::read(&self.0.files, &store, search, invocation.token);
        Ok(Some(bulk::run(self.0.files.bytes() as usize, read).await))
    }
}
