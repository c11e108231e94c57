//! Writes the pool's members and Lamport times to a file, from which the agent rejoins after a restart.
//!
//! One task appends changes, at most twice a second, and compacts the file when it grows too long. When the disk fails,
//! the task logs it and tries again; nothing else waits for it.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::atomic_file::{self, replace_with};
use agent_runtime::tasks::Tasks;
use agent_swim::Stats;
use shared_events::MemberState;
use shared_files::Access;
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::log_lines::{self, Scope};
use super::snapshot_format::{Clocks, PoolSnapshot};

/// Minimum time between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// How long a leave waits for the disk.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The most bytes that are read of the file. The rest of a longer one is ignored.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Debug)]
pub struct Options {
    pub path: PathBuf,
    /// Keep the members after a leave, for the next start.
    pub rejoin_after_leave: bool,
}

/// Reads the file at start.
pub(super) async fn load(options: &Options, scope: Scope) -> PoolSnapshot {
    let snapshot = match read(&options.path).await {
        Ok(bytes) => PoolSnapshot::read(&bytes, options.rejoin_after_leave),
        Err(error) if error.kind() == io::ErrorKind::NotFound => PoolSnapshot::default(),
        Err(error) => {
            failed(scope, "read", &options.path, &error);
            PoolSnapshot::default()
        }
    };
    if snapshot.unknown_lines > 0 {
        metrics::counter!("quorate.gossip.memory_lines_unknown").increment(snapshot.unknown_lines);
        log_lines::snapshot_lines_unknown(scope, &options.path, snapshot.unknown_lines);
    }
    snapshot
}

async fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path).await?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(bytes)
}

fn failed(scope: Scope, what: &str, path: &Path, error: &io::Error) {
    metrics::counter!("quorate.gossip.memory_failures").increment(1);
    log_lines::snapshot_failed(scope, what, path, error);
}

/// Notifies the task of our leave.
#[derive(Clone, Debug)]
pub(super) struct Handle(mpsc::Sender<oneshot::Sender<()>>);

impl Handle {
    /// Waits until the leave is on disk, or for [`LEAVE_TIMEOUT`].
    pub(super) async fn leave(&self) {
        let (reply, written) = oneshot::channel();
        if self.0.send(reply).await.is_ok() {
            // After a timeout the leave goes on without the file.
            let _ = timeout(LEAVE_TIMEOUT, written).await;
        }
    }
}

pub(super) fn start(
    options: Options,
    snapshot: PoolSnapshot,
    scope: Scope,
    members: watch::Receiver<Arc<Vec<MemberState>>>,
    stats: watch::Receiver<Stats>,
    tasks: &Tasks,
) -> Handle {
    let (sender, leaves) = mpsc::channel(1);
    let writer = SnapshotWriter { options, snapshot, scope, members, stats, file: None, length: 0, is_failing: false };
    tasks.spawn("gossip-memory", writer.run(leaves, tasks.token()));
    Handle(sender)
}

struct SnapshotWriter {
    options: Options,
    snapshot: PoolSnapshot,
    scope: Scope,
    members: watch::Receiver<Arc<Vec<MemberState>>>,
    stats: watch::Receiver<Stats>,
    /// The file, open for appending. With `None`, the next write replaces the whole file.
    file: Option<File>,
    length: usize,
    /// Whether the last write failed.
    is_failing: bool,
}

impl SnapshotWriter {
    async fn run(
        mut self,
        mut leaves: mpsc::Receiver<oneshot::Sender<()>>,
        token: tokio_util::sync::CancellationToken,
    ) {
        loop {
            self.write_changes().await;
            let pause = if self.is_failing { RETRY_AFTER } else { WRITE_INTERVAL };
            tokio::select! {
                () = token.cancelled() => break,
                Some(reply) = leaves.recv() => return self.leave(reply).await,
                () = sleep(pause) => {}
            }
            if self.is_failing {
                continue;
            }
            tokio::select! {
                () = token.cancelled() => break,
                Some(reply) = leaves.recv() => return self.leave(reply).await,
                Ok(()) = self.members.changed() => {}
                Ok(()) = self.stats.changed() => {}
                else => break,
            }
        }
        self.write_changes().await;
        if let Some(file) = &self.file
            && let Err(error) = file.sync_data().await
        {
            failed(self.scope, "sync", &self.options.path, &error);
        }
    }

    /// Records the leave and ends the task.
    async fn leave(mut self, reply: oneshot::Sender<()>) {
        // Pending changes are written first, since `rejoin_after_leave` needs the members that joined since the last
        // write.
        self.write_changes().await;
        self.snapshot.left = true;
        let outcome = match &mut self.file {
            Some(file) => append(file, "leave\n", true).await,
            None => self.rewrite().await,
        };
        if let Err(error) = outcome {
            failed(self.scope, "write", &self.options.path, &error);
        }
        // An error is ignored: it means that the caller has stopped waiting.
        let _ = reply.send(());
    }

    /// Writes the changes since the last call.
    async fn write_changes(&mut self) {
        let members = Arc::clone(&self.members.borrow_and_update());
        let stats = *self.stats.borrow_and_update();
        let clocks = Clocks {
            member: stats.member_time.saturating_sub(1),
            event: stats.event_time.saturating_sub(1),
            query: stats.query_time.saturating_sub(1),
        };
        let (lines, of_members) = self.snapshot.update(&members, clocks);
        let outcome = match &mut self.file {
            Some(_) if lines.is_empty() => return,
            Some(file) if !self.snapshot.is_too_long(self.length + lines.len()) => {
                self.length += lines.len();
                append(file, &lines, of_members).await
            }
            _ => self.rewrite().await,
        };
        match outcome {
            Ok(()) if self.is_failing => {
                self.is_failing = false;
                log_lines::snapshot_recovered(self.scope, &self.options.path);
            }
            Ok(()) => {}
            Err(error) => {
                // The next write replaces the whole file, including what is missing now.
                self.file = None;
                failed(self.scope, "write", &self.options.path, &error);
                self.is_failing = true;
            }
        }
    }

    /// Replaces the file atomically with the current state.
    async fn rewrite(&mut self) -> io::Result<()> {
        self.file = None;
        let path = self.options.path.clone();
        let text = self.snapshot.to_text();
        let length = text.len();
        let replaced = tokio::task::spawn_blocking(move || -> io::Result<std::fs::File> {
            if let Some(directory) = path.parent() {
                std::fs::create_dir_all(directory)?;
            }
            let options = atomic_file::Options { access: Access::Everyone, is_synced: true };
            Ok(replace_with(&path, options, |file| file.write_all(text.as_bytes()))?)
        });
        self.file = Some(File::from_std(replaced.await.map_err(io::Error::other)??));
        self.length = length;
        Ok(())
    }
}

async fn append(file: &mut File, text: &str, sync: bool) -> io::Result<()> {
    file.write_all(text.as_bytes()).await?;
    file.flush().await?;
    if sync {
        file.sync_data().await?;
    }
    Ok(())
}
