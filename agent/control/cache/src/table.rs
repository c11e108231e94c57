//! The entries of the cache, and their one budget.
//!
//! Beyond the budget, the least recently used entries are *trimmed* to what their readers need in an outage. Only when
//! all are trimmed is an entry with readers evicted: first the *misses*, since a caller needs no permission to make up
//! names. The table is locked before an entry, never after it.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::rows::RowKey;
use agent_runtime::clock;
use agent_runtime::conditions::{self, REFUSAL_TIME};
use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use shared_api::conditions::Kind;
use shared_time::Moment;

use crate::entry::{Entry, Weight};

/// The most memory that only speeds up reads, however large the budget is.
const SPARE_BYTES_MAX: usize = 192 << 20;
/// An unread entry is trimmed after this time. That is longer than a blocking query waits, so that the next rendering
/// can copy rows from the last one.
const SPARE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// Builds with debug assertions check a table and an entry up to these sizes after each change, which bounds the cost.
/// A larger table is checked when it expires entries.
const CHECKED_SLOTS_MAX: usize = 64;
const CHECKED_ENTRY_BYTES_MAX: usize = 64 << 10;

pub(crate) type SharedEntry = Arc<Mutex<Entry>>;

pub(crate) struct Table {
    slots: LruCache<Bytes, Slot>,
    /// The entries that have changed since they were last trimmed.
    untrimmed: LruCache<Bytes, ()>,
    misses: LruCache<Bytes, ()>,
    pub(crate) weight: Weight,
    budget: usize,
    row_key: RowKey,
}

struct Slot {
    key: Bytes,
    entry: SharedEntry,
    weight: Weight,
    read_at: Moment,
}

impl Table {
    pub(crate) fn new(budget: usize, row_key: RowKey) -> Self {
        Self {
            slots: LruCache::unbounded(),
            untrimmed: LruCache::unbounded(),
            misses: LruCache::unbounded(),
            weight: Weight::default(),
            budget,
            row_key,
        }
    }

    /// Returns an entry, and counts that as a read.
    pub(crate) fn find(&mut self, key: &[u8], now: Moment) -> Option<SharedEntry> {
        let slot = self.slots.get_mut(key)?;
        slot.read_at = now;
        self.untrimmed.promote(key);
        self.misses.promote(key);
        Some(Arc::clone(&slot.entry))
    }

    /// Returns an entry that is about to change, and adds it if need be. [`Self::settle`] must follow the change.
    pub(crate) fn open(&mut self, key: &[u8]) -> SharedEntry {
        if let Some(slot) = self.slots.peek(key) {
            return Arc::clone(&slot.entry);
        }
        let entry = SharedEntry::default();
        let key = Bytes::copy_from_slice(key);
        let slot =
            Slot { key: key.clone(), entry: Arc::clone(&entry), weight: Weight::default(), read_at: clock::now() };
        self.slots.put(key, slot);
        entry
    }

    /// Counts an entry after a change, and makes room for it.
    pub(crate) fn settle(&mut self, key: &[u8], entry: &SharedEntry) {
        let Some(slot) = self.slots.peek(key).filter(|slot| Arc::ptr_eq(&slot.entry, entry)) else {
            *entry.lock() = Entry::default();
            return;
        };
        if !self.untrimmed.contains(key) {
            self.untrimmed.put(slot.key.clone(), ());
        }
        // An entry that cannot fit displaces no other.
        let weight = self.weigh(key);
        if self.exceeds(weight) && self.trim(key).all > self.budget {
            self.evict(key);
        }
        self.make_room();
    }

    pub(crate) fn set_budget(&mut self, bytes: usize) {
        self.budget = bytes;
        self.make_room();
    }

