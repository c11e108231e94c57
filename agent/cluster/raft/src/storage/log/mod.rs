//! openraft's log storage: entries, votes and the committed position as one chain of frames in preallocated segments,
//! written by one thread with group commit.
//! `recover` opens a log, `state` is the running log, `sync` writes it. `frame`, `index` and `usage` are pure.

#[cfg(test)]
mod crash_tests;
mod frame;
#[cfg(test)]
mod golden_tests;
mod index;
mod recover;
mod segment;
#[cfg(test)]
mod space_tests;
mod state;
mod sync;
#[cfg(test)]
mod tests;
mod usage;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::{bulk, clock};
use openraft::entry::RaftPayload as _;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use parking_lot::{Condvar, Mutex, MutexGuard};
use shared_time::{Moment, WallTime};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::timeout;

use self::frame::{FRAME_BYTES, FrameHeader, Kind};
pub(crate) use self::recover::{RecoverError, describe_missing};
use self::state::{EntryLocation, State, Waiter};
pub(crate) use self::sync::SLOW_AFTER;
pub(crate) use self::usage::Coverage;
use self::usage::Usage;
use super::file::{Disk, read_exact_at};
use super::record;
use crate::latency::Latency;
use crate::types::{Config, Entry, LogId, Payload, Stamp, Vote};

/// The size of a segment on a disk with much free space.
pub(crate) const SEGMENT_BYTES: u64 = 64 << 20;
/// The size of a segment in memory, where small ones are freed sooner.
pub(crate) const SEGMENT_BYTES_IN_MEMORY: u64 = 1 << 20;
/// Bytes of frames that wait for the disk; further appends wait.
const PENDING_BYTES_MAX: u64 = 64 << 20;
/// Bytes of entries that are read for a peer at once.
const READ_BYTES_MAX: u64 = 4 << 20;
/// The most entries that are searched backwards for the last command.
const STAMP_SEARCH_MAX: usize = 64;

/// Called once when the log fails, from the sync thread, with the reason.
pub(crate) type OnFailure = Box<dyn Fn(&str) + Send + Sync>;

/// Whether `disk` has no log.
pub(crate) fn is_missing(disk: &dyn Disk) -> io::Result<bool> {
    Ok(!disk.list()?.iter().any(|name| frame::segment_number(name).is_some()))
}

/// Whether there is a log in `dir`, which may not exist.
pub(crate) fn exists(dir: &std::path::Path) -> bool {
    let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_str().and_then(frame::segment_number).is_some())
}

/// The reason why the log cannot grow, with a remedy.
#[derive(Clone, Debug)]
pub(crate) struct NoSpace {
    pub(crate) reason: Arc<str>,
    /// The next step for the operator.
    pub(crate) remedy: &'static str,
    /// When the log first could not grow.
    pub(crate) since: Moment,
}

struct Shared {
    disk: Arc<dyn Disk>,
    segment_bytes_max: u64,
    state: Mutex<State>,
    /// Wakes the sync thread.
    wakeup: Condvar,
    /// Notified when frames were written, and when the space on the disk has changed.
    progress: Notify,
    /// Notified when entries were appended, before they are written.
    appended: Notify,
    /// Why the log cannot grow; none while it can.
    no_space: watch::Sender<Option<NoSpace>>,
    usage: watch::Sender<Usage>,
    /// The start of the disk operation in progress.
    busy_since: watch::Sender<Option<Moment>>,
    /// The times of the latest disk operations.
    latency: Mutex<Latency>,
    on_failure: OnFailure,
    /// Cancelled when the sync thread has ended.
    ended: tokio_util::sync::CancellationToken,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Wakes the sync thread.
    fn wake(&self) {
        self.wakeup.notify_one();
    }

    /// Starts the sync thread.
    fn start(self: Arc<Self>) -> io::Result<()> {
        agent_runtime::scope::spawn_thread("raft-log", move || {
            sync::run(&self);
            self.ended.cancel();
        })
    }
}

/// The log of a stopped server. Creates no file.
pub(crate) struct OfflineLog(State);

impl OfflineLog {
    pub(crate) fn open(disk: &dyn Disk) -> Result<Self, RecoverError> {
        Ok(Self(State::new(recover::recover(disk, SEGMENT_BYTES, false)?, SEGMENT_BYTES)))
    }

