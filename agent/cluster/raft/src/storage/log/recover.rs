//! Recovers a log when it is opened: reads every frame, and either cuts off a tail that was never synced or refuses the
//! log as damaged, and then writes nothing.
//!
//! Unsynced pages reach the disk in any order. An invalid frame is therefore only damage if something after it proves
//! that it had been synced: the next segment, or a later frame that says so. Without such proof it was never
//! acknowledged.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use shared_time::WallTime;

use super::frame::{self, Cursor, FRAME_BYTES, FrameHeader, HEAD_BYTES, Head, HeadError, Kind};
use super::index::{EntryIndex, OutOfOrder, Slot};
use super::segment::{self, Segment, TAIL_BYTES};
use crate::storage::file::{Disk, File, read_exact_at};
use crate::storage::record;
use crate::types::LogId;

/// Bytes read at once.
const WINDOW_BYTES: usize = 256 << 10;

pub(crate) struct Recovered {
    pub(crate) segments: VecDeque<Segment>,
    pub(crate) chain: Cursor,
    pub(crate) index: EntryIndex,
    /// Bytes of an unsynced tail that were cut off.
    pub(crate) cut_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoverError {
    #[error("read the Raft log")]
    Io(#[from] io::Error),
    /// The log is damaged, and was left unchanged. The text tells an operator what to do.
    #[error("{0}")]
    Damaged(String),
}

/// Why a frame with a valid checksum does not belong into the log.
#[derive(Debug, thiserror::Error)]
enum FrameError {
    #[error("a valid frame does not decode: {0}")]
    Decode(#[from] record::DecodeError),
    #[error("the first frame does not say what came before")]
    NoCheckpoint,
    #[error("a frame is too long")]
    TooLong,
    #[error(transparent)]
    OutOfOrder(#[from] OutOfOrder),
}

/// Returns the log on `disk`, or none when there is no log yet, which is damage if one `is_expected`. `segment_bytes` is the
/// size of a segment on a large disk.
pub(crate) fn recover(
    disk: &dyn Disk,
    segment_bytes: u64,
    is_expected: bool,
) -> Result<Option<Recovered>, RecoverError> {
    let numbers = numbers(disk)?;
    if numbers.is_empty() && is_expected {
        return Err(RecoverError::Damaged(describe_missing(&disk.place())));
    }
    let mut scan = Scan { disk, segment_bytes, segments: VecDeque::new(), chain: None, index: None, proven: 0 };
    for (at, number) in numbers.iter().enumerate() {
        let is_last = at + 1 == numbers.len();
        let file = disk.open(&frame::segment_name(*number))?;
        let mut bytes = [0; HEAD_BYTES];
        let read = file.read_at(0, &mut bytes)?;
        let head = match Head::read(&bytes) {
            Ok(head) if head.number == *number && read == HEAD_BYTES => head,
            Err(HeadError::Newer(format)) => return Err(scan.newer_format(*number, format)),
            _ => {
                // A head is synced before anything follows it, so only the last segment may have an invalid one.
                let size = file.size()?;
                let is_empty = data_end(&*file, HEAD_BYTES as u64, size)? == HEAD_BYTES as u64;
                let is_begun = at > 0 || (*number == 1 && !is_expected);
                if !(is_last && is_empty && is_begun) {
                    return Err(scan.damaged(*number, 0, "its head is not valid, and was synced before"));
                }
                scan.remove_last(*number)?;
                break;
            }
        };
        scan.check_continues(&head)?;
        match scan.segment(head, file, is_last)? {
            End::Complete => {}
            End::Torn => return scan.cut().map(Some),
            End::Empty if is_expected && at == 0 => {
                return Err(scan.damaged(*number, HEAD_BYTES as u64, "no frame follows its head, and there was one"));
            }
            End::Empty => scan.remove_last(*number)?,
        }
    }
    scan.check()?;
    scan.finish(0)
}

/// The error text for a log that is gone.
pub(crate) fn describe_missing(place: &str) -> String {
    format!("the Raft log in {place} is gone, but this server had one; nothing was changed. {WHAT_TO_DO}")
}

/// How a segment ends.
enum End {
    Complete,
    /// The segment ends in an unsynced tail, which can be cut off.
    Torn,
    /// The segment ends after its head, because its creation was interrupted.
    Empty,
}

/// The numbers of the segments in order. A missing one is damage.
fn numbers(disk: &dyn Disk) -> Result<Vec<u64>, RecoverError> {
    let mut numbers: Vec<u64> = disk.list()?.iter().filter_map(|name| frame::segment_number(name)).collect();
    numbers.sort_unstable();
    for pair in numbers.windows(2) {
        if pair[1] != pair[0] + 1 {
            let gone = frame::segment_name(pair[0] + 1);
            let place = disk.place();
            return Err(RecoverError::Damaged(format!(
                "the Raft log in {place} is damaged: segment {gone} is missing; nothing was changed. {WHAT_TO_DO}"
            )));
        }
    }
    Ok(numbers)
}

const WHAT_TO_DO: &str = "Restore the data directory from a backup, or, where other servers have the data, remove \
                          this server from the configuration, move the contents of its data directory aside and let \
                          it join again";

struct Scan<'a> {
    disk: &'a dyn Disk,
    segment_bytes: u64,
    segments: VecDeque<Segment>,
    /// The end of the last valid frame.
    chain: Option<Cursor>,
    index: Option<EntryIndex>,
    /// Frames of the last segment prove that everything before this position had been synced.
    proven: u64,
}

impl Scan<'_> {
    fn damaged(&self, number: u64, offset: u64, what: &str) -> RecoverError {
        let name = frame::segment_name(number);
        let place = self.disk.place();
        RecoverError::Damaged(format!(
            "the Raft log in {place} is damaged at byte {offset} of {name}: {what}; nothing was changed. {WHAT_TO_DO}"
        ))
    }

    /// The error for a segment that is too short. A segment has its full size before its first frame is written, so
    /// something else has truncated the file.
    fn cut_short(&self, number: u64, offset: u64, size: u64, frame_bytes: u64) -> RecoverError {
        let name = frame::segment_name(number);
        let place = self.disk.place();
        let whole = (offset + frame_bytes + TAIL_BYTES).next_multiple_of(segment::BYTES_MIN.min(self.segment_bytes));
        RecoverError::Damaged(format!(
            "the Raft log in {place} was truncated: {name} has only {size} bytes, and the data after byte {offset} is \
             lost, which may be acknowledged writes; nothing was changed. {WHAT_TO_DO}. A server without others can \
             continue without the lost data after: truncate -s {whole} {place}/{name}"
        ))
    }

    fn newer_format(&self, number: u64, format: u32) -> RecoverError {
        let name = frame::segment_name(number);
        let place = self.disk.place();
        RecoverError::Damaged(format!(
            "the Raft log in {place} was written by a later version ({name} has format {format}, this version reads \
             up to {}); nothing was changed. Start the version that wrote it",
            frame::FORMAT
        ))
    }

    /// Checks that a segment begins where the previous one ends. It must, since a segment is created only when the
    /// previous one is complete and synced.
    fn check_continues(&self, head: &Head) -> Result<(), RecoverError> {
        let (Some(chain), Some(before)) = (self.chain, self.segments.back()) else { return Ok(()) };
        if head.base == chain.position && head.prev == chain.prev {
            return Ok(());
        }
        let offset = chain.position - before.base;
        Err(self.damaged(before.number, offset, "the data there is not valid, and the next segment proves that it was"))
    }

    /// Reads the frames of a segment.
    fn segment(&mut self, head: Head, file: Arc<dyn File>, is_last: bool) -> Result<End, RecoverError> {
        let size = file.size()?;
        let mut window = Window::new(Arc::clone(&file), size);
        let mut segment = Segment { number: head.number, base: head.base, size, last: None, file: Some(file) };
        let mut chain = head.chain();
        self.proven = head.chain().position;
        loop {
            let offset = chain.position - head.base;
            let found = window.frame(head.salt, head.base, offset)?.filter(|(header, _)| header.prev == chain.prev);
            let Some((header, bytes)) = found else { break };
            let kind = Kind::of(header.kind).ok_or_else(|| {
                let what =
                    format!("a valid frame of kind {}, which only a later version can have written", header.kind);
                self.damaged(head.number, offset, &what)
            })?;
            let payload = &bytes[frame::payload(header.length)];
            Self::apply(&mut self.index, kind, &header, chain.position, payload)
                .map_err(|error| self.damaged(head.number, offset, &error.to_string()))?;
            if kind.is_entry() {
                segment.last = segment.last.max(Some(header.index));
            }
            self.proven = self.proven.max(header.synced);
            chain.prev = header.crc();
            chain.position += header.size();
        }
        let end = self.end(&head, &mut window, chain, is_last)?;
        if !matches!(end, End::Empty) {
            self.segments.push_back(segment);
            self.chain = Some(chain);
        }
        Ok(end)
    }

    fn apply(
        index: &mut Option<EntryIndex>,
        kind: Kind,
        header: &FrameHeader,
        position: u64,
        payload: &[u8],
    ) -> Result<(), FrameError> {
        let payload = header.encoded(payload);
        let Some(index) = index else {
            if kind != Kind::Checkpoint {
                return Err(FrameError::NoCheckpoint);
            }
            *index = Some(EntryIndex::from_carried(&record::read_carried(payload)?));
            return Ok(());
        };
        match kind {
            Kind::Blank | Kind::Command | Kind::Membership => {
                let length = u32::try_from(header.length).map_err(|_| FrameError::TooLong)?;
                let at = if kind == Kind::Command { record::read_proposal_time(payload) } else { WallTime::default() };
                let slot = Slot { position, length, term: header.term, at };
                index.push(header.index, slot)?;
            }
            Kind::Vote => index.set_vote(record::read_vote(payload)?),
            Kind::Committed => index.set_committed(Some(LogId::new_term_index(header.term, header.index))),
            Kind::Truncate => index.truncate(header.index),
            Kind::Purge => index.purge(LogId::new_term_index(header.term, header.index)),
            // The checkpoint of a later segment only repeats what the earlier segments have said.
            Kind::Checkpoint => {}
        }
        Ok(())
    }

    /// Decides why no valid frame follows `chain`.
    fn end(&self, head: &Head, window: &mut Window, chain: Cursor, is_last: bool) -> Result<End, RecoverError> {
        if !is_last {
            // Whether an earlier segment is complete shows in the head of the next one: see `check_continues`.
            return Ok(End::Complete);
        }
        let offset = chain.position - head.base;
        let end = data_end(&*window.file, offset, window.size)?;
        if let Some(proof) = window.proof_after(head, offset, end)? {
            let what = format!("there is no valid frame, and the frame at byte {proof} proves that there was one");
            return Err(self.damaged(head.number, offset, &what));
        }
        if offset == HEAD_BYTES as u64 {
            return Ok(End::Empty);
        }
        if let Some(frame_bytes) = window.ends_early(chain.prev, offset, self.segment_bytes)? {
            return Err(self.cut_short(head.number, offset, window.size, frame_bytes));
        }
        Ok(if end == offset { End::Complete } else { End::Torn })
    }

    /// Refuses a log with missing entries, before anything is changed.
    fn check(&self) -> Result<(), RecoverError> {
        let (Some(index), Some(segment)) = (&self.index, self.segments.front()) else { return Ok(()) };
        match index.hole() {
            Some(hole) => Err(self.damaged(segment.number, 0, &format!("entries are missing: {hole}"))),
            None => Ok(()),
        }
    }

    fn remove_last(&self, number: u64) -> Result<(), RecoverError> {
        self.check()?;
        self.disk.remove(&frame::segment_name(number))?;
        self.disk.sync()?;
        Ok(())
    }

    /// Cuts off the unsynced tail of the last segment.
    fn cut(self) -> Result<Recovered, RecoverError> {
        self.check()?;
        let known = "a torn segment was read, with a frame in it";
        let chain = self.chain.expect(known);
        let segment = self.segments.back().expect(known);
        let file = segment.file.as_ref().expect(known);
        let offset = chain.position - segment.base;
        let end = data_end(&**file, offset, segment.size)?;
        // The tail is overwritten with zeros in place, since truncating and allocating the file again could fail on a
        // full disk.
        let zeros = vec![0; WINDOW_BYTES];
        let mut at = offset;
        while at < end {
            let part = usize::try_from(end - at).unwrap_or(usize::MAX).min(WINDOW_BYTES);
            file.write_at(at, &zeros[..part])?;
            at += part as u64;
        }
        let recovered = self.finish(end - offset)?;
        Ok(recovered.expect(known))
    }

    fn finish(self, cut_bytes: u64) -> Result<Option<Recovered>, RecoverError> {
        let (Some(chain), Some(index), Some(segment)) = (self.chain, self.index, self.segments.back()) else {
            return Ok(None);
        };
        // The data read may not be on disk yet, although later frames will claim that it is.
        if let Some(file) = &segment.file {
            rewrite(&**file, self.proven - segment.base, chain.position - segment.base)?;
            file.sync()?;
        }
        Ok(Some(Recovered { segments: self.segments, chain, index, cut_bytes }))
    }
}

/// Writes the same bytes again. If their sync failed in the previous process, the kernel considers them written, and no
/// later sync would write them.
fn rewrite(file: &dyn File, from: u64, end: u64) -> io::Result<()> {
    let mut at = from;
    let mut bytes = vec![0; WINDOW_BYTES];
    while at < end {
        let part = usize::try_from(end - at).unwrap_or(usize::MAX).min(WINDOW_BYTES);
        read_exact_at(file, at, &mut bytes[..part])?;
        file.write_at(at, &bytes[..part])?;
        at += part as u64;
    }
    Ok(())
}

/// The end of the last nonzero byte, or `from` if there is none. This reads the file because some file systems report a
/// wrong end (`SEEK_HOLE`) for data that is not on disk yet.
fn data_end(file: &dyn File, from: u64, size: u64) -> io::Result<u64> {
    let mut at = from;
    let mut end = from;
    let mut bytes = vec![0; WINDOW_BYTES];
    let zeros = vec![0; WINDOW_BYTES];
    while at < size {
        let part = usize::try_from(size - at).unwrap_or(usize::MAX).min(WINDOW_BYTES);
        read_exact_at(file, at, &mut bytes[..part])?;
        if bytes[..part] != zeros[..part] {
            end = at + bytes[..part].iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
        }
        at += part as u64;
    }
    Ok(end)
}

/// A buffered part of a file.
struct Window {
    file: Arc<dyn File>,
    size: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl Window {
    fn new(file: Arc<dyn File>, size: u64) -> Self {
        Self { file, size, start: 0, bytes: Vec::new() }
    }

    /// Returns `length` bytes at `offset`, or none if the file ends before that.
    fn get(&mut self, offset: u64, length: usize) -> io::Result<Option<&[u8]>> {
        let end = offset + length as u64;
        if end > self.size {
            return Ok(None);
        }
        if offset < self.start || end > self.start + self.bytes.len() as u64 {
            let bounded = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
            let wanted = length.max(WINDOW_BYTES).min(bounded(self.size - offset));
            self.start = offset;
            self.bytes.clear();
            self.bytes.resize(wanted, 0);
            read_exact_at(&*self.file, offset, &mut self.bytes)?;
        }
        let from = usize::try_from(offset - self.start).map_err(io::Error::other)?;
        Ok(self.bytes.get(from..from + length))
    }

    fn header(&mut self, offset: u64) -> io::Result<Option<FrameHeader>> {
        let room = self.size.saturating_sub(offset);
        let Some(head) = self.get(offset, FRAME_BYTES)? else { return Ok(None) };
        Ok(head.first_chunk().and_then(|head| FrameHeader::read(head, room)))
    }

    /// The valid frame at `offset`. Its link to the previous frame is not checked.
    fn frame(&mut self, salt: u32, base: u64, offset: u64) -> io::Result<Option<(FrameHeader, &[u8])>> {
        let Some(header) = self.header(offset)? else { return Ok(None) };
        let bytes = self.get(offset, FRAME_BYTES + header.length)?;
        Ok(bytes.filter(|bytes| header.matches(salt, base + offset, bytes)).map(|bytes| (header, bytes)))
    }

    /// Detects a truncated file, and returns the least size of the frame that was cut. A file counts as truncated if
    /// it ends inside the frame at `offset`, whose predecessor has the checksum `prev`, or so soon after `offset` that
    /// a frame may have begun there.
    fn ends_early(&mut self, prev: u32, offset: u64, segment_bytes: u64) -> io::Result<Option<u64>> {
        let rest = self.size.saturating_sub(offset);
        if let Some(head) = self.get(offset, FRAME_BYTES)? {
            let header = head.first_chunk().and_then(|head| FrameHeader::read(head, u64::MAX));
            let header = header.filter(|header| header.prev == prev && header.size() > rest);
            return Ok(header.map(|header| header.size()));
        }
        // Releases before 0.7.0 filled a segment to its last byte, and wrote only these sizes.
        let is_whole = self.size >= segment_bytes || (1..=4).any(|halvings| self.size == segment_bytes >> halvings);
        // A frame's 13th byte is its kind, which is never zero.
        let is_short = !is_whole && (rest < 16 || data_end(&*self.file, offset, self.size)? > offset);
        Ok(is_short.then_some(FRAME_BYTES as u64))
    }

    /// Finds a valid frame between `offset` and `end` which proves that the bytes at `offset` had been synced.
    fn proof_after(&mut self, head: &Head, offset: u64, end: u64) -> io::Result<Option<u64>> {
        let broken = head.base + offset;
        let mut at = offset + frame::ALIGN;
        while at < end {
            let header = self.header(at)?;
            // The cheap check comes first: random bytes seldom get to the checksum.
            let proves = header.is_some_and(|c| c.synced > broken && c.synced <= head.base + at);
            if proves && self.frame(head.salt, head.base, at)?.is_some() {
                return Ok(Some(at));
            }
            at += frame::ALIGN;
        }
        Ok(None)
    }
}
