//! The write queue of undo. It holds memory that a write has just freed, and little more, however slow the disk is.

use std::collections::VecDeque;

use agent_runtime::bulk;
use agent_store::history::{Deletion, DeletionHead};
use agent_store::{Changes, ReplacedState};

/// The most deletions that wait without their keys. Earlier ones become a gap.
const LOST_MAX: usize = 16_384;
/// The most states that wait. A further one displaces the newest, since the oldest is worth most.
const STATES_MAX: usize = 2;

#[derive(Default)]
pub(crate) struct Queue {
    /// The oldest deletions, which have had to free their keys.
    pub(crate) lost: VecDeque<DeletionHead>,
    pub(crate) deletions: VecDeque<Deletion>,
    pub(crate) states: Vec<ReplacedState>,
    /// The weight of `deletions`.
    weight: usize,
    /// The highest weight of the state with the deletions of one batch. The process has had that much memory.
    peak_weight: usize,
}

impl Queue {
    /// Adds the deletions of a batch that has left a state of `state_weight`. They may exceed the peak by `slack`.
    pub(crate) fn push_deletions(&mut self, changes: &Changes, state_weight: usize, slack: usize) {
        let added: usize = changes.deletions.iter().map(Deletion::weight).sum();
        self.deletions.extend(changes.deletions.iter().cloned());
        self.weight += added;
        self.peak_weight = self.peak_weight.max(state_weight + added);
        while state_weight + self.weight > self.peak_weight + slack
            && let Some(oldest) = self.deletions.pop_front()
        {
            self.weight -= oldest.weight();
            self.lost.push_back(oldest.head.clone());
            bulk::free_shared(oldest.weight(), oldest);
        }
        self.lost.drain(..self.lost.len().saturating_sub(LOST_MAX));
    }

    /// Returns the state that this one displaces.
    pub(crate) fn push_state(&mut self, state: ReplacedState) -> Option<ReplacedState> {
        let displaced = if self.states.len() >= STATES_MAX { self.states.pop() } else { None };
        self.states.push(state);
        displaced
    }
}

#[cfg(test)]
mod tests {
    use agent_store::Store;
    use agent_store::command::{Command, KvCommand};
    use agent_store::history::HistoryCommand;
    use shared_time::WallTime;

    use super::*;

    const MIB: usize = 1 << 20;

    /// Writes and deletes trees of 1 MiB in this order, with a stalled disk. Returns how many have lost their keys.
    fn lost_after(steps: impl Iterator<Item = (bool, usize)>) -> usize {
        let mut store = Store::default();
        let mut queue = Queue::default();
        store.apply(1, WallTime::from_micros(1), HistoryCommand::StartLedger.into());
        for (index, (deletes, tree)) in (2..).zip(steps) {
            let key = format!("{tree}/");
            let set = KvCommand::Set { key: key.clone(), value: vec![0; MIB].into(), flags: 0 };
            let command = Command::Kv(if deletes { KvCommand::DeleteTree { prefix: key } } else { set });
            let (_, changes) = store.apply(index, WallTime::from_micros(1), command);
            if deletes {
                queue.push_deletions(&changes, store.weight(), 5 * MIB / 2);
            }
        }
        assert_eq!(queue.lost.len() + queue.deletions.len(), 10);
        queue.lost.len()
    }

    #[test]
    fn trees_that_were_in_memory_together_wait_together() {
        assert_eq!(
            lost_after([false, true].into_iter().flat_map(|deletes| (0..10).map(move |tree| (deletes, tree)))),
            0
        );
    }

    #[test]
    fn trees_that_follow_each_other_take_only_the_slack() {
        assert_eq!(lost_after((0..10).flat_map(|tree| [(false, tree), (true, tree)])), 7);
    }
}
