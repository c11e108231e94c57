//! The thread that writes the log, with group commit: it takes everything that was appended while the disk was busy,
//! writes it, syncs once, and answers all waiting callers. It allocates the next segment ahead, so that a full disk is
//! noticed before entries are appended that do not fit. A batch that still runs out of space is retried. Any other
//! failed write, and any failed sync, ends the log: the content of the disk is then unknown, so nothing more is
//! acknowledged and the agent stops.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::exhaustion;
use parking_lot::MutexGuard;
use rustix::io::Errno;
use shared_time::Moment;

use super::state::{DiskStep, State, Waiter};
use super::{NoSpace, Shared, frame, segment};
use crate::storage::failed_disk_advice;
use crate::storage::file::{File, is_no_space};

/// How long the committed position waits for a next batch before it is written alone. It is not synced: it only
/// shortens the next start.
const COMMITTED_LINGER: Duration = Duration::from_millis(20);

/// The pause between two attempts to write to a full disk.
const SPACE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often the free space is measured while the log is written, since other files change it too.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// A disk operation that takes this long is logged.
pub(crate) const SLOW_AFTER: Duration = Duration::from_secs(1);
/// The most bytes that are written and synced at once. A longer write is split, and each piece counts as a disk
/// operation of its own.
const PIECE_BYTES: usize = 8 << 20;
/// Zeros are written ahead of the frames, up to a multiple of this. The first write of an allocated block changes the
/// file's metadata, which doubles the time of its sync.
const ZEROED_BYTES: u64 = 256 << 10;
/// The name of the next segment until it is in use. A file with this name is deleted when the log is opened.
const NEXT: &str = "next.tmp";

/// Runs until the log is closed or fails.
pub(super) fn run(shared: &Shared) {
    let mut writer = Writer::new(shared);
    loop {
        if let Some((mut batch, closing)) = wait_for_batch(shared) {
            loop {
                match write_batch(shared, &mut writer, &mut batch) {
                    BatchResult::Done if closing => return,
                    BatchResult::Done => break,
                    BatchResult::Failed => return,
                    BatchResult::NoSpace => {
                        let waits_for_space = |state: &mut State| !state.is_stopping && !state.is_closing;
                        // The wait has a limit, since only the next attempt can find out whether there is space again.
                        shared.wakeup.wait_while_for(&mut lock(shared), waits_for_space, SPACE_RETRY_INTERVAL);
                    }
                }
            }
        }
        writer.allocate_ahead();
    }
}

/// Marks the disk as busy until it is dropped.
struct Busy<'a>(&'a Shared);

impl<'a> Busy<'a> {
    fn begin(shared: &'a Shared) -> Self {
        shared.busy_since.send_replace(Some(clock::now()));
        Self(shared)
    }

    /// Marks the end of one disk operation and the start of the next, so that a disk that makes progress does not count
    /// as hanging.
    fn renew(&self) {
        self.end(Some(clock::now()));
    }

    fn end(&self, next: Option<Moment>) {
        let Some(since) = self.0.busy_since.send_replace(next) else { return };
        let took = clock::now().since(since);
        self.0.latency.lock().record(took);
        if took >= SLOW_AFTER {
            metrics::counter!("quorate.raft.slow_syncs").increment(1);
            tracing::warn!(
                name: EXPLAINED, target: "agent.server.raft",
                { path = %self.0.disk.place(), took = %shared_go::duration::format(took) },
                "slow write of the Raft log: check the disk"
            );
        }
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.end(None);
    }
}

/// The result of writing a batch.
enum BatchResult {
    /// All waiting callers are answered.
    Done,
    /// The rest of the batch has to be written again later.
    NoSpace,
    /// The log has failed, and all callers got the error.
    Failed,
}