    pub(crate) fn positions(&self) -> record::CarriedState {
        self.0.index.carried()
    }

    pub(crate) fn entries(&self, range: std::ops::Range<u64>) -> io::Result<Vec<Entry>> {
        let (locations, _) = self.0.read(range);
        let mut entries = Vec::new();
        LogStore::read(&locations, &mut entries)?;
        Ok(entries)
    }
}

/// The Raft log of a running server. Clones share one log.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

impl LogStore {
    /// Opens the log, or creates one unless one `is_expected`, and starts its sync thread, which ends with
    /// [`LogStore::close`]. Also returns how many bytes of an unsynced tail were cut off.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        segment_bytes_max: u64,
        is_expected: bool,
        on_failure: OnFailure,
    ) -> Result<(Self, u64), RecoverError> {
        let recovered = recover::recover(&*disk, segment_bytes_max, is_expected)?;
        let segment_bytes = segment::preferred_size(disk.free_bytes(), segment_bytes_max);
        let cut_bytes = recovered.as_ref().map_or(0, |r| r.cut_bytes);
        let shared = Arc::new(Shared {
            disk,
            segment_bytes_max,
            state: Mutex::new(State::new(recovered, segment_bytes)),
            wakeup: Condvar::new(),
            progress: Notify::new(),
            appended: Notify::new(),
            no_space: watch::Sender::new(None),
            usage: watch::Sender::default(),
            busy_since: watch::Sender::new(None),
            latency: Mutex::default(),
            on_failure,
            ended: tokio_util::sync::CancellationToken::new(),
        });
        // The first write happens here, so that a directory that cannot be written fails the start with its path, and
        // not the thread later.
        sync::write_first(&shared)?;
        Arc::clone(&shared).start()?;
        Ok((Self { shared }, cut_bytes))
    }

    /// Why the log cannot grow; none while it can.
    pub(crate) fn no_space(&self) -> watch::Receiver<Option<NoSpace>> {
        self.shared.no_space.subscribe()
    }

    /// The log's use of its disk. It is measured when the log's files change, and each second while they are written.
    pub(crate) fn usage(&self) -> watch::Receiver<Usage> {
        self.shared.usage.subscribe()
    }

    /// The start of the disk operation in progress.
    pub(crate) fn busy_since(&self) -> watch::Receiver<Option<Moment>> {
        self.shared.busy_since.subscribe()
    }

    /// The time to allow for a sync, judged by the latest ones and the one in progress.
    pub(crate) fn sync_time(&self) -> Duration {
        let in_progress = self.shared.busy_since.borrow().map(|since| clock::now().since(since));
        self.shared.latency.lock().expected().max(in_progress.unwrap_or_default())
    }

    /// Whether the disk operation in progress is slow.
    pub(crate) fn is_slow(&self) -> bool {
        self.shared.busy_since.borrow().is_some_and(|since| clock::now().since(since) >= SLOW_AFTER)
    }

    /// Returns once entries of `bytes` have space on the disk, or with the reason if they have none `within` that time.
    /// Must be called before openraft gets the entries: it cannot take them back, and stops when the log fails.
    pub(crate) async fn has_space(&self, bytes: u64, within: Duration) -> Result<(), NoSpace> {
        let until = clock::now() + within;
        loop {
            let mut changed = std::pin::pin!(self.shared.progress.notified());
            // The notification is enabled before the check, so that none in between is missed.
            changed.as_mut().enable();
            let no_space = {
                let mut state = self.shared.lock();
                // A log that has failed or was closed returns its error when entries are appended.
                if state.fits(bytes) || state.ready().is_err() {
                    return Ok(());
                }
                state.requested_bytes = state.requested_bytes.max(bytes);
                self.shared.no_space.borrow().clone()
            };
            match no_space {
                None => {
                    self.shared.wake();
                    changed.await;
                }
                Some(reason) => {
                    if timeout(until.since(clock::now()), changed).await.is_err() {
                        return Err(reason);
                    }
                }
            }
        }
    }

    /// Makes frames that wait for space on a full disk fail instead, since this server is stopping.
    pub(crate) fn stop_waiting(&self) {
        self.shared.lock().is_stopping = true;
        self.shared.wake();
    }

    /// Writes the remaining frames and ends the sync thread. Nothing can be appended afterwards.
    pub(crate) async fn close(&self) {
        self.shared.lock().is_closing = true;
        self.shared.wake();
        self.shared.ended.cancelled().await;
    }

    /// Returns once there is a later entry, which may not be on disk yet.
    pub(crate) async fn until_after(&self, id: Option<LogId>) {
        self.until(|index| index.last() > id).await;
    }

    /// Returns once the entry with this log ID has been appended or purged. An entry of another term at the same index
    /// does not count.
    pub(crate) async fn until_contains(&self, id: LogId) {
        self.until(|index| index.purged() >= Some(id) || index.stamp(id.index).is_some_and(|own| own.id == id)).await;
    }

    async fn until(&self, is_met: impl Fn(&index::EntryIndex) -> bool) {
        loop {
            // The future is created before the check, so that it receives every `notify_waiters` from here on.
            let appended = self.shared.appended.notified();
            if is_met(&self.shared.lock().index) {
                return;
            }
            appended.await;
        }
    }

    /// The last vote, which may not be on disk yet.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.lock().index.vote()
    }

    /// The last purged entry.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.shared.lock().index.purged()
    }

    /// The stamp of an entry, unless it is purged or not in the log.
    pub(crate) fn stamp(&self, index: u64) -> Option<Stamp> {
        self.shared.lock().index.stamp(index)
    }

    /// The stamp of the last command up to `index`. Each election adds an entry that is no command.
    pub(crate) fn last_command_stamp(&self, index: u64) -> Option<Stamp> {
        let state = self.shared.lock();
        let mut stamps = (0..=index).rev().take(STAMP_SEARCH_MAX).map_while(|index| state.index.stamp(index));
        stamps.find(|stamp| stamp.at != WallTime::default())
    }

    /// Returns once everything that was appended so far is on disk.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        self.write_now("it was flushed", |_| {}).await
    }

    /// Purges the entries up to `upto`, durably.
    pub(crate) async fn purge_now(&self, upto: LogId) -> io::Result<()> {
        self.write_now("entries were purged", |state| state.purge(upto)).await
    }

    /// Appends the frames of `change`, which are on disk when this returns.
    async fn write_now(&self, what: &str, change: impl FnOnce(&mut State) + Send) -> io::Result<()> {
        let (call, written) = oneshot::channel();
        {
            let mut state = self.shared.lock();
            state.ready()?;
            change(&mut state);
            state.waiters.push(Waiter::Call(call));
        }
        self.shared.wake();
        written.await.map_err(|_| io::Error::other(format!("the Raft log ended before {what}")))?
    }

    /// Bytes of the log from entry `from` on.
    pub(crate) fn bytes_from(&self, from: u64) -> u64 {
        let state = self.shared.lock();
        state.index.slot(from).map_or(0, |slot| state.end().saturating_sub(slot.position))
    }

    /// Waits until there is room for more frames in memory.
    async fn wait_for_room(&self) -> io::Result<MutexGuard<'_, State>> {
        loop {
            let notified = self.shared.progress.notified();
            let mut notified = std::pin::pin!(notified);
            // Registered before the check, so that no notification in between is missed.
            notified.as_mut().enable();
            {
                let state = self.shared.lock();
                state.ready()?;
                if state.pending_bytes < PENDING_BYTES_MAX {
                    return Ok(state);
                }
            }
            notified.await;
        }
    }

    /// Reads entries from the files. This blocks, but the pages are mostly in memory, and callers read few at once.
    fn read(locations: &[EntryLocation], out: &mut Vec<Entry>) -> io::Result<()> {
        bulk::run_now(locations.iter().map(|place| place.length).sum(), || {
            let mut bytes = Vec::new();
            for place in locations {
                bytes.resize(place.length, 0);
                read_exact_at(&*place.file, place.offset, &mut bytes)?;
                out.push(decode(place, &bytes)?);
            }
            Ok(())
        })
    }

    /// Reads the entries of `range` as they are in `state`, which is unlocked before the files are read.
    fn entries(state: MutexGuard<'_, State>, range: std::ops::Range<u64>) -> io::Result<Vec<Entry>> {
        let (locations, recent) = state.read(range);
        drop(state);
        let mut entries = Vec::with_capacity(locations.len() + recent.len());
        Self::read(&locations, &mut entries)?;
        entries.extend(recent);
        Ok(entries)
    }
}

