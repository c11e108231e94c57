//! The changes below one prefix, the oldest first, within its limits.

use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};
use shared_api::kv_history::{Author, Limits, Operation, Prefix};
use shared_time::WallTime;

use super::Selection;
use super::timeline::{Gap, Tick, Timeline};
use crate::log_position::LogPosition;
use crate::record::KvEntry;

/// The memory of a change beside its texts: record, entry, author and queue. It decides which versions a server keeps,
/// so it is part of the format.
const OVERHEAD_BYTES: usize = 400;

/// A part of the history in a snapshot or archive. The changes of a prefix follow its head.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum HistoryRecord {
    Index(u64),
    Head(Head),
    Undo(Arc<Undo>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Head {
    pub(super) prefix: String,
    pub(super) limits: Limits,
    /// The position in the Raft log after which this undo log has every change.
    pub(super) since: LogPosition,
    /// The periods that the history can answer for. `None` in a state before [`crate::command::TIMELINE_FORMAT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) timeline: Option<Timeline>,
}

/// The size of a version, for the limits.
pub(super) fn version_bytes(key: &str, replaced: Option<&Arc<KvEntry>>, author: Option<&Author>) -> u64 {
    let value = replaced.map_or(0, |entry| entry.value.len());
    (OVERHEAD_BYTES + key.len() + value + author.map_or(0, |author| author.description.len())) as u64
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Undo {
    pub(super) at: LogPosition,
    pub(super) operation: Operation,
    pub(super) author: Option<Arc<Author>>,
    pub(super) before: Replaced,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Replaced {
    Nothing {
        key: Box<str>,
    },
    Entry(Arc<KvEntry>),
    /// The replaced entry, whose value was erased by a purge.
    Purged(Arc<KvEntry>),
}

impl Replaced {
    pub(super) fn entry(&self) -> Option<&Arc<KvEntry>> {
        match self {
            Self::Nothing { .. } => None,
            Self::Entry(entry) | Self::Purged(entry) => Some(entry),
        }
    }

    pub(super) fn is_purged(&self) -> bool {
        matches!(self, Self::Purged(_))
    }
}

impl Undo {
    pub(super) fn key(&self) -> &str {
        match &self.before {
            Replaced::Nothing { key } => key,
            Replaced::Entry(entry) | Replaced::Purged(entry) => &entry.key,
        }
    }

    fn bytes(&self) -> u64 {
        version_bytes(self.key(), self.before.entry(), self.author.as_deref())
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct UndoLog {
    pub(super) head: Head,
    changes: Vector<Arc<Undo>>,
    pub(super) bytes: u64,
}

impl UndoLog {
    pub(super) fn new(head: Head) -> Self {
        Self { head, changes: Vector::new(), bytes: 0 }
    }

    pub(super) fn covers(&self, name: &str) -> bool {
        name.starts_with(&self.head.prefix)
    }

    pub(super) fn overlaps(&self, keys: &Selection) -> bool {
        keys.overlaps(&self.head.prefix)
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = &Undo> {
        self.changes.iter().rev().map(Arc::as_ref)
    }

    pub(super) fn push(&mut self, undo: Arc<Undo>) {
        self.bytes += undo.bytes();
        self.changes.push_back(undo);
    }

    /// Returns the position of the last recorded change at or before `index`, or else the position at which this log
    /// begins.
    fn last_known(&self, index: u64) -> LogPosition {
        self.newest_first().map(|undo| undo.at).find(|at| at.index <= index).unwrap_or(self.head.since)
    }

    pub(super) fn timeline(&mut self) -> &mut Timeline {
        let newest = self.last_known(u64::MAX);
        self.head.timeline.get_or_insert(Timeline::aged_to(newest.time))
    }

    /// Adds a timeline to an undo log that an earlier version wrote. Such a version kept only the index of the last
    /// snapshot restore, `restore_index`, which becomes a gap.
    pub(super) fn begin_timeline(&mut self, restore_index: u64, now: i64) {
        if self.head.timeline.is_none() && self.head.since.index < restore_index {
            let later = self.changes.iter().find(|undo| undo.at.index > restore_index);
            let restore = LogPosition { index: restore_index, time: later.map_or(now, |undo| undo.at.time) };
            self.add_gap(self.last_known(restore_index).index, restore);
        }
        self.timeline();
    }

    /// Records that a snapshot which ends at `last_index` was restored.
    pub(super) fn add_gap(&mut self, last_index: u64, restore: LogPosition) {
        let after = LogPosition { index: last_index, ..self.last_known(last_index) };
        self.timeline().add_gap(Gap { after, before: restore });
    }

    pub(super) fn tick(&mut self, tick: Tick, now: i64) {
        self.timeline().aged_to = self.aged_by(tick);
        if tick.has_time_jumped {
            self.timeline().distrust_times_through(now.max(tick.wall.micros()));
        }
    }

    pub(super) fn aged_by(&self, tick: Tick) -> i64 {
        let oldest = self.changes.front().map(|undo| undo.at.time);
        self.head.timeline.as_ref().map_or(tick.wall.micros(), |timeline| timeline.aged_by(tick, oldest))
    }

    /// Drops the oldest changes until all limits hold.
    pub(super) fn trim(&mut self, now: i64) {
        let now = self.head.timeline.as_ref().map_or(now, |timeline| timeline.aged_to);
        while self.exceeds_limits(now)
            && let Some(oldest) = self.changes.pop_front()
        {
            self.bytes -= oldest.bytes();
            self.head.since = oldest.at;
        }
    }

    fn exceeds_limits(&self, now: i64) -> bool {
        let limits = &self.head.limits;
        let is_too_large = self.changes.len() as u64 > limits.versions || self.bytes > limits.bytes;
        is_too_large || self.expiry().is_some_and(|expiry| expiry <= now)
    }

    /// When the oldest change expires, in microseconds.
    pub(super) fn expiry(&self) -> Option<i64> {
        Some(self.changes.front()?.at.time.saturating_add(self.head.limits.age / 1_000))
    }

    pub(super) fn purge(&mut self, keys: &Selection) {
        self.bytes = 0;
        for mut undo in std::mem::take(&mut self.changes) {
            if let Replaced::Entry(entry) = &undo.before
                && keys.contains(&entry.key)
            {
                let erased = KvEntry { value: Default::default(), ..KvEntry::clone(entry) };
                Arc::make_mut(&mut undo).before = Replaced::Purged(Arc::new(erased));
            }
            self.push(undo);
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = HistoryRecord> {
        let changes = self.changes.iter().cloned().map(HistoryRecord::Undo);
        std::iter::once(HistoryRecord::Head(self.head.clone())).chain(changes)
    }

    pub(super) fn status(&self) -> Prefix {
        Prefix {
            prefix: self.head.prefix.clone(),
            limits: self.head.limits,
            versions: self.changes.len() as u64,
            bytes: self.bytes,
            since_index: self.head.since.index,
            since_time: WallTime::from_micros(self.head.since.time),
        }
    }
}