/// Writes a batch, or the rest of one.
fn write_batch(shared: &Shared, writer: &mut Writer<'_>, batch: &mut Batch) -> BatchResult {
    let place = shared.disk.place();
    let error = match writer.write(batch) {
        Ok(()) => {
            let mut state = lock(shared);
            state.advance(batch.end, batch.sync.then_some(batch.end));
            state.is_out_of_space = false;
            drop(state);
            shared.progress.notify_waiters();
            batch.waiters.drain(..).for_each(|waiter| waiter.answer(None));
            return BatchResult::Done;
        }
        Err(BatchError::Broken(error)) => error,
        Err(BatchError::NoSpace(error)) => {
            let mut state = lock(shared);
            if !state.is_stopping && !state.is_closing {
                state.is_out_of_space = true;
                drop(state);
                writer.report_no_space(&error);
                return BatchResult::NoSpace;
            }
            error
        }
    };
    let text = format!("write the Raft log in {place}: {error}; {}", failed_disk_advice(&place));
    let mut state = lock(shared);
    state.failed = Some(text.clone());
    state.steps.clear();
    let mut waiters = std::mem::take(&mut batch.waiters);
    waiters.append(&mut state.waiters);
    drop(state);
    // The failure is reported before the callers are answered, since openraft then stops too, with a less exact reason.
    (shared.on_failure)(&text);
    shared.progress.notify_waiters();
    for waiter in waiters {
        waiter.answer(Some(&text));
    }
    BatchResult::Failed
}

/// Writes the start of a new log, so that an unusable directory is reported when the log is opened.
pub(super) fn write_first(shared: &Shared) -> io::Result<()> {
    match shared.disk.remove(NEXT) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut state = lock(shared);
    let steps = std::mem::take(&mut state.steps);
    let mut batch = Batch { steps, done: 0, waiters: Vec::new(), end: state.end(), sync: true };
    let bytes = state.segments.back().map_or(0, |segment| segment.size);
    state.pending_bytes = 0;
    drop(state);
    match Writer::new(shared).write(&mut batch) {
        Ok(()) => {}
        Err(BatchError::Broken(error)) => return Err(error),
        Err(BatchError::NoSpace(error)) => {
            let text = format!("a new log takes {} KiB of disk space, make room for it: {error}", bytes >> 10);
            return Err(io::Error::new(error.kind(), text));
        }
    }
    lock(shared).advance(batch.end, Some(batch.end));
    Ok(())
}

struct Batch {
    steps: Vec<DiskStep>,
    /// The number of steps that are done.
    done: usize,
    waiters: Vec<Waiter>,
    /// The log position after the batch's last frame.
    end: u64,
    pub(super) sync: bool,
}

fn lock(shared: &Shared) -> MutexGuard<'_, State> {
    shared.state.lock()
}

/// Waits for the next batch, and also returns whether it is the last one. `None` means that it is time to check for
/// disk space.
fn wait_for_batch(shared: &Shared) -> Option<(Batch, bool)> {
    let mut state = lock(shared);
    let mut lingered = false;
    loop {
        if let Some(batch) = take_batch(&mut state, lingered) {
            return Some((batch, state.is_closing));
        }
        let has_space = shared.no_space.borrow().is_none();
        if state.requested_bytes > 0 && has_space {
            return None;
        }
        state.is_asleep = lingered;
        if lingered && has_space {
            shared.wakeup.wait(&mut state);
            (state.is_asleep, lingered) = (false, false);
            continue;
        }
        let rest = if lingered { SPACE_RETRY_INTERVAL } else { COMMITTED_LINGER };
        let has_timed_out = shared.wakeup.wait_for(&mut state, rest).timed_out();
        state.is_asleep = false;
        if lingered && has_timed_out {
            return None;
        }
        lingered = has_timed_out;
    }
}

/// Takes everything that is to be written. If only the committed position has changed, it is written only once it has
/// waited for a batch in vain, which `lingered` tells.
fn take_batch(state: &mut State, lingered: bool) -> Option<Batch> {
    let sync = !state.steps.is_empty() || !state.waiters.is_empty() || state.is_closing;
    let is_due = sync || (lingered && state.is_committed_unwritten());
    if !is_due {
        return None;
    }
    state.write_committed();
    state.pending_bytes = 0;
    Some(Batch {
        steps: std::mem::take(&mut state.steps),
        done: 0,
        waiters: std::mem::take(&mut state.waiters),
        end: state.end(),
        sync,
    })
}

/// Why a batch was not written.
enum BatchError {
    /// Nothing is lost: the rest can be written once there is space.
    NoSpace(io::Error),
    Broken(io::Error),
}

