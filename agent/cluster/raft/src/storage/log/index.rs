//! PURE: the entries in the log and their positions. Frames are applied to it in order, when the log is recovered and
//! while it runs.

use std::collections::VecDeque;
use std::ops::Range;

use shared_time::WallTime;

use crate::storage::record::CarriedState;
use crate::types::{LogId, Stamp, Vote};

/// Free slots that are kept for later entries.
const SPARE_SLOTS: usize = 4_096;

/// The place of one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) position: u64,
    /// The length of the entry's payload in bytes.
    pub(crate) length: u32,
    pub(crate) term: u64,
    /// The time of a command; 0 for other entries.
    pub(crate) at: WallTime,
}

#[derive(Debug, Default)]
pub(crate) struct EntryIndex {
    /// Index of the first slot.
    first: u64,
    slots: VecDeque<Slot>,
    /// The entries before this index were in segments that have been deleted.
    origin: u64,
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
}

/// The error for an entry that does not continue the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("found entry {found} instead of {expected}")]
pub(crate) struct OutOfOrder {
    pub(crate) expected: u64,
    pub(crate) found: u64,
}

impl EntryIndex {
    /// Starts with what a segment's first frame carries over from deleted segments.
    pub(crate) fn from_carried(carried: &CarriedState) -> Self {
        let origin = carried.last.map_or(0, |id| id.index + 1);
        Self {
            first: origin,
            slots: VecDeque::new(),
            origin,
            vote: carried.vote,
            committed: carried.committed,
            purged: carried.purged,
        }
    }

    pub(crate) fn carried(&self) -> CarriedState {
        CarriedState { vote: self.vote, committed: self.committed, purged: self.purged, last: self.last() }
    }

