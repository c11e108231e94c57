//! Writes this server's trash, and erases from it what the ledger says. Blocks on the disk.
//!
//! Only a full segment is synced. The log has what a crash cuts off the last one, and its replay writes that again.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use agent_store::history::{Deletion, DeletionHead, Ledger, Purge};

use crate::files::{Files, Name, Span};
use crate::segment::{self, KEY_BYTES, Record, Segment};

/// A segment is full at the room divided by this, since its keys are dropped together.
const PARTS_OF_ROOM: u64 = 16;
const SEGMENT_BYTES_MAX: u64 = 4 << 20;
/// A segment takes deletions for ten minutes, in microseconds. By that much the first may stay beyond its day.
const SEGMENT_TIME_MAX: i64 = 10 * 60 * 1_000_000;
/// Each search reads all heads. This is enough for about 200,000 deletions.
const HEAD_BYTES_MAX: u64 = 32 << 20;
/// The heads may take the room divided by this.
const PARTS_OF_ROOM_FOR_HEADS: u64 = 2;

pub(crate) struct Trash {
    files: Arc<Files>,
    /// The segment that takes new deletions, by its first number.
    open: Option<(u64, Span)>,
    /// The highest number in the files. A replay of the log brings the earlier ones again.
    last_number: u64,
    /// The index of the last purge that the files have had.
    purged: u64,
    /// The deletions without room since the last report, and the last reason.
    unreported: Option<(u64, io::Error)>,
}

impl Trash {
    /// Opens the files for a state with `count` deletions. Later ones are cut off: they may be those of another cluster,
    /// or of entries that a recovery has discarded.
    pub(crate) fn open(files: Arc<Files>, count: u64) -> Self {
        for name in files.names() {
            let is_orphan = matches!(name, Name::Keys(first) if files.size(Name::Heads(first)).is_none());
            if is_orphan || matches!(name, Name::Keys(first) | Name::Heads(first) if first > count) {
                files.remove(name);
            }
        }
        let segments = files.segments();
        for (at, (first, _)) in segments.iter().enumerate() {
            let segment = Segment { files: &files, first: *first };
            if let Err(error) = recover(segment, count, at + 1 == segments.len()) {
                files.drop_early(segment.heads(), &error.to_string());
            }
        }
        let last_number = files.segments().last().map_or(0, |(_, span)| span.last_number);
        Self { files, open: None, last_number, purged: 0, unreported: None }
    }

    pub(crate) fn has_to_erase(&self, ledger: &Ledger) -> bool {
        let has_new_purge = ledger.purges_after(0).last().is_some_and(|purge| purge.index > self.purged);
        has_new_purge
            || self.files.segments().iter().any(|(_, span)| ledger.extent.is_gone(span.last_number, span.last))
    }

    /// Removes the deletions that have expired, and erases the keys of new purges.
    pub(crate) fn erase(&mut self, ledger: &Ledger) {
        for (first, span) in self.files.segments() {
            let segment = Segment { files: &self.files, first };
            if ledger.extent.is_gone(span.last_number, span.last) {
                self.files.remove(segment.keys());
                self.files.remove(segment.heads());
            } else if let Err(error) = self.purge(segment, ledger) {
                self.files.drop_early(segment.keys(), &format!("a purge has failed: {error}"));
            }
        }
        self.purged = ledger.purges_after(0).last().map_or(self.purged, |purge| purge.index);
    }

    /// Adds the deletions, in order. Those of `lost` come first, and have already lost their keys.
    pub(crate) fn add(&mut self, ledger: &Ledger, lost: impl Iterator<Item = DeletionHead>, deletions: Vec<Deletion>) {
        let room = self.files.room_for_keys();
        let all = lost.map(|head| (head, None)).chain(deletions.into_iter().map(|it| (it.head.clone(), Some(it))));
        for (head, mut deletion) in all {
            if head.number <= self.last_number || ledger.extent.is_gone(head.number, head.at) {
                continue;
            }
            self.last_number = head.number;
            for purge in ledger.purges_after(head.number) {
                deletion.iter_mut().for_each(|deletion| deletion.purge(&purge.keys));
            }
            if let Err(error) = self.append(head, deletion.as_ref(), room) {
                self.unreported = Some((self.unreported.take().map_or(1, |(count, _)| count + 1), error));
            }
        }
    }

    /// Logs the deletions that could not be kept since the last call.
    pub(crate) fn report(&mut self) {
        if let Some((deletions, reason)) = self.unreported.take() {
            tracing::warn!(target: "agent.server.undo", deletions, %reason, "cannot keep deleted keys in this server's trash");
        }
    }