/// Decodes the frame of an entry. Its checksum was verified when the log was opened, or it was written since.
fn decode(place: &EntryLocation, bytes: &[u8]) -> io::Result<Entry> {
    let damaged = |what: &str| {
        io::Error::new(io::ErrorKind::InvalidData, format!("read entry {} of the Raft log: {what}", place.log_id))
    };
    let head = bytes.first_chunk::<FRAME_BYTES>().ok_or_else(|| damaged("no frame"))?;
    let header = FrameHeader::read(head, u64::MAX).filter(|c| c.index == place.log_id.index);
    let header = header.ok_or_else(|| damaged("another frame"))?;
    let payload = bytes.get(frame::payload(header.length)).ok_or_else(|| damaged("a frame of another length"))?;
    let payload = header.encoded(payload);
    let payload = match Kind::of(header.kind) {
        Some(Kind::Blank) => Payload::blank(),
        Some(Kind::Command) => Payload::normal(record::read_proposal(payload).map_err(|e| damaged(&e.to_string()))?),
        Some(Kind::Membership) => {
            Payload::membership(record::read_membership(payload).map_err(|e| damaged(&e.to_string()))?)
        }
        _ => return Err(damaged("not an entry")),
    };
    Ok(Entry { log_id: place.log_id, payload })
}

