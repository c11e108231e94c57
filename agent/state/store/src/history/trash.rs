//! The trash: the keys that recursive deletes have removed, the oldest deletion first, within its limits.
//!
//! A deletion keeps its part of the key tree as it is, so it takes logarithmic time. The trash belongs to the servers:
//! their snapshots have it, no archive does, and the restore of an archive leaves it alone.

use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};
use shared_api::kv_history::{Author, TrashContents, TrashStatus};

use super::timeline::{Tick, Timeline};
use super::{Point, Selection};
use crate::Damage;
use crate::key_tree::KeyTree;
use crate::log_position::LogPosition;
use crate::record::KvEntry;

// These three decide what a server keeps, so they are part of the format.
/// A day, in microseconds.
const AGE_MAX: i64 = 24 * 3_600 * 1_000_000;
/// The memory of a key beside its name and value.
const KEY_BYTES: usize = 200;
/// The memory of a deletion beside its keys and its prefix: its author, and the nodes at the edges of its tree.
const DELETION_BYTES: usize = 1_024;

/// A part of the trash in a snapshot. The keys of a deletion follow it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TrashRecord {
    Head(Head),
    Deletion(Arc<Cause>),
    Key(Arc<KvEntry>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Trash {
    head: Head,
    deletions: Vector<Deletion>,
    bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Head {
    is_off: bool,
    /// `None` until the leader has set it, which waits until all servers have a trash. Nothing is kept before.
    bytes_max: Option<u64>,
    timeline: Timeline,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Deletion {
    pub(super) cause: Arc<Cause>,
    keys: KeyTree,
}

/// The recursive delete that has removed some keys.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cause {
    pub(super) at: LogPosition,
    pub(super) author: Option<Arc<Author>>,
    prefix: String,
    /// The keys exceeded the limit by themselves, so none is kept.
    pub(super) is_too_large: bool,
}

impl Deletion {
    /// The kept entries of the selected keys, in order.
    pub(super) fn entries(&self, keys: &Selection) -> impl Iterator<Item = &Arc<KvEntry>> + use<'_> {
        self.keys.entries(keys.positions(&self.keys))
    }

    pub(super) fn covers(&self, keys: &Selection) -> bool {
        keys.name().starts_with(&self.cause.prefix)
    }

    /// Whether a selected key is kept, or may have been among those that were too large.
    fn concerns(&self, keys: &Selection) -> bool {
        if self.cause.is_too_large { keys.overlaps(&self.cause.prefix) } else { self.entries(keys).next().is_some() }
    }

    fn bytes(&self) -> u64 {
        let keys = self.keys.total();
        (DELETION_BYTES + self.cause.prefix.len() + keys.count * KEY_BYTES + keys.bytes) as u64
    }
}

impl Trash {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn bytes_max(&self) -> Option<u64> {
        self.head.bytes_max
    }

    /// The limit, if deletions are kept.
    pub(super) fn room(&self) -> Option<u64> {
        self.head.bytes_max.filter(|_| !self.head.is_off)
    }

    /// Keeps the keys below `prefix`, which are about to be deleted. Returns whether the trash has changed.
    pub(super) fn keep(&mut self, at: LogPosition, author: Option<&Arc<Author>>, prefix: &str, all: &KeyTree) -> bool {
        let positions = all.positions(prefix);
        let Some(room) = self.room().filter(|_| !positions.is_empty()) else { return false };
        let cause = |is_too_large| Arc::new(Cause { at, author: author.cloned(), prefix: prefix.into(), is_too_large });
        let mut deletion = Deletion { cause: cause(false), keys: all.slice(positions) };
        // A part of a tree would push out all earlier deletions, and could not undo its own.
        if deletion.bytes() > room {
            deletion = Deletion { cause: cause(true), keys: KeyTree::default() };
        }
        self.push(deletion);
        self.trim();
        true
    }

    /// The deletions of selected keys, the oldest first.
    pub(super) fn deletions<'a>(&'a self, keys: &Selection) -> impl DoubleEndedIterator<Item = &'a Deletion> {
        self.deletions.iter().filter(move |deletion| deletion.concerns(keys))
    }

    /// The deletions of selected keys after `point`, the oldest first. Without a point, those of the last write that
    /// has any.
    pub(super) fn deletions_after(&self, keys: &Selection, point: Option<Point>) -> Vec<&Deletion> {
        let before_last = || Some(Point::Index(self.deletions(keys).next_back()?.cause.at.index - 1));
        let Some(point) = point.or_else(before_last) else { return Vec::new() };
        self.deletions(keys).filter(|deletion| !point.includes(deletion.cause.at)).collect()
    }

    pub(super) fn has_deletion_at(&self, index: u64) -> bool {
        self.deletions.binary_search_by(|deletion| deletion.cause.at.index.cmp(&index)).is_ok()
    }

    pub(super) fn switch(&mut self, is_on: bool) {
        self.head.is_off = !is_on;
        self.trim();
    }

    pub(super) fn limit(&mut self, bytes_max: u64) {
        self.head.bytes_max = Some(bytes_max);
        self.trim();
    }

    /// Removes the selected keys altogether, so that the rest of their deletions can still be undone. Returns whether
    /// there were any.
    pub(super) fn purge(&mut self, keys: &Selection) -> bool {
        let bytes_before = std::mem::take(&mut self.bytes);
        for mut deletion in std::mem::take(&mut self.deletions) {
            deletion.keys.remove_range(keys.positions(&deletion.keys));
            if deletion.cause.is_too_large || deletion.keys.total().count > 0 {
                self.push(deletion);
            }
        }
        self.bytes < bytes_before
    }

    pub(super) fn tick(&mut self, tick: Tick) {
        // An empty trash stays as it is, since servers without one apply ticks too.
        if !self.deletions.is_empty() {
            self.head.timeline.aged_to = self.aged_by(tick);
            self.trim();
        }
    }

    pub(super) fn expires_by(&self, tick: Tick) -> bool {
        self.has_expired(self.aged_by(tick))
    }

    fn aged_by(&self, tick: Tick) -> i64 {
        self.head.timeline.aged_by(tick, self.oldest_time())
    }

    fn oldest_time(&self) -> Option<i64> {
        Some(self.deletions.front()?.cause.at.time)
    }

    fn has_expired(&self, now: i64) -> bool {
        self.oldest_time().is_some_and(|time| time.saturating_add(AGE_MAX) <= now)
    }

    fn push(&mut self, deletion: Deletion) {
        self.bytes += deletion.bytes();
        self.deletions.push_back(deletion);
    }

    /// Drops the oldest deletions until the limits hold.
    fn trim(&mut self) {
        while (self.bytes > self.room().unwrap_or(0) || self.has_expired(self.head.timeline.aged_to))
            && let Some(oldest) = self.deletions.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }

    /// `None` if deletions are not kept.
    pub(super) fn status(&self, is_readable: bool) -> Option<TrashStatus> {
        let contents = is_readable.then(|| TrashContents { deletions: self.deletions.len() as u64, bytes: self.bytes });
        Some(TrashStatus { max_bytes: self.room()?, contents })
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = TrashRecord> {
        let head = (self.head != Head::default()).then(|| TrashRecord::Head(self.head.clone()));
        head.into_iter().chain(self.deletions.iter().flat_map(|deletion| {
            let keys = deletion.keys.entries(0..usize::MAX).cloned().map(TrashRecord::Key);
            std::iter::once(TrashRecord::Deletion(Arc::clone(&deletion.cause))).chain(keys)
        }))
    }

    pub(crate) fn load(&mut self, record: TrashRecord) -> Result<(), Damage> {
        match record {
            TrashRecord::Head(head) => self.head = head,
            TrashRecord::Deletion(cause) => self.push(Deletion { cause, keys: KeyTree::default() }),
            TrashRecord::Key(entry) => {
                let deletion = self.deletions.back_mut().ok_or(Damage::Misplaced)?;
                self.bytes -= deletion.bytes();
                deletion.keys.insert(entry);
                self.bytes += deletion.bytes();
            }
        }
        Ok(())
    }
}