    /// Index of the next entry.
    pub(crate) fn next(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    #[cfg(test)]
    fn first(&self) -> u64 {
        self.first
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(crate) fn committed(&self) -> Option<LogId> {
        self.committed
    }

    pub(crate) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The last entry, or the last purged one.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.slots.back().map(|slot| LogId::new_term_index(slot.term, self.next() - 1)).or(self.purged)
    }

    pub(crate) fn slot(&self, index: u64) -> Option<Slot> {
        let at = index.checked_sub(self.first)?;
        self.slots.get(usize::try_from(at).ok()?).copied()
    }

    pub(crate) fn stamp(&self, index: u64) -> Option<Stamp> {
        self.slot(index).map(|slot| Stamp { id: LogId::new_term_index(slot.term, index), at: slot.at })
    }

    /// The part of `range` that is in the log.
    pub(crate) fn clamp(&self, range: Range<u64>) -> Range<u64> {
        let start = range.start.max(self.first);
        start..range.end.min(self.next()).max(start)
    }

    pub(crate) fn set_vote(&mut self, vote: Vote) {
        self.vote = Some(vote);
    }

    pub(crate) fn set_committed(&mut self, committed: Option<LogId>) {
        self.committed = committed;
    }

    /// Appends an entry, which must continue the log. Only an empty log that was never purged may begin at any index,
    /// as in openraft's test suite.
    pub(crate) fn push(&mut self, index: u64, slot: Slot) -> Result<(), OutOfOrder> {
        if self.slots.is_empty() && self.purged.is_none() && self.origin == 0 {
            self.first = index;
        }
        if index != self.next() {
            return Err(OutOfOrder { expected: self.next(), found: index });
        }
        self.slots.push_back(slot);
        Ok(())
    }

    /// Removes the entries from `from` on. `from` may precede the first entry: during recovery, the truncated entries
    /// may be in a segment that was deleted when later entries with the same indexes were purged.
    pub(crate) fn truncate(&mut self, from: u64) {
        if from < self.first {
            self.first = from;
            self.origin = self.origin.min(from);
            self.slots.clear();
        } else {
            let keep = usize::try_from(from - self.first).unwrap_or(usize::MAX);
            self.slots.truncate(keep);
        }
    }

    /// Removes the entries up to `upto`, which may be after the last one when the leader's snapshot was installed.
    pub(crate) fn purge(&mut self, upto: LogId) {
        if upto.index >= self.next() {
            self.slots.clear();
            self.first = upto.index + 1;
        } else {
            let gone = (upto.index + 1).saturating_sub(self.first);
            self.slots.drain(..usize::try_from(gone).unwrap_or(usize::MAX).min(self.slots.len()));
            self.first += gone;
        }
        // The ring is shrunk, since one that was once long would keep all its pages in use.
        if self.slots.capacity() > SPARE_SLOTS + 2 * self.slots.len() {
            self.slots.shrink_to(SPARE_SLOTS + self.slots.len());
        }
        self.purged = self.purged.max(Some(upto));
    }

    /// Finds entries that are missing between the purged ones and the first one in the log.
    pub(crate) fn hole(&self) -> Option<OutOfOrder> {
        let expected = self.purged.map_or(0, |id| id.index + 1);
        (expected < self.origin).then_some(OutOfOrder { expected, found: self.origin })
    }

    /// The last entry of each term in `range`.
    pub(crate) fn term_ends(&self, range: Range<u64>) -> Vec<LogId> {
        let range = self.clamp(range);
        let mut out: Vec<LogId> = Vec::new();
        for index in range {
            let Some(slot) = self.slot(index) else { break };
            let id = LogId::new_term_index(slot.term, index);
            match out.last_mut() {
                Some(last) if last.leader_id == id.leader_id => *last = id,
                _ => out.push(id),
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(term: u64) -> Slot {
        Slot { position: 0, length: 0, term, at: WallTime::default() }
    }

    fn index(terms: &[u64]) -> EntryIndex {
        let mut index = EntryIndex::default();
        for (at, term) in terms.iter().enumerate() {
            index.push(at as u64, slot(*term)).expect("in order");
        }
        index
    }

    #[test]
    fn truncated_entries_may_have_been_deleted_with_their_segment() {
        let carried = CarriedState { last: Some(LogId::new_term_index(1, 4)), ..CarriedState::default() };
        let mut index = EntryIndex::from_carried(&carried);
        index.truncate(4);
        index.push(4, slot(2)).expect("follows");
        index.push(5, slot(2)).expect("follows");
        index.purge(LogId::new_term_index(2, 4));
        assert_eq!((index.first(), index.next(), index.hole()), (5, 6, None));
    }

    #[test]
    fn an_entry_after_a_hole_is_refused() {
        assert_eq!(index(&[1, 1]).push(3, slot(1)), Err(OutOfOrder { expected: 2, found: 3 }));
    }

    #[test]
    fn a_purge_beyond_the_end_empties_the_log_and_continues_after_it() {
        let mut index = index(&[1, 1, 1]);
        index.purge(LogId::new_term_index(2, 9));
        assert_eq!((index.first(), index.next(), index.last()), (10, 10, Some(LogId::new_term_index(2, 9))));
        assert_eq!(index.hole(), None);
    }

    #[test]
    fn purged_entries_take_no_memory() {
        let mut index = index(&vec![1; 100_000]);
        index.purge(LogId::new_term_index(1, 99_000));
        assert!(index.slots.capacity() < 10_000, "{}", index.slots.capacity());
        assert_eq!((index.first(), index.next(), index.slot(99_001)), (99_001, 100_000, Some(slot(1))));
    }

    #[test]
    fn an_older_purge_changes_nothing() {
        let mut index = index(&[1, 1, 1]);
        index.purge(LogId::new_term_index(1, 1));
        index.purge(LogId::new_term_index(1, 0));
        assert_eq!((index.first(), index.purged()), (2, Some(LogId::new_term_index(1, 1))));
    }

    #[test]
    fn term_ends_are_the_last_entries_of_each_term() {
        let ids: Vec<u64> = index(&[1, 1, 2, 3, 3, 3]).term_ends(0..6).iter().map(|id| id.index).collect();
        assert_eq!(ids, [1, 2, 5]);
    }

    #[test]
    fn entries_deleted_with_their_segment_must_have_been_purged() {
        let carried = CarriedState { last: Some(LogId::new_term_index(1, 4)), ..CarriedState::default() };
        let mut index = EntryIndex::from_carried(&carried);
        assert_eq!(index.hole(), Some(OutOfOrder { expected: 0, found: 5 }));
        index.purge(LogId::new_term_index(1, 4));
        assert_eq!(index.hole(), None);
    }
}