/// Converts any range to a half-open one.
fn half_open(range: &impl RangeBounds<u64>) -> std::ops::Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(at) => *at,
        Bound::Excluded(at) => at.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(at) => at.saturating_add(1),
        Bound::Excluded(at) => *at,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<Config> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Self::entries(self.shared.lock(), half_open(&range))
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let state = self.shared.lock();
        // If the first entry was purged meanwhile, no entries are returned: later entries would leave a hole, and
        // an error would stop openraft. openraft then sends an empty message, at which `transport::client` ends the
        // stream.
        if state.index.slot(start).is_none() {
            return Ok(Vec::new());
        }
        let mut room = READ_BYTES_MAX;
        let fits = |index: &u64| {
            let length = state.index.slot(*index).map_or(0, |slot| u64::from(slot.length));
            let fits = *index == start || length <= room;
            room = room.saturating_sub(length);
            fits
        };
        let count = (start..end).take_while(fits).count() as u64;
        Self::entries(state, start..start + count)
    }

    /// Returns the last log ID of each leader. openraft's documentation asks for the first, but its test suite and its
    /// engine expect the last.
    async fn get_key_log_ids(&mut self, range: RangeInclusive<LogId>) -> io::Result<Vec<LogId>> {
        let range = range.start().index..range.end().index.saturating_add(1);
        Ok(self.shared.lock().index.term_ends(range))
    }
}

impl RaftLogStorage<Config> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Config>> {
        let state = self.shared.lock();
        Ok(LogState { last_purged_log_id: state.index.purged(), last_log_id: state.index.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Term and candidate are durable on return, which is all that Raft needs. The fact that this candidate has won is
    /// written only with its first entries, which spares an election two syncs in a row.
    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        {
            let mut state = self.shared.lock();
            if state.index.vote().is_some_and(|stored| stored.leader_id == vote.leader_id) {
                state.ready()?;
                state.vote(vote);
                return Ok(());
            }
        }
        self.write_now("the vote was saved", |state| state.vote(vote)).await
    }

    /// Records the commit index without waiting for the disk: the sync thread writes it with the next batch.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let is_asleep = {
            let mut state = self.shared.lock();
            state.ready()?;
            state.index.set_committed(committed);
            state.is_asleep
        };
        if is_asleep {
            self.shared.wake();
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.lock().index.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Config>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        {
            let mut state = self.wait_for_room().await?;
            for entry in entries {
                state.append(entry)?;
            }
            state.waiters.push(Waiter::Openraft(callback));
        }
        self.shared.wake();
        self.shared.appended.notify_waiters();
        Ok(())
    }

    /// Removes the entries after `last`, durably. Otherwise, after a power loss, the log could contradict the snapshot
    /// that openraft installs next.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.write_now("entries were truncated", |state| state.truncate(last.map_or(0, |id| id.index + 1))).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let mut state = self.shared.lock();
        state.ready()?;
        state.purge(upto);
        drop(state);
        self.shared.wake();
        Ok(())
    }
}
