//! A cache that limits its number of entries and their total weight, and evicts the least recently used entry.
//!
//! Used by the caches of DNS and of rendered replies, which lock it and decide whether an entry is still valid.

use std::borrow::Borrow;
use std::hash::Hash;
use std::num::NonZeroUsize;

use lru::LruCache;

#[derive(Debug)]
pub struct WeightedCache<K: Hash + Eq, V> {
    /// Values with their weights.
    entries: LruCache<K, (V, usize)>,
    weight: usize,
    weight_max: usize,
}

impl<K: Hash + Eq, V> WeightedCache<K, V> {
    pub fn new(entries_max: NonZeroUsize, weight_max: usize) -> Self {
        Self { entries: LruCache::new(entries_max), weight: 0, weight_max }
    }

    /// Returns the value and marks it as used.
    pub fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key).map(|(value, _)| value)
    }

    /// Adds or replaces an entry. One that is heavier than the whole cache is not kept.
    pub fn insert(&mut self, key: K, value: V, weight: usize) {
        let replaced_or_evicted = self.entries.push(key, (value, weight));
        self.weight += weight;
        self.weight -= replaced_or_evicted.map_or(0, |(_, (_, weight))| weight);
        self.evict();
    }

    /// Changes the weight of an entry, if it still exists.
    pub fn set_weight<Q: Hash + Eq + ?Sized>(&mut self, key: &Q, weight: usize)
    where
        K: Borrow<Q>,
    {
        if weight > self.weight_max {
            self.remove(key);
        } else if let Some((_, current)) = self.entries.peek_mut(key) {
            self.weight = self.weight + weight - std::mem::replace(current, weight);
            self.evict();
        }
    }

    pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        self.weight -= self.entries.pop(key).map_or(0, |(_, weight)| weight);
    }

    fn evict(&mut self) {
        while self.weight > self.weight_max {
            let Some((_, (_, weight))) = self.entries.pop_lru() else { return };
            self.weight -= weight;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(cache: &mut WeightedCache<u32, u32>, keys: &[u32], weight: usize) {
        let mut cached: Vec<u32> = cache.entries.iter().map(|(key, _)| *key).collect();
        cached.sort_unstable();
        assert_eq!((&cached[..], cache.weight), (keys, weight));
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted_beyond_either_limit() {
        let mut cache = WeightedCache::new(NonZeroUsize::new(3).expect("not 0"), 100);
        for key in 1..=3 {
            cache.insert(key, key, 10);
        }
        assert_eq!(cache.get(&1), Some(&1));
        cache.insert(4, 4, 10);
        check(&mut cache, &[1, 3, 4], 30);
        cache.insert(3, 3, 85);
        check(&mut cache, &[3, 4], 95);
        cache.get(&4);
        cache.set_weight(&4, 20);
        check(&mut cache, &[4], 20);
        cache.insert(5, 5, 101);
        check(&mut cache, &[], 0);
    }

    #[test]
    fn replaced_and_removed_entries_have_no_weight() {
        let mut cache = WeightedCache::new(NonZeroUsize::new(3).expect("not 0"), 100);
        cache.insert(1, 1, 10);
        cache.insert(1, 2, 30);
        assert_eq!(cache.get(&1), Some(&2));
        check(&mut cache, &[1], 30);
        cache.remove(&1);
        cache.remove(&1);
        check(&mut cache, &[], 0);
    }
}
