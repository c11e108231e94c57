//! The entries of the cache, and their one budget.
//!
//! A caller needs no permission to make up names, so *empty* entries have a small share, and beyond the budget they go
//! first. Next, the least recently used entries are *trimmed* to what their readers need in an outage. Only when all are
//! trimmed is another entry with readers evicted. Each of these orders is a list, so that nothing scans the table.
//! The table is locked before an entry, never after it.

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

use crate::entry::{Content, Entry, Weight};
use crate::readers::IDLE_TIME_MAX;

/// The most memory that only speeds up reads, however large the budget is.
const SPARE_BYTES_MAX: usize = 192 << 20;
/// Empty entries take at most the budget divided by this, and at most this many bytes: about 2,500 with subscriptions.
const EMPTY_SHARE: usize = 16;
const EMPTY_BYTES_MAX: usize = 16 << 20;
/// Beyond this number, entries that await their first result count as empty in a full table. While the servers are
/// slow, nothing tells made-up names from others.
const AWAITED_MAX: usize = 256;
/// An entry that is being read forgets its idle readers this often.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);
/// An unread entry is trimmed after this time. That is longer than a blocking query waits, so that the next rendering
/// can copy rows from the last one.
const SPARE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// Builds with debug assertions check a table and an entry up to these sizes after each change, which bounds the cost.
/// A larger table is checked when it has expired entries.
const CHECKED_SLOTS_MAX: usize = 64;
const CHECKED_ENTRY_BYTES_MAX: usize = 64 << 10;

pub(crate) type SharedEntry = Arc<Mutex<Entry>>;

pub(crate) struct Table {
    slots: LruCache<Bytes, Slot>,
    /// The entries that have changed since they were last trimmed, with the time of that change or of a later read.
    untrimmed: LruCache<Bytes, Moment>,
    empty: LruCache<Bytes, ()>,
    awaited: LruCache<Bytes, ()>,
    pub(crate) weight: Weight,
    budget: usize,
    row_key: RowKey,
}

struct Slot {
    key: Bytes,
    entry: SharedEntry,
    weight: Weight,
    content: Content,
    read_at: Moment,
    swept_at: Moment,
}

impl Table {
    pub(crate) fn new(budget: usize, row_key: RowKey) -> Self {
        Self {
            slots: LruCache::unbounded(),
            untrimmed: LruCache::unbounded(),
            empty: LruCache::unbounded(),
            awaited: LruCache::unbounded(),
            weight: Weight::default(),
            budget,
            row_key,
        }
    }

    /// Returns an entry, and counts that as a read.
    pub(crate) fn find(&mut self, key: &[u8], now: Moment) -> Option<SharedEntry> {
        let slot = self.slots.get_mut(key)?;
        slot.read_at = now;
        if now.since(slot.swept_at) > SWEEP_INTERVAL {
            slot.swept_at = now;
            let has_forgotten = slot.entry.lock().readers.forget_idle(now);
            if has_forgotten {
                self.trim(key);
                return self.find(key, now);
            }
        }
        if let Some(used_at) = self.untrimmed.get_mut(key) {
            *used_at = now;
        }
        let entry = Arc::clone(&slot.entry);
        let content = slot.content;
        if let Some(list) = self.list_of(content) {
            list.promote(key);
        }
        Some(entry)
    }

