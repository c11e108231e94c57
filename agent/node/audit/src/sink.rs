//! One file of the audit log, written by a thread of its own. Lines that it cannot take are dropped and counted.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use std::{fs, io, thread};

use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::scope::spawn_thread;
use agent_runtime::write_watch::WriteWatch;
use agent_telemetry::logs::{FileSettings, LogFile};
use shared_api::conditions::Kind;

/// The most lines that wait for the disk. Further ones are dropped.
const LINES_MAX: usize = 32_768;
const BYTES_MAX: usize = 16 << 20;
/// The pause of the writing thread, in which lines gather, so that a request need not wake the thread.
const PAUSE: Duration = Duration::from_millis(5);
/// Lines share one write up to this size. A file exceeds its `rotate_bytes` by at most one such batch.
const BATCH_BYTES: usize = 16 << 10;
const FINISH_TIME_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Sink {
    queue: SyncSender<Arc<str>>,
    state: Arc<State>,
}

struct State {
    settings: FileSettings,
    queued_bytes: AtomicUsize,
    dropped: AtomicU64,
    is_failing: AtomicBool,
    watch: WriteWatch,
}

impl Sink {
    pub(crate) fn start(sink: &agent_config::audit::Sink) -> io::Result<Self> {
        let settings = FileSettings {
            path: sink.path.clone(),
            bytes_max: sink.rotate_bytes,
            age_max: sink.rotate_duration,
            archives_max: sink.rotate_max_files,
            mode: sink.mode,
        };
        let watch = WriteWatch::new(&settings.path.to_string_lossy());
        let state =
            Arc::new(State { settings, watch, queued_bytes: 0.into(), dropped: 0.into(), is_failing: false.into() });
        let (queue, lines) = sync_channel(LINES_MAX);
        let writer = Arc::clone(&state);
        spawn_thread("audit", move || writer.run(&lines))?;
        Ok(Self { queue, state })
    }

    pub(crate) fn send(&self, line: &Arc<str>) {
        self.state.watch.check();
        let is_full = self.state.queued_bytes.fetch_add(line.len(), Relaxed) > BYTES_MAX;
        if is_full || self.queue.try_send(Arc::clone(line)).is_err() {
            self.state.queued_bytes.fetch_sub(line.len(), Relaxed);
            self.state.drop_lines(1, &io::Error::other("the file takes lines more slowly than they come"));
        }
    }

    pub(crate) fn dropped(&self) -> u64 {
        self.state.dropped.load(Relaxed)
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.state.is_failing.load(Relaxed)
    }

    pub(crate) fn finish(&self) {
        let until = clock::now() + FINISH_TIME_MAX;
        while self.state.queued_bytes.load(Relaxed) > 0 && clock::now() < until {
            thread::sleep(PAUSE);
        }
    }
}

/// The lines of one write.
struct Batch {
    lines: Vec<Arc<str>>,
    bytes: usize,
}

impl Batch {
    fn take(waiting: &mut impl Iterator<Item = Arc<str>>) -> Option<Self> {
        let mut batch = Self { lines: Vec::new(), bytes: 0 };
        while batch.bytes < BATCH_BYTES
            && let Some(line) = waiting.next()
        {
            batch.bytes += line.len();
            batch.lines.push(line);
        }
        (!batch.lines.is_empty()).then_some(batch)
    }
}

impl State {
    fn run(&self, lines: &Receiver<Arc<str>>) {
        let mut file = self.open().inspect_err(|error| self.fail(error));
        while let Ok(first) = lines.recv() {
            if file.as_ref().map_or(true, LogFile::was_moved) {
                file = self.open();
            }
            let dropped = self.dropped.load(Relaxed);
            let mut waiting = std::iter::once(first).chain(lines.try_iter()).take(LINES_MAX);
            while let Some(batch) = Batch::take(&mut waiting) {
                let text = batch.lines.join("\n");
                match &mut file {
                    Ok(file) => self
                        .watch
                        .during(|| file.write(&text))
                        .unwrap_or_else(|error| self.drop_lines(batch.lines.len(), &error)),
                    Err(error) => self.drop_lines(batch.lines.len(), error),
                }
                self.queued_bytes.fetch_sub(batch.bytes, Relaxed);
            }
            let has_kept_up = dropped == self.dropped.load(Relaxed);
            if has_kept_up && self.is_failing.swap(false, Relaxed) {
                conditions::clear(Kind::WriteFailed, &self.settings.path.to_string_lossy());
                tracing::warn!(name: EXPLAINED, target: "agent.audit", path = %self.settings.path.display(), dropped, "the audit log is written again");
            }
            thread::sleep(PAUSE);
        }
    }

    fn open(&self) -> io::Result<LogFile> {
        if self.settings.path.is_dir() {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        if let Some(directory) = self.settings.path.parent() {
            fs::create_dir_all(directory)?;
        }
        LogFile::open(self.settings.clone())
    }

    fn drop_lines(&self, count: usize, error: &io::Error) {
        self.dropped.fetch_add(count as u64, Relaxed);
        self.fail(error);
    }

    fn fail(&self, error: &io::Error) {
        if !self.is_failing.swap(true, Relaxed) {
            let evidence = || format!("the audit log cannot be written, lines are lost: {error}");
            conditions::set(Kind::WriteFailed, &self.settings.path.to_string_lossy(), evidence);
            tracing::error!(name: EXPLAINED, target: "agent.audit", path = %self.settings.path.display(), %error, "cannot write the audit log, lines are lost until it works");
        }
    }
}
