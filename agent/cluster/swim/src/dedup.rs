//! Serf's buffer of recent events and queries: 512 slots by Lamport time. It makes sure that each is handled once,
//! however often it arrives. Used by `user_event` and `query`.

use std::collections::{BTreeMap, BTreeSet};

use super::serf_codec::EVENT_SLOTS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DedupOutcome {
    New,
    Duplicate,
    /// Older than the buffer, or older than `min_time`.
    TooOld,
    /// The buffer has reached its cost limit.
    Full,
}

#[derive(Debug)]
struct Slot<T> {
    ltime: u64,
    items: BTreeSet<T>,
}

/// Slots exist only while they have items, so an idle pool uses no memory.
#[derive(Debug)]
pub(super) struct DedupBuffer<T> {
    slots: BTreeMap<u64, Slot<T>>,
    /// Items with an earlier Lamport time are not wanted.
    pub(super) min_time: u64,
    cost: usize,
    cost_max: usize,
    cost_of: fn(&T) -> usize,
}

impl<T: Ord> DedupBuffer<T> {
    /// `cost_of` gives the cost of an item, in bytes or as a count; `cost_max` limits the total.
    pub(super) fn new(cost_max: usize, cost_of: fn(&T) -> usize) -> Self {
        Self { slots: BTreeMap::new(), min_time: 0, cost: 0, cost_max, cost_of }
    }

    /// Adds an item unless it is known or too old. `now` is the Lamport clock after it has seen `ltime`.
    pub(super) fn insert(&mut self, now: u64, ltime: u64, item: T) -> DedupOutcome {
        const SLOTS: u64 = EVENT_SLOTS as u64;
        if ltime < self.min_time || (now > SLOTS && ltime < now - SLOTS) {
            return DedupOutcome::TooOld;
        }
        let slot_index = ltime % SLOTS;
        match self.slots.get(&slot_index) {
            Some(slot) if slot.ltime == ltime && slot.items.contains(&item) => return DedupOutcome::Duplicate,
            Some(slot) if slot.ltime == ltime => {}
            Some(_) => {
                let freed = self.slots.remove(&slot_index).map_or(0, |slot| slot.items.iter().map(self.cost_of).sum());
                self.cost -= freed;
            }
            None => {}
        }
        let cost = (self.cost_of)(&item);
        if self.cost + cost > self.cost_max {
            return DedupOutcome::Full;
        }
        self.cost += cost;
        self.slots.entry(slot_index).or_insert(Slot { ltime, items: BTreeSet::new() }).items.insert(item);
        DedupOutcome::New
    }

    /// All items, by Lamport time.
    pub(super) fn entries(&self) -> impl Iterator<Item = (u64, &BTreeSet<T>)> {
        self.slots.values().map(|slot| (slot.ltime, &slot.items))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn buffer() -> DedupBuffer<u32> {
        DedupBuffer::new(1000, |_| 1)
    }

    #[test]
    fn items_are_new_once_and_share_a_slot_with_others_of_their_time() {
        let mut buffer = buffer();
        assert_eq!(buffer.insert(6, 5, 1), DedupOutcome::New);
        assert_eq!(buffer.insert(6, 5, 1), DedupOutcome::Duplicate);
        assert_eq!(buffer.insert(6, 5, 2), DedupOutcome::New);
        assert_eq!(buffer.entries().collect::<Vec<_>>(), [(5, &BTreeSet::from([1, 2]))]);
    }

    #[test]
    fn items_before_the_buffer_or_the_minimum_time_are_too_old() {
        let mut buffer = buffer();
        assert_eq!(buffer.insert(513, 1, 1), DedupOutcome::New);
        assert_eq!(buffer.insert(514, 1, 2), DedupOutcome::TooOld);
        assert_eq!(buffer.insert(514, 513, 3), DedupOutcome::New, "it replaces the slot of time 1");
        assert_eq!(buffer.entries().map(|(ltime, _)| ltime).collect::<Vec<_>>(), [513]);
        buffer.min_time = 600;
        assert_eq!(buffer.insert(600, 599, 4), DedupOutcome::TooOld);
        assert_eq!(buffer.insert(601, 600, 4), DedupOutcome::New);
    }

    #[test]
    fn full_buffer_accepts_items_after_older_ones_expire() {
        let mut buffer = DedupBuffer::new(10, |item: &u32| *item as usize);
        assert_eq!(buffer.insert(2, 1, 6), DedupOutcome::New);
        assert_eq!(buffer.insert(2, 1, 5), DedupOutcome::Full);
        assert_eq!(buffer.insert(514, 513, 5), DedupOutcome::New, "the replaced slot frees its cost");
    }
}
