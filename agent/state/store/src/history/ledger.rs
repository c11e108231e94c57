//! The ledger of the trash: the little that all servers must agree on. It numbers the deletions, and knows which are
//! to be erased.
//!
//! The deleted keys are no part of the state: each server gets them as [`Changes::deletions`], and keeps what it can.
//! A server that has missed a purge finds it here for as long as it may have the keys.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::kv_history::Author;

use super::deletion::{Deletion, DeletionHead, Origin, common_prefix, folder_of};
use super::timeline::{Tick, Timeline};
use super::{Histories, HistoryError, Selection};
use crate::key_tree::{KeyTree, shared_prefix};
use crate::log_position::LogPosition;
use crate::{Changes, Store};

// These three decide the state, so they are part of the format.
/// A day, in microseconds.
pub(super) const AGE_MAX: i64 = 24 * 3_600 * 1_000_000;
/// The most purges within a day.
pub(super) const PURGES_MAX: usize = 4_096;
/// The most plans whose transactions may alternate. A further one splits the oldest into two deletions.
const PLANS_MAX: usize = 64;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Ledger {
    pub extent: Extent,
    /// The index of the last change of the ledger.
    pub revision: u64,
    last_origin: Origin,
    /// The purges of deletions that have not expired, the oldest first.
    purges: Arc<Vec<Purge>>,
    /// The latest plans, the oldest first.
    plans: Vec<Plan>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Plan {
    id: u64,
    origin: Origin,
    /// The folder of all keys that the plan has deleted so far.
    folder: Arc<str>,
}

/// The deletions that a complete trash has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// Deletions are counted, so that a restore can report them, but not kept.
    pub is_off: bool,
    /// The number of the last deletion.
    pub count: u64,
    pub last: LogPosition,
    /// The deletions up to this number were erased when the trash was turned off.
    cleared: u64,
    /// The time of the clock by which deletions age, as in a [`Timeline`].
    aged_to: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Purge {
    pub keys: Selection,
    pub index: u64,
    /// The number and the position of the last deletion before the purge.
    through: (u64, LogPosition),
}

/// The operation that deletes some keys.
pub(super) struct Cause {
    pub(super) at: LogPosition,
    pub(super) author: Option<Arc<Author>>,
    pub(super) prefix: String,
    pub(super) is_partial: bool,
    pub(super) plan: Option<u64>,
}

impl Extent {
    /// Whether this deletion has expired or was erased, and so have all earlier ones.
    pub fn is_gone(&self, number: u64, at: LogPosition) -> bool {
        number <= self.cleared || at.time.saturating_add(AGE_MAX) <= self.aged_to
    }

    pub fn is_empty(&self) -> bool {
        self.is_gone(self.count, self.last)
    }
}

impl Ledger {
    /// The purges that came after the deletion with this number.
    pub fn purges_after(&self, number: u64) -> &[Purge] {
        &self.purges[self.purges.partition_point(|purge| purge.through.0 < number)..]
    }

    /// Gives a deletion its number.
    pub(super) fn record(&mut self, cause: Cause, keys: Option<KeyTree>) -> Deletion {
        let Cause { at, author, prefix, is_partial, plan } = cause;
        if self.extent.is_empty() {
            self.extent.aged_to = self.extent.aged_to.max(at.time);
        }
        let number = self.extent.count + 1;
        let previous = self.extent.last;
        let of_transaction = (previous.index == at.index).then_some(self.last_origin);
        let mut origin = of_transaction.unwrap_or(Origin { number, at });
        if let Some(id) = plan {
            origin = self.plans.extract_if(.., |plan| plan.id == id).next().map_or(origin, |plan| plan.origin);
            self.plans.push(Plan { id, origin, folder: prefix.as_str().into() });
            self.plans.drain(..self.plans.len().saturating_sub(PLANS_MAX));
        }
        self.extent.count = number;
        self.extent.last = at;
        self.last_origin = origin;
        self.revision = at.index;
        let count = keys.as_ref().map_or(0, |keys| keys.total().count as u64);
        Deletion { head: DeletionHead { number, at, previous, origin, author, prefix, is_partial, keys: count }, keys }
    }

    pub(super) fn switch(&mut self, at: LogPosition, is_on: bool) {
        self.extent.is_off = !is_on;
        if !is_on {
            self.extent.cleared = self.extent.count;
        }
        self.revise(at);
    }

    pub(super) fn purge(&mut self, at: LogPosition, keys: &Selection) -> Result<(), HistoryError> {
        if self.extent.is_empty() {
            return Ok(());
        }
        let mut purges: Vec<Purge> = self.purges.iter().filter(|it| !keys.encloses(&it.keys)).cloned().collect();
        if purges.len() >= PURGES_MAX {
            return Err(HistoryError::TooManyPurges);
        }
        purges.push(Purge { keys: keys.clone(), index: at.index, through: (self.extent.count, self.extent.last) });
        self.purges = Arc::new(purges);
        self.revise(at);
        Ok(())
    }

    pub(super) fn tick(&mut self, at: LogPosition, tick: Tick) {
        if !self.extent.is_empty() {
            // The clock never goes back, since the purges of expired deletions are forgotten.
            let aged_to = self.extent.aged_to;
            self.extent.aged_to = Timeline::aged_to(aged_to).aged_by(tick, None).max(aged_to);
            self.revise(at);
        }
    }

    fn revise(&mut self, at: LogPosition) {
        self.revision = at.index;
        let done = self.purges.partition_point(|purge| self.extent.is_gone(purge.through.0, purge.through.1));
        if done > 0 {
            Arc::make_mut(&mut self.purges).drain(..done);
        }
    }
}

impl Histories {
    /// Hands over the keys below `prefix`, which are about to be deleted.
    pub(crate) fn discard_tree(&mut self, at: LogPosition, prefix: &str, all: &KeyTree, changes: &mut Changes) {
        let positions = all.positions(prefix);
        if self.ledger.is_some() && !positions.is_empty() {
            let cause = Cause { at, author: self.author.clone(), prefix: prefix.into(), is_partial: false, plan: None };
            self.discard(cause, all.slice(positions), changes);
        } else if self.former_trash.keep(at, self.author.as_ref(), prefix, all) {
            self.touch(at, changes);
        }
    }

    /// Ends the trash of format 8, and hands over what it has.
    pub(super) fn start_ledger(&mut self, at: LogPosition, changes: &mut Changes) {
        if self.ledger.is_none() {
            let (mut ledger, deletions) = std::mem::take(&mut self.former_trash).to_ledger();
            ledger.revise(at);
            self.ledger = Some(Arc::new(ledger));
            changes.deletions.extend(deletions);
        }
    }

    fn discard(&mut self, cause: Cause, keys: KeyTree, changes: &mut Changes) {
        let Some(ledger) = self.ledger.as_mut().map(Arc::make_mut) else { return };
        let deletion = ledger.record(cause, Some(keys));
        if !ledger.extent.is_off {
            self.touch(deletion.head.at, changes);
            changes.deletions.push(deletion);
        }
    }
}

impl Store {
    /// `None` until all servers keep their trash in files.
    pub fn trash_ledger(&self) -> Option<&Arc<Ledger>> {
        self.kv.history.ledger.as_ref()
    }

    pub fn kv_create_index(&self, key: &str) -> Option<u64> {
        Some(self.kv.entry(key)?.create_index)
    }

    pub fn is_trash_off(&self) -> bool {
        let history = &self.kv.history;
        history.ledger.as_ref().map_or(history.former_trash.is_off(), |ledger| ledger.extent.is_off)
    }

    /// Hands over the single keys that a transaction of a plan has just deleted.
    pub(crate) fn discard_planned(&mut self, at: LogPosition, plan: u64, keys: KeyTree, changes: &mut Changes) {
        let name_at = |position| keys.entries(position..usize::MAX).next().map(|entry| entry.key.as_str());
        let Some((first, last)) = name_at(0).zip(name_at(keys.total().count.saturating_sub(1))) else { return };
        let own = folder_of(shared_prefix(first, last));
        let earlier = self.trash_ledger().and_then(|ledger| ledger.plans.iter().find(|it| it.id == plan));
        let prefix = earlier.map_or(own, |earlier| common_prefix(own, &earlier.folder)).to_owned();
        // The transaction that empties the plan's folder covers all of it, as a recursive delete would.
        let is_partial = self.kv.summary(&prefix).count > 0;
        let author = self.kv.history.author.clone();
        let cause = Cause { at, author, prefix, is_partial, plan: Some(plan) };
        self.kv.history.discard(cause, keys, changes);
    }
}