    fn purge(&self, segment: Segment<'_>, ledger: &Ledger) -> io::Result<()> {
        let new_after = |number| {
            let purges: &[Purge] = ledger.purges_after(number);
            &purges[purges.partition_point(|purge| purge.index <= self.purged)..]
        };
        if new_after(segment.first).is_empty() || self.files.size(segment.keys()).is_none() {
            return Ok(());
        }
        let records = segment.records();
        if records.last().map(|(_, end)| *end) != self.files.size(segment.heads()) {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut has_changed = false;
        for (Record { head, blocks }, _) in records {
            for purge in new_after(head.number).iter().filter(|purge| purge.keys.overlaps(&head.prefix)) {
                for block in segment::selected(blocks.as_deref().unwrap_or_default(), &purge.keys) {
                    has_changed |= segment.erase(block, &purge.keys)?;
                }
            }
        }
        if has_changed { self.files.sync(segment.keys()) } else { Ok(()) }
    }

    /// Writes the head even if the keys do not fit.
    fn append(&mut self, head: DeletionHead, deletion: Option<&Deletion>, room: u64) -> io::Result<()> {
        let bytes = deletion.map_or(0, |deletion| deletion.bytes() as u64 + head.keys * KEY_BYTES as u64);
        // A deletion that can never fit must not end the open segment.
        let (first, mut span) = self.segment_for(&head, if bytes > room { 0 } else { bytes }, room)?;
        let segment = Segment { files: &self.files, first };
        let written = match deletion.and_then(Deletion::keys) {
            None => Err(io::Error::new(ErrorKind::OutOfMemory, "they came faster than the disk takes them")),
            Some(_) if !self.files.make_room(bytes, room, |name| name < segment.keys()) => {
                Err(io::Error::new(ErrorKind::StorageFull, format!("{bytes} bytes exceed its room on this disk")))
            }
            Some(keys) => {
                let start = self.files.size(segment.keys()).unwrap_or(0);
                // The first error is the one to report.
                segment.append_keys(keys).inspect_err(|_| _ = self.files.truncate(segment.keys(), start))
            }
        };
        let (blocks, result) = match written {
            Ok(blocks) => (Some(blocks), Ok(())),
            Err(error) => (None, Err(error)),
        };
        let record = Record { head, blocks };
        segment.append_record(&record)?;
        extend(&mut span, &record);
        self.files.set_span(first, span);
        self.open = Some((first, span));
        result
    }

    /// The open segment if `bytes` more fit into it, or else a new one.
    fn segment_for(&mut self, head: &DeletionHead, bytes: u64, room: u64) -> io::Result<(u64, Span)> {
        if let Some((first, span)) = self.open {
            let segment = Segment { files: &self.files, first };
            let size = self.files.size(segment.keys()).zip(self.files.size(segment.heads()));
            let size_max = (room / PARTS_OF_ROOM).min(SEGMENT_BYTES_MAX);
            let fits = size.is_some_and(|(keys, heads)| keys + heads + bytes <= size_max);
            if fits && head.at.time - span.first.time < SEGMENT_TIME_MAX {
                return Ok((first, span));
            }
            // A segment that fails to sync or is gone has checksums, and other servers to stand in for it.
            let _ = self.files.sync(segment.keys()).and_then(|()| self.files.sync(segment.heads()));
        }
        self.limit_heads(room);
        self.files.create(Name::Heads(head.number))?;
        self.files.create(Name::Keys(head.number))?;
        self.open = Some((head.number, Span { first: head.at, ..Span::default() }));
        Ok((head.number, Span::default()))
    }

    fn limit_heads(&self, room: u64) {
        let mut bytes = 0;
        for (first, _) in self.files.segments().into_iter().rev() {
            bytes += self.files.size(Name::Heads(first)).unwrap_or(0);
            if bytes > HEAD_BYTES_MAX.min(room / PARTS_OF_ROOM_FOR_HEADS) {
                self.files.drop_early(Name::Heads(first), "there are too many newer deletions");
            }
        }
    }
}

fn extend(span: &mut Span, Record { head, blocks }: &Record) {
    if span.last_number == 0 {
        span.first = head.at;
    }
    span.last = head.at;
    span.last_number = head.number;
    span.kept += u64::from(blocks.is_some());
    span.lost += u64::from(blocks.is_none());
}

/// Reads the span of a segment, and cuts it after the last intact deletion up to `count`. Only the last segment may be
/// unsynced, so only its keys are read.
fn recover(segment: Segment<'_>, count: u64, is_last: bool) -> io::Result<()> {
    let has_keys = segment.files.size(segment.keys()).is_some();
    let mut span = Span::default();
    let mut heads_end = 0;
    let mut keys_end = 0;
    for (record, end) in segment.records() {
        let blocks = record.blocks.as_deref().unwrap_or_default();
        let is_torn = is_last && has_keys && blocks.iter().any(|block| segment.read(block).is_err());
        if record.head.number > count || is_torn {
            break;
        }
        extend(&mut span, &record);
        heads_end = end;
        keys_end = blocks.last().map_or(keys_end, segment::Block::end);
    }
    segment.files.set_span(segment.first, span);
    for (name, end) in [(segment.keys(), keys_end), (segment.heads(), heads_end)] {
        match segment.files.size(name) {
            _ if heads_end == 0 => segment.files.remove(name),
            Some(size) if size > end => segment.files.truncate(name, end)?,
            Some(_) if is_last => segment.files.sync(name)?,
            _ => {}
        }
    }
    Ok(())
}