    /// Returns an entry that is about to change, and adds it if need be. [`Self::settle`] must follow the change.
    pub(crate) fn open(&mut self, key: &[u8]) -> SharedEntry {
        if let Some(slot) = self.slots.peek(key) {
            return Arc::clone(&slot.entry);
        }
        let entry = SharedEntry::default();
        let key = Bytes::copy_from_slice(key);
        let now = clock::now();
        let slot = Slot {
            key: key.clone(),
            entry: Arc::clone(&entry),
            weight: Weight::default(),
            content: Content::Found,
            read_at: now,
            swept_at: now,
        };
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
            self.untrimmed.put(slot.key.clone(), clock::now());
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

    /// Trims or removes up to `count_max` unread entries, the oldest first. Returns their number.
    pub(crate) fn expire(&mut self, now: Moment, count_max: usize) -> usize {
        let mut count = 0;
        while count < count_max {
            let unused = self.untrimmed.peek_lru().filter(|(_, used_at)| now.since(**used_at) > SPARE_TIME_MAX);
            let unread = self.slots.peek_lru().filter(|(_, slot)| now.since(slot.read_at) > IDLE_TIME_MAX);
            match (unread.map(|(key, _)| key.clone()), unused.map(|(key, _)| key.clone())) {
                (Some(key), _) => self.remove(&key),
                (None, Some(key)) => _ = self.trim(&key),
                (None, None) => break,
            }
            count += 1;
        }
        self.make_room();
        if cfg!(debug_assertions) && (1..count_max).contains(&count) {
            self.assert_invariants();
        }
        count
    }

    fn assert_invariants(&self) {
        let slots = || self.slots.iter().map(|(_, slot)| slot);
        let sum = slots().fold(Weight::default(), |sum, slot| sum.replaced(Weight::default(), slot.weight));
        assert_eq!(self.weight, sum, "the weight of the table differs from its sum");
        assert!(!self.exceeds(self.weight), "the table exceeds its budget");
        assert!(self.surplus_empty().is_none(), "the empty entries exceed their share");
        assert!(self.untrimmed.iter().all(|(key, _)| self.slots.contains(key)), "a removed entry is still listed");
        for (list, content) in [(&self.empty, Content::Empty), (&self.awaited, Content::Awaited)] {
            let members = || slots().filter(|slot| slot.content == content);
            let is_complete = members().count() == list.len() && members().all(|slot| list.contains(&slot.key));
            assert!(is_complete, "the list of {content:?} entries differs from the table");
        }
    }

    fn exceeds(&self, weight: Weight) -> bool {
        weight.all > self.budget || weight.spare > SPARE_BYTES_MAX
    }

    fn list_of(&mut self, content: Content) -> Option<&mut LruCache<Bytes, ()>> {
        match content {
            Content::Empty => Some(&mut self.empty),
            Content::Awaited => Some(&mut self.awaited),
            Content::Found => None,
        }
    }

    fn make_room(&mut self) {
        loop {
            if let Some(key) = self.surplus_empty() {
                metrics::counter!("quorate.cache.empty.evicted").increment(1);
                self.remove(&key);
            } else if !self.exceeds(self.weight) {
                break;
            } else if let Some((key, _)) = self.untrimmed.pop_lru() {
                metrics::counter!("quorate.cache.replies.evicted").increment(1);
                if self.slots.peek(&key).is_some_and(|slot| slot.entry.lock().instances.is_some()) {
                    metrics::counter!("quorate.cache.dns.evicted").increment(1);
                }
                self.trim(&key);
            } else if let Some(key) = oldest(&self.awaited).or_else(|| Some(self.slots.peek_lru()?.0.clone())) {
                self.evict(&key);
            }
        }
        metrics::gauge!("quorate.cache.bytes").set(self.weight.all as f64);
        if cfg!(debug_assertions) && self.slots.len() <= CHECKED_SLOTS_MAX {
            self.assert_invariants();
        }
    }

    /// The next empty entry to evict, if these exceed their share or the table its budget.
    fn surplus_empty(&self) -> Option<Bytes> {
        let share = (self.budget / EMPTY_SHARE).min(EMPTY_BYTES_MAX);
        let is_full = self.weight.all > self.budget;
        let empty = (is_full || self.weight.empty > share).then(|| oldest(&self.empty)).flatten();
        empty.or_else(|| (is_full && self.awaited.len() > AWAITED_MAX).then(|| oldest(&self.awaited)).flatten())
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
        let Some(slot) = self.slots.pop(key) else { return };
        if let Some(list) = self.list_of(slot.content) {
            list.pop(key);
        }
        self.weight = self.weight.replaced(slot.weight, Weight::default());
        // Requests and feeds may still refer to the entry. Emptying it frees its memory, and ends the feeds.
        *slot.entry.lock() = Entry::default();
    }

    fn weigh(&mut self, key: &[u8]) -> Weight {
        let Some(slot) = self.slots.peek_mut(key) else { return Weight::default() };
        let entry = slot.entry.lock();
        let content = entry.content();
        let weight = entry.weight(key, content);
        if cfg!(debug_assertions) && weight.all <= CHECKED_ENTRY_BYTES_MAX {
            entry.assert_invariants();
        }
        drop(entry);
        self.weight = self.weight.replaced(std::mem::replace(&mut slot.weight, weight), weight);
        let before = std::mem::replace(&mut slot.content, content);
        if before != content {
            let key = slot.key.clone();
            if let Some(list) = self.list_of(before) {
                list.pop(&key);
            }
            if let Some(list) = self.list_of(content) {
                list.put(key, ());
            }
        }
        weight
    }
}

/// The least recently used entry of a list. The last one is spared, because its request may still be at work.
fn oldest(list: &LruCache<Bytes, ()>) -> Option<Bytes> {
    list.peek_lru().filter(|_| list.len() > 1).map(|(key, ())| key.clone())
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
