//! The state of the running log, under one lock that is held for work in memory only: the index, recent entries, the
//! disk operations that are pending, and the callers that wait for them. `sync` performs the operations.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::storage::IOFlushed;
use tokio::sync::oneshot;

use super::frame::{self, Cursor, FRAME_BYTES, Frame, HEAD_BYTES, Head, Kind};
use super::index::{EntryIndex, Slot};
use super::recover::Recovered;
use super::segment::{self, Segment, TAIL_BYTES};
use super::usage::{Sealed, Usage};
use crate::storage::file::File;
use crate::storage::record;
use crate::types::{Config, Entry, LogId, Stamp, Vote};

/// Encoded bytes of recent entries that are kept decoded, for the state machine and replication, which read them at
/// once.
const CACHE_BYTES_MAX: u64 = 2 << 20;

/// A step of the sync thread. The order matters.
pub(super) enum DiskStep {
    /// Creates a segment with its head.
    Create { number: u64, size: u64, head: [u8; HEAD_BYTES] },
    /// Writes frames at `offset` of segment `number`.
    Write { number: u64, offset: u64, bytes: Vec<u8> },
    /// Deletes a segment, after everything else in the batch is on disk.
    Remove { number: u64 },
}

/// A caller that waits for its frames to be on disk.
pub(super) enum Waiter {
    Openraft(IOFlushed<Config>),
    Call(oneshot::Sender<io::Result<()>>),
}

impl Waiter {
    pub(super) fn answer(self, failed: Option<&str>) {
        let result = || failed.map_or(Ok(()), |text| Err(io::Error::other(text.to_owned())));
        match self {
            Self::Openraft(callback) => callback.io_completed(result()),
            // An error is ignored: it means that the caller no longer waits.
            Self::Call(call) => drop(call.send(result())),
        }
    }
}

pub(super) struct State {
    pub(super) index: EntryIndex,
    pub(super) segments: VecDeque<Segment>,
    pub(super) chain: Cursor,
    /// The preferred size of a new segment, which follows the free space.
    pub(super) segment_bytes: u64,
    /// Size of the next segment if it is allocated already, else 0.
    pub(super) next_bytes: u64,
    /// The largest append that waits for space.
    pub(super) requested_bytes: u64,
    /// The last segment was started before its file was allocated, and has none yet.
    pub(super) is_unallocated: bool,
    /// Appended frames cannot be written for lack of space.
    pub(super) is_out_of_space: bool,
    /// The last entries, decoded, with their encoded size. All entries that are not yet in a file are in it.
    cache: VecDeque<(Entry, u64)>,
    cache_bytes: u64,
    /// Everything before this position is in the files.
    pub(super) written: u64,
    /// Everything before this position is on disk.
    pub(super) synced: u64,
    pub(super) steps: Vec<DiskStep>,
    pub(super) pending_bytes: u64,
    pub(super) waiters: Vec<Waiter>,
    /// The committed position in the last frame that has one.
    committed_written: Option<LogId>,
    /// Why the log has failed, after which it accepts nothing.
    pub(super) failed: Option<String>,
    pub(super) is_closing: bool,
    /// This server is stopping: nothing waits for space any more.
    pub(super) is_stopping: bool,
    /// The sync thread sleeps without a timeout.
    pub(super) is_asleep: bool,
    /// A buffer that is reused for encoding entries.
    buffer: Vec<u8>,
}

impl State {
    /// Continues the recovered log, or starts a new one.
    pub(super) fn new(recovered: Option<Recovered>, segment_bytes: u64) -> Self {
        let none = Cursor { salt: 0, prev: 0, position: 0 };
        let (segments, chain, index) = match recovered {
            Some(r) => (r.segments, r.chain, r.index),
            None => (VecDeque::new(), none, EntryIndex::default()),
        };
        let mut state = Self {
            committed_written: index.committed(),
            index,
            segments,
            chain,
            segment_bytes,
            next_bytes: 0,
            requested_bytes: 0,
            is_unallocated: false,
            is_out_of_space: false,
            cache: VecDeque::new(),
            cache_bytes: 0,
            written: chain.position,
            synced: chain.position,
            steps: Vec::new(),
            pending_bytes: 0,
            waiters: Vec::new(),
            failed: None,
            is_closing: false,
            is_stopping: false,
            is_asleep: false,
            buffer: Vec::new(),
        };
        if state.segments.is_empty() {
            state.start_segment(0);
        }
        state
    }

    pub(super) fn ready(&self) -> io::Result<()> {
        match &self.failed {
            Some(text) => Err(io::Error::other(text.clone())),
            None if self.is_closing => Err(io::Error::other("the Raft log is closed")),
            None => Ok(()),
        }
    }

