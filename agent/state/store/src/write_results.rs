//! The result of each writer's last write, by which a repeated write applies once (Raft thesis, 6.3).
//!
//! A *writer* has one write in progress at a time, and numbers its writes in rising order, so each write replaces the
//! result of the one before. An agent has as many writers as it has had concurrent writes.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::command::{Outcome, WriteId};
use super::log_position::LogPosition;

/// Beyond this number, the quarter of the writers that has been idle the longest is forgotten. Writers do not expire by
/// time, because the log's time may jump at an election, which is when writes are repeated.
pub(super) const WRITERS_MAX: usize = 1 << 17;

/// The microseconds of log time for which a detailed outcome is kept: several times as long as a write is repeated.
pub(super) const DETAIL_AGE_MAX: i64 = 120_000_000;

/// The encoded size of all detailed outcomes, beyond which the oldest are dropped.
pub(super) const DETAIL_BYTES_MAX: usize = 32 << 20;

/// The most that details add to a snapshot. It is small beside any disk, because details expire only by further writes,
/// and a snapshot that does not fit stops those for good.
pub(super) const SAVED_DETAIL_BYTES_MAX: usize = 256 << 10;

/// The size of a detail's record without its outcome, rounded up.
const DETAIL_HEAD_BYTES: usize = 96;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct WriteResults {
    writers: OrdMap<u64, LastWrite>,
    /// The outcomes that are no [`Brief`], by the index of their write. They are no part of a digest, because their
    /// texts may differ between releases, and nothing else in the state depends on them.
    details: OrdMap<u64, Arc<Detail>>,
    detail_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastWrite {
    number: u64,
    index: u64,
    /// None if the outcome is detailed.
    outcome: Option<Brief>,
}

/// The outcomes of most writes, which take no memory of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Brief {
    Done,
    Cas(bool),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Detail {
    at: LogPosition,
    bytes: usize,
    outcome: Outcome,
}

impl WriteResults {
    /// The outcome for a write that must not be executed, because it or a later one of its writer has been.
    pub(super) fn recall(&self, id: WriteId) -> Option<Outcome> {
        let last = self.writers.get(&id.writer).filter(|last| last.number >= id.number)?;
        Some(match last.outcome {
            _ if last.number > id.number => Outcome::Superseded,
            Some(Brief::Done) => Outcome::Done,
            Some(Brief::Cas(is_met)) => Outcome::Cas(is_met),
            None => self.details.get(&last.index).map_or(Outcome::Forgotten, |detail| detail.outcome.clone()),
        })
    }

    pub(super) fn remember(&mut self, id: WriteId, at: LogPosition, outcome: &Outcome) {
        let brief = match *outcome {
            Outcome::Done => Some(Brief::Done),
            Outcome::Cas(is_met) => Some(Brief::Cas(is_met)),
            _ => None,
        };
        let replaced = self.writers.insert(id.writer, LastWrite { number: id.number, index: at.index, outcome: brief });
        if let Some(LastWrite { index, outcome: None, .. }) = replaced {
            self.remove_detail(index);
        }
        if brief.is_none() {
            let bytes = agent_codec::encode(outcome).len();
            // An outcome that exceeds the limit by itself would displace all others.
            if bytes <= DETAIL_BYTES_MAX {
                self.insert_detail(Detail { at, bytes, outcome: outcome.clone() });
            }
        }
        if self.writers.len() > WRITERS_MAX {
            self.forget_idle_writers();
        }
    }

    /// Drops the oldest details until the others are within their limits at this log time.
    pub(super) fn expire(&mut self, time: i64) {
        while let Some((index, oldest)) = self.details.get_min()
            && (self.detail_bytes > DETAIL_BYTES_MAX || time - oldest.at.time > DETAIL_AGE_MAX)
        {
            self.remove_detail(*index);
        }
    }

    fn forget_idle_writers(&mut self) {
        let mut indexes: Vec<u64> = self.writers.values().map(|last| last.index).collect();
        let (_, &mut oldest_kept, _) = indexes.select_nth_unstable(WRITERS_MAX / 4);
        self.writers = self.writers().filter(|(_, last)| last.index >= oldest_kept).collect();
    }

    fn remove_detail(&mut self, index: u64) {
        self.detail_bytes -= self.details.remove(&index).map_or(0, |detail| detail.bytes);
    }

    pub(super) fn insert_detail(&mut self, detail: Detail) {
        self.detail_bytes = self.detail_bytes.saturating_add(detail.bytes);
        self.details.insert(detail.at.index, Arc::new(detail));
    }

    pub(super) fn insert_writer(&mut self, writer: u64, last: LastWrite) {
        self.writers.insert(writer, last);
    }

    pub(super) fn writers(&self) -> impl Iterator<Item = (u64, LastWrite)> {
        self.writers.iter().map(|(writer, last)| (*writer, *last))
    }

    /// The newest details that fit into a snapshot. A server that loads it answers the others with `Forgotten`.
    pub(super) fn saved_details(&self) -> impl Iterator<Item = &Detail> {
        let mut room = SAVED_DETAIL_BYTES_MAX;
        self.details.values().rev().filter_map(move |detail| {
            room = room.checked_sub(detail.bytes.saturating_add(DETAIL_HEAD_BYTES))?;
            Some(&**detail)
        })
    }

    pub(super) fn assert_invariants(&self) {
        let bytes: usize = self.details.values().map(|detail| detail.bytes).sum();
        assert_eq!(self.detail_bytes, bytes, "the size of the outcomes differs from their sum");
        assert!(bytes <= DETAIL_BYTES_MAX, "the outcomes exceed their limit");
        assert!(self.writers.len() <= WRITERS_MAX, "the writers exceed their limit");
    }

    /// The approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.writers.len() * 2 * size_of::<LastWrite>() + self.detail_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "differs from their sum")]
    fn a_wrong_size_breaks_an_invariant() {
        WriteResults { detail_bytes: 1, ..WriteResults::default() }.assert_invariants();
    }
}