impl From<io::Error> for BatchError {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

/// Classifies the error of an allocation or a write. It is not for syncs: after a sync that failed for lack of space,
/// data may be lost.
fn write_error(error: io::Error) -> BatchError {
    if is_no_space(&error) { BatchError::NoSpace(error) } else { BatchError::Broken(error) }
}

struct Writer<'a> {
    shared: &'a Shared,
    sync_time: metrics::Histogram,
    /// The segment that was written last, with its number.
    file: Option<(u64, Arc<dyn File>)>,
    /// The allocated next segment, with its size.
    next: Option<(Arc<dyn File>, u64)>,
    /// When the disk last had no space; none once it has space again, or a segment was deleted.
    no_space_at: Option<Moment>,
    /// When the usage was published; none if the log's files have changed since.
    measured_at: Option<Moment>,
}

impl<'a> Writer<'a> {
    fn new(shared: &'a Shared) -> Self {
        let sync_time = metrics::histogram!("quorate.raft.sync");
        Self { shared, sync_time, file: None, next: None, no_space_at: None, measured_at: None }
    }

    fn write(&mut self, batch: &mut Batch) -> Result<(), BatchError> {
        let busy = Busy::begin(self.shared);
        while let Some(step) = batch.steps.get(batch.done) {
            match step {
                DiskStep::Create { number, size, head } => self.create(*number, *size, head, &busy)?,
                DiskStep::Write { number, offset, bytes } => {
                    for (index, piece) in bytes.chunks(PIECE_BYTES).enumerate() {
                        if index > 0 {
                            self.sync()?;
                            busy.renew();
                        }
                        let position = offset + (index * PIECE_BYTES) as u64;
                        self.segment(*number)?.write_at(position, piece).map_err(write_error)?;
                    }
                    self.zero_ahead(*number, *offset..offset + bytes.len() as u64)?;
                }
                DiskStep::Remove { .. } => {}
            }
            batch.done += 1;
        }
        if batch.sync {
            self.sync()?;
        }
        for step in &batch.steps {
            if let DiskStep::Remove { number } = step {
                busy.renew();
                self.shared.disk.remove(&frame::segment_name(*number))?;
                // Each removal is synced before the next, so that the remaining segments are consecutive after any
                // crash.
                self.shared.disk.sync()?;
                self.no_space_at = None;
                self.measured_at = None;
            }
        }
        if self.measured_at.is_none_or(|at| clock::now().since(at) >= MEASURE_INTERVAL) {
            self.publish_usage(self.shared.disk.free_bytes());
        }
        Ok(())
    }

    fn publish_usage(&mut self, free_bytes: Option<u64>) {
        let mut state = lock(self.shared);
        state.segment_bytes = segment::preferred_size(free_bytes, self.shared.segment_bytes_max);
        let usage = state.usage(free_bytes);
        drop(state);
        self.shared.usage.send_replace(usage);
        self.measured_at = Some(clock::now());
    }

    /// Writes zeros behind frames that have crossed a multiple of [`ZEROED_BYTES`], up to the next multiple.
    fn zero_ahead(&mut self, number: u64, frames: Range<u64>) -> io::Result<()> {
        let end = frames.end.next_multiple_of(ZEROED_BYTES);
        if frames.start.next_multiple_of(ZEROED_BYTES) == end {
            return Ok(());
        }
        let file = self.segment(number)?;
        let length = end.min(file.size()?).saturating_sub(frames.end);
        match file.write_at(frames.end, &vec![0; usize::try_from(length).unwrap_or(0)]) {
            // A full disk is no error here: the bytes read as zero anyway.
            Err(error) if is_no_space(&error) => Ok(()),
            result => result,
        }
    }

    /// Creates a segment. Its head claims that everything before it is on disk, so that is synced first. The head
    /// itself is synced before anything follows it: an invalid head with data after it is damage, never an interrupted
    /// creation.
    fn create(&mut self, number: u64, size: u64, head: &[u8], busy: &Busy<'_>) -> Result<(), BatchError> {
        self.sync()?;
        busy.renew();
        let file = self.allocate(size).map_err(write_error)?;
        file.write_at(0, head).map_err(write_error)?;
        file.sync()?;
        busy.renew();
        self.shared.disk.rename(NEXT, &frame::segment_name(number))?;
        self.shared.disk.sync()?;
        busy.renew();
        self.next = None;
        self.measured_at = None;
        let mut state = lock(self.shared);
        state.is_unallocated = false;
        if let Some(segment) = state.segments.iter_mut().find(|s| s.number == number) {
            segment.file = Some(Arc::clone(&file));
        }
        drop(state);
        self.file = Some((number, file));
        Ok(())
    }