    /// Forgets idle readers, and trims idle entries.
    pub(crate) fn expire(&mut self, now: Moment) {
        let is_due = |(key, slot): &(&Bytes, &Slot)| {
            let has_forgotten = slot.entry.lock().readers.forget_idle(now);
            has_forgotten || (now.since(slot.read_at) > SPARE_TIME_MAX && self.untrimmed.contains(*key))
        };
        for key in self.slots.iter().filter(is_due).map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.trim(&key);
        }
        self.make_room();
        if cfg!(debug_assertions) {
            self.assert_invariants();
        }
    }

    fn assert_invariants(&self) {
        let weights = || self.slots.iter().map(|(_, slot)| slot.weight);
        let all: usize = weights().map(|weight| weight.all).sum();
        let spare: usize = weights().map(|weight| weight.spare).sum();
        assert_eq!((self.weight.all, self.weight.spare), (all, spare), "the weight of the table differs from its sum");
        assert!(!self.exceeds(self.weight), "the table exceeds its budget");
        for (key, ()) in self.untrimmed.iter().chain(&self.misses) {
            assert!(self.slots.contains(key), "a removed entry is still listed");
        }
    }

    fn exceeds(&self, weight: Weight) -> bool {
        weight.all > self.budget || weight.spare > SPARE_BYTES_MAX
    }

    fn make_room(&mut self) {
        while self.exceeds(self.weight) {
            if let Some((key, ())) = self.untrimmed.pop_lru() {
                metrics::counter!("quorate.cache.replies.evicted").increment(1);
                if self.slots.peek(&key).is_some_and(|slot| slot.entry.lock().instances.is_some()) {
                    metrics::counter!("quorate.cache.dns.evicted").increment(1);
                }
                self.trim(&key);
            } else if let Some(key) = self.next_to_evict() {
                self.evict(&key);
            }
        }
        metrics::gauge!("quorate.cache.bytes").set(self.weight.all as f64);
        if cfg!(debug_assertions) && self.slots.len() <= CHECKED_SLOTS_MAX {
            self.assert_invariants();
        }
    }

    /// The newest miss is spared, because it may be a query that waits for its first result.
    fn next_to_evict(&self) -> Option<Bytes> {
        let miss = self.misses.peek_lru().filter(|_| self.misses.len() > 1).map(|(key, ())| key);
        miss.or_else(|| self.slots.peek_lru().map(|(key, _)| key)).cloned()
    }

    /// Trims an entry, or removes it if it has no reader. Returns the weight that is left.
    fn trim(&mut self, key: &[u8]) -> Weight {
        self.untrimmed.pop(key);
        match self.slots.peek(key).filter(|slot| !slot.entry.lock().readers.is_empty()) {
            Some(slot) => slot.entry.lock().trim(self.row_key),
            None => self.remove(key),
        }
        self.weigh(key)
    }

    fn evict(&mut self, key: &[u8]) {
        self.remove(key);
        metrics::counter!("quorate.cache.evicted").increment(1);
        conditions::hold(Kind::Limit, "agent-cache", REFUSAL_TIME, || {
            let mebibytes = self.budget.div_ceil(1 << 20);
            format!("{mebibytes} MiB of cached answers; evicted ones fail in an outage, so raise cache.max_bytes")
        });
    }

    fn remove(&mut self, key: &[u8]) {
        self.untrimmed.pop(key);
        self.misses.pop(key);
        let Some(slot) = self.slots.pop(key) else { return };
        self.weight.all -= slot.weight.all;
        self.weight.spare -= slot.weight.spare;
        // Requests and feeds may still refer to the entry. Emptying it frees its memory, and ends the feeds.
        *slot.entry.lock() = Entry::default();
    }

    fn weigh(&mut self, key: &[u8]) -> Weight {
        let Some(slot) = self.slots.peek_mut(key) else { return Weight::default() };
        let entry = slot.entry.lock();
        if !entry.is_miss() {
            self.misses.pop(key);
        } else if !self.misses.contains(key) {
            self.misses.put(slot.key.clone(), ());
        }
        let before = std::mem::replace(&mut slot.weight, entry.weight(key));
        self.weight.all = self.weight.all - before.all + slot.weight.all;
        self.weight.spare = self.weight.spare - before.spare + slot.weight.spare;
        if cfg!(debug_assertions) && slot.weight.all <= CHECKED_ENTRY_BYTES_MAX {
            entry.assert_invariants();
        }
        slot.weight
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "differs from its sum")]
    fn a_weight_without_an_entry_breaks_an_invariant() {
        let mut table = Table::new(100, RowKey(0, 0));
        table.weight.all += 1;
        table.assert_invariants();
    }
}
