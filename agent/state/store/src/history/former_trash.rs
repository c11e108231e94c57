//! The trash of format 8, which was part of the state. Its rules are frozen: a stored log is replayed by them, and they
//! hold in a cluster that still has a server of that format. [`super::HistoryCommand::StartLedger`] ends it.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};
use shared_api::kv_history::{Author, RestorePlan, TrashContents, TrashStatus};

use super::ledger::{self, AGE_MAX, Ledger};
use super::restore::Step;
use super::timeline::{Tick, Timeline};
use super::{HistoryError, Point, Selection, deletion};
use crate::key_tree::KeyTree;
use crate::log_position::LogPosition;
use crate::record::KvEntry;
use crate::{Damage, Store};

/// A part of the trash in a snapshot. The keys of a deletion follow it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TrashRecord {
    Head(Head),
    Deletion(Arc<Cause>),
    Key(Arc<KvEntry>),
}

impl TrashRecord {
    /// Says that the trash is off, in a form that servers of format 8 read too.
    pub(crate) fn off() -> Self {
        Self::Head(Head { is_off: true, ..Head::default() })
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FormerTrash {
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
struct Deletion {
    cause: Arc<Cause>,
    keys: KeyTree,
}

/// The recursive delete that has removed some keys.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cause {
    at: LogPosition,
    author: Option<Arc<Author>>,
    prefix: String,
    /// The keys exceeded the limit by themselves, so none is kept.
    is_too_large: bool,
}

impl Deletion {
    /// The kept entries of the selected keys, in order.
    fn entries(&self, keys: &Selection) -> impl Iterator<Item = &Arc<KvEntry>> + use<'_> {
        self.keys.entries(keys.positions(&self.keys))
    }

    fn covers(&self, keys: &Selection) -> bool {
        keys.name().starts_with(&self.cause.prefix)
    }

    /// Whether a selected key is kept, or may have been among those that were too large.
    fn concerns(&self, keys: &Selection) -> bool {
        if self.cause.is_too_large { keys.overlaps(&self.cause.prefix) } else { self.entries(keys).next().is_some() }
    }

    fn bytes(&self) -> u64 {
        deletion::weight(&self.cause.prefix, &self.keys) as u64
    }
}

impl FormerTrash {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_started(&self) -> bool {
        self.head.bytes_max.is_some()
    }

    pub(crate) fn is_off(&self) -> bool {
        self.head.is_off
    }

    /// A ledger with these deletions, and the deletions with their numbers.
    pub(super) fn to_ledger(&self) -> (Ledger, Vec<deletion::Deletion>) {
        let mut ledger = Ledger::default();
        ledger.extent.is_off = self.head.is_off;
        let record = |Deletion { cause, keys }: &Deletion| {
            let Cause { at, author, prefix, is_too_large } = &**cause;
            let cause = ledger::Cause {
                at: *at,
                author: author.clone(),
                prefix: prefix.clone(),
                is_partial: false,
                plan: None,
            };
            ledger.record(cause, (!is_too_large).then(|| keys.clone()))
        };
        let deletions = self.deletions.iter().map(record).collect();
        (ledger, deletions)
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
    fn deletions<'a>(&'a self, keys: &Selection) -> impl DoubleEndedIterator<Item = &'a Deletion> {
        self.deletions.iter().filter(move |deletion| deletion.concerns(keys))
    }

    /// The deletions of selected keys after `point`, the oldest first. Without a point, those of the last write that
    /// has any.
    fn deletions_after(&self, keys: &Selection, point: Option<Point>) -> Vec<&Deletion> {
        let before_last = || Some(Point::Index(self.deletions(keys).next_back()?.cause.at.index - 1));
        let Some(point) = point.or_else(before_last) else { return Vec::new() };
        self.deletions(keys).filter(|deletion| !point.includes(deletion.cause.at)).collect()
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
        Some(TrashStatus { max_bytes: self.room()?, contents, keeps_plans: false })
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

impl Store {
    /// Plans to undo the deletions after `point`. `None` if there are none.
    pub(super) fn undelete_from_former_trash(
        &self,
        keys: &Selection,
        point: Option<Point>,
        preview_index: Option<u64>,
    ) -> Option<Result<(Vec<Step>, RestorePlan), HistoryError>> {
        let deletions = self.kv.history.former_trash.deletions_after(keys, point);
        let newest = deletions.last()?;
        // A deletion of all selected keys leaves none of that moment to the later ones.
        let decisive = deletions.iter().find(|deletion| deletion.cause.is_too_large || deletion.covers(keys));
        if let Some(lost) = decisive.filter(|deletion| deletion.cause.is_too_large) {
            return Some(Err(HistoryError::TooLargeForTrash(lost.cause.at.index)));
        }
        if preview_index.is_some_and(|index| newest.cause.at.index > index) {
            return Some(Err(HistoryError::Changed(keys.name().to_owned())));
        }
        let newest_first = deletions.iter().rev().flat_map(|deletion| deletion.entries(keys));
        let mut entries = BTreeMap::new();
        entries.extend(newest_first.map(|entry| (entry.key.as_str(), entry)));
        Some(self.plan_undelete(keys, entries.into_values(), preview_index))
    }
}