    /// Allocates the next segment with at least `size` bytes.
    fn allocate(&mut self, size: u64) -> io::Result<Arc<dyn File>> {
        let file = match &self.next {
            Some((file, allocated)) if *allocated >= size => return Ok(Arc::clone(file)),
            Some((file, _)) => {
                file.extend(size)?;
                Arc::clone(file)
            }
            None => self.shared.disk.create(NEXT, size)?,
        };
        self.next = Some((Arc::clone(&file), size));
        Ok(file)
    }

    /// Allocates the next segment for entries of `entry_bytes`, with the best size that there is space for.
    fn allocate_next(&mut self, entry_bytes: u64) -> io::Result<()> {
        let _busy = Busy::begin(self.shared);
        let preferred = segment::preferred_size(self.shared.disk.free_bytes(), self.shared.segment_bytes_max);
        let mut allocated = Err(io::ErrorKind::StorageFull.into());
        for size in segment::sizes(preferred, entry_bytes) {
            allocated = self.allocate(size).map(|_| lock(self.shared).next_bytes = size);
            if allocated.is_ok() {
                break;
            }
        }
        // The error counts more than the reported free space, which does not show a quota.
        let is_full = allocated.as_ref().is_err_and(is_no_space);
        self.publish_usage(if is_full { Some(0) } else { self.shared.disk.free_bytes() });
        allocated
    }

    /// Allocates the next segment when it is time to; on a full disk, once in each retry interval.
    fn allocate_ahead(&mut self) {
        if self.no_space_at.is_some_and(|at| clock::now().since(at) < SPACE_RETRY_INTERVAL) {
            return;
        }
        let (is_due, requested_bytes) = {
            let mut state = lock(self.shared);
            (state.needs_next_segment(), std::mem::take(&mut state.requested_bytes))
        };
        if is_due && let Err(error) = self.allocate_next(requested_bytes) {
            // Smaller entries may still find space. If they do not, the first error has said why.
            if requested_bytes > 0 && lock(self.shared).needs_next_segment() {
                let _ = self.allocate_next(0);
            }
            return self.report_no_space(&error);
        }
        self.no_space_at = None;
        let had_no_space = self.shared.no_space.borrow().is_some();
        if had_no_space {
            self.shared.no_space.send_replace(None);
            let place = self.shared.disk.place();
            tracing::info!(target: "agent.server.raft", path = %place, "there is space for the Raft log again");
        }
        if requested_bytes > 0 || had_no_space {
            self.shared.progress.notify_waiters();
        }
    }

    /// Publishes that the log cannot grow, and wakes the callers that wait for space.
    fn report_no_space(&mut self, error: &io::Error) {
        let place = self.shared.disk.place();
        let (cause, remedy) = match Errno::from_io_error(error) {
            Some(Errno::MFILE | Errno::NFILE) => ("no file descriptor", "raise the limit of open files"),
            _ if exhaustion::note_failed_write(error) => ("no space", "make room on that disk"),
            _ => ("no new file", "check that disk"),
        };
        let reason = format!("{cause} for the Raft log in {place}: {error}");
        self.no_space_at = Some(clock::now());
        let since = self.shared.no_space.borrow().as_ref().map(|earlier| earlier.since);
        if since.is_none() {
            tracing::error!(target: "agent.server.raft", "{reason}; this server takes only writes that still fit: {remedy}");
        }
        let since = since.unwrap_or_else(clock::now);
        self.shared.no_space.send_replace(Some(NoSpace { reason: reason.into(), remedy, since }));
        self.shared.progress.notify_waiters();
    }

    fn segment(&mut self, number: u64) -> io::Result<&dyn File> {
        if self.file.as_ref().is_none_or(|(open, _)| *open != number) {
            let state = lock(self.shared);
            let file = state.segments.iter().find(|s| s.number == number).and_then(|s| s.file.clone());
            drop(state);
            self.file = file.map(|file| (number, file));
        }
        match &self.file {
            Some((_, file)) => Ok(&**file),
            None => Err(io::Error::other("a segment of the Raft log is not open")),
        }
    }

    fn sync(&self) -> io::Result<()> {
        let Some((_, file)) = &self.file else { return Ok(()) };
        let start = clock::now();
        file.sync()?;
        self.sync_time.record(clock::now().since(start).as_secs_f64() * 1_000.0);
        Ok(())
    }
}