    /// Position after the last frame.
    pub(super) fn end(&self) -> u64 {
        self.chain.position
    }

    /// Whether entries of `bytes` fit into the last or the next segment as they are allocated.
    pub(super) fn fits(&self, bytes: u64) -> bool {
        let room = |last: &Segment| (last.base + last.size - segment::reserve(last.size)).saturating_sub(self.end());
        let room_in_last = self.segments.back().map_or(0, room);
        let room_in_next = self.next_bytes - segment::reserve(self.next_bytes);
        !self.is_unallocated && !self.is_out_of_space && bytes <= room_in_last.max(room_in_next)
    }

    /// Whether it is time to allocate the next segment.
    pub(super) fn needs_next_segment(&self) -> bool {
        // No further file is allocated while the last segment has no file, since that segment may still take the file
        // that was allocated ahead.
        let Some(last) = self.segments.back().filter(|last| last.file.is_some()) else { return false };
        let ahead = if self.next_bytes == 0 { last.size / 4 } else { 0 };
        !self.fits(self.requested_bytes.max(ahead))
    }

    pub(super) fn usage(&self, free_bytes: Option<u64>) -> Usage {
        // A segment whose entries were purged while it was the last one is deleted by the next purge.
        let unpurged = self.index.purged().map_or(0, |id| id.index + 1);
        let seal = |segment: &Segment| Sealed { bytes: segment.size, last: segment.last.unwrap_or(0).max(unpurged) };
        let mut sealed: Vec<Sealed> = self.segments.iter().map(seal).collect();
        sealed.pop();
        let log_bytes = self.segments.iter().map(|segment| segment.size).sum::<u64>() + self.next_bytes;
        Usage { free_bytes, log_bytes, sealed }
    }

    pub(super) fn append(&mut self, entry: Entry) -> io::Result<()> {
        let LogId { leader_id, index } = entry.log_id;
        let mut payload = std::mem::take(&mut self.buffer);
        payload.clear();
        let (kind, payload) = match &entry.payload {
            EntryPayload::Blank => (Kind::Blank, payload),
            EntryPayload::Normal(proposal) => (Kind::Command, record::write_proposal(proposal, payload)),
            EntryPayload::Membership(members) => (Kind::Membership, record::write_membership(members, payload)),
        };
        let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        if payload.len() > frame::PAYLOAD_BYTES_MAX {
            return Err(io::Error::other("an entry is too long for the Raft log"));
        }
        let position = self.append_frame(kind, leader_id.term, index, &payload);
        self.buffer = payload;
        let slot = Slot { position, length, term: leader_id.term, at: Stamp::of(&entry).at };
        self.index.push(index, slot).map_err(io::Error::other)?;
        if let Some(segment) = self.segments.back_mut() {
            segment.last = segment.last.max(Some(index));
        }
        let size = frame::frame_bytes(length as usize);
        self.cache.push_back((entry, size));
        self.cache_bytes += size;
        self.evict();
        Ok(())
    }

    pub(super) fn vote(&mut self, vote: &Vote) {
        let payload = record::write_vote(vote, Vec::new());
        self.append_frame(Kind::Vote, vote.leader_id.term, 0, &payload);
        self.index.set_vote(*vote);
    }

    /// Removes the entries from `from` on.
    pub(super) fn truncate(&mut self, from: u64) {
        if from >= self.index.next() {
            return;
        }
        self.append_frame(Kind::Truncate, 0, from, &[]);
        self.index.truncate(from);
        while self.cache.back().is_some_and(|(entry, _)| entry.log_id.index >= from) {
            self.cache_bytes -= self.cache.pop_back().map_or(0, |(_, size)| size);
        }
    }

    /// Removes the entries up to `upto`, and the segments that have no later entries.
    pub(super) fn purge(&mut self, upto: LogId) {
        self.append_frame(Kind::Purge, upto.leader_id.term, upto.index, &[]);
        self.index.purge(upto);
        while self.cache.front().is_some_and(|(entry, _)| entry.log_id.index <= upto.index) {
            self.cache_bytes -= self.cache.pop_front().map_or(0, |(_, size)| size);
        }
        while self.segments.len() > 1
            && self.segments.front().is_some_and(|first| first.last.is_none_or(|last| last <= upto.index))
        {
            if let Some(Segment { number, .. }) = self.segments.pop_front() {
                self.steps.push(DiskStep::Remove { number });
            }
        }
    }

    /// Whether the committed position has advanced since it was last written.
    pub(super) fn is_committed_unwritten(&self) -> bool {
        self.index.committed() != self.committed_written
    }

    pub(super) fn write_committed(&mut self) {
        if self.is_committed_unwritten()
            && let Some(id) = self.index.committed()
        {
            self.append_frame(Kind::Committed, id.leader_id.term, id.index, &[]);
        }
        self.committed_written = self.index.committed();
    }

    /// Records that everything before `written` is in the files, and everything before `synced` on disk.
    pub(super) fn advance(&mut self, written: u64, synced: Option<u64>) {
        self.written = written;
        self.synced = synced.unwrap_or(self.synced);
        self.evict();
    }

    fn evict(&mut self) {
        while self.cache_bytes > CACHE_BYTES_MAX {
            let Some((entry, size)) = self.cache.front() else { break };
            let slot = self.index.slot(entry.log_id.index);
            // An entry that is not in a file yet must stay in the cache, the only place where it can be read.
            if slot.is_some_and(|slot| slot.position >= self.written) {
                break;
            }
            self.cache_bytes -= size;
            self.cache.pop_front();
        }
    }

    /// Appends a frame, in a new segment if it does not fit, and returns its position.
    fn append_frame(&mut self, kind: Kind, term: u64, index: u64, payload: &[u8]) -> u64 {
        let size = frame::frame_bytes(payload.len());
        if self.segments.back().is_none_or(|s| self.chain.position + size + TAIL_BYTES > s.base + s.size) {
            self.start_segment(size);
        }
        self.push_frame(kind, term, index, payload)
    }

    fn push_frame(&mut self, kind: Kind, term: u64, index: u64, payload: &[u8]) -> u64 {
        let position = self.chain.position;
        let frame = Frame { kind, term, index, synced: self.synced };
        let (number, base) = self.segments.back().map_or((0, 0), |s| (s.number, s.base));
        if !matches!(self.steps.last(), Some(DiskStep::Write { number: same, .. }) if *same == number) {
            self.steps.push(DiskStep::Write { number, offset: position - base, bytes: Vec::new() });
        }
        if let Some(DiskStep::Write { bytes, .. }) = self.steps.last_mut() {
            frame::write(&mut self.chain, &frame, payload, bytes);
        }
        self.pending_bytes += self.chain.position - position;
        position
    }

    /// Starts a segment that has room for a frame of `size` bytes.
    fn start_segment(&mut self, size: u64) {
        let carried = record::write_carried(&self.index.carried(), Vec::new());
        let head = Head {
            salt: uuid::Uuid::new_v4().as_fields().0,
            prev: self.chain.prev,
            number: self.segments.back().map_or(1, |s| s.number + 1),
            base: self.chain.position,
        };
        let least = HEAD_BYTES as u64 + frame::frame_bytes(carried.len()) + size + TAIL_BYTES;
        self.is_unallocated = self.next_bytes < least;
        let bytes = if self.is_unallocated { self.segment_bytes.max(least) } else { self.next_bytes };
        self.next_bytes = 0;
        self.steps.push(DiskStep::Create { number: head.number, size: bytes, head: head.write() });
        self.segments.push_back(Segment { number: head.number, base: head.base, size: bytes, last: None, file: None });
        self.chain = head.chain();
        // The sync thread syncs the previous segment before it creates this one.
        let synced = std::mem::replace(&mut self.synced, head.base);
        self.push_frame(Kind::Checkpoint, 0, 0, &carried);
        self.synced = synced;
    }

    /// Returns the entries of `range`: first the locations of those that have to be read from files, then the decoded
    /// ones.
    pub(super) fn read(&self, range: Range<u64>) -> (Vec<EntryLocation>, Vec<Entry>) {
        let range = self.index.clamp(range);
        let first = self.cache.front().map_or(self.index.next(), |(entry, _)| entry.log_id.index);
        let locations = (range.start..range.end.min(first)).filter_map(|index| self.location(index)).collect();
        let skip = usize::try_from(range.start.saturating_sub(first)).unwrap_or(usize::MAX);
        let take = usize::try_from(range.end.saturating_sub(range.start.max(first))).unwrap_or(usize::MAX);
        (locations, self.cache.iter().skip(skip).take(take).map(|(entry, _)| entry.clone()).collect())
    }

    fn location(&self, index: u64) -> Option<EntryLocation> {
        let slot = self.index.slot(index)?;
        let at = self.segments.partition_point(|s| s.base <= slot.position).checked_sub(1)?;
        let segment = self.segments.get(at)?;
        let file = Arc::clone(segment.file.as_ref()?);
        let length = FRAME_BYTES + slot.length as usize;
        Some(EntryLocation {
            file,
            offset: slot.position - segment.base,
            length,
            log_id: LogId::new_term_index(slot.term, index),
        })
    }
}

/// The location of one entry in a file.
pub(super) struct EntryLocation {
    pub(super) file: Arc<dyn File>,
    pub(super) offset: u64,
    /// Length of the frame without padding.
    pub(super) length: usize,
    pub(super) log_id: LogId,
}
