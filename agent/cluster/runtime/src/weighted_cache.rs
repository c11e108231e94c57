//! A cache that limits its number of entries, their total weight, and the time for which an unused one stays.
//!
//! Its users lock it, and decide whether an entry is still valid. [`expire_all`] reaches every cache of the agent, so
//! that one which nobody uses any more is emptied too. It works from the old end, in slices, so that no reader waits
//! long for the lock.

use std::borrow::Borrow;
use std::hash::Hash;
use std::num::NonZeroUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use lru::LruCache;
use parking_lot::Mutex;
use shared_time::Moment;
use tokio::time::sleep;

use crate::clock;
use crate::scope::PerAgent;

/// The most entries that expire while a cache is locked, and the pause in which its readers then get the lock.
const SLICE_ENTRIES: usize = 128;
const SLICE_PAUSE: Duration = Duration::from_millis(1);

static CACHES: PerAgent<Mutex<Vec<Weak<dyn Expiring>>>> = PerAgent::new(Mutex::default);

/// Beyond `entries` or `weight`, the least recently used entry is evicted.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub entries: NonZeroUsize,
    pub weight: usize,
    /// An entry expires after this time without use.
    pub idle_time: Duration,
    /// The name of the metric that counts evictions.
    pub eviction_counter: &'static str,
}

pub type SharedCache<K, V> = Arc<Mutex<WeightedCache<K, V>>>;

#[derive(Debug)]
pub struct WeightedCache<K: Hash + Eq, V> {
    entries: LruCache<K, Entry<V>>,
    weight: usize,
    limits: Limits,
    /// The counter of evictions, which is registered at the first one.
    evictions: Option<metrics::Counter>,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    weight: usize,
    used_at: Moment,
}

pub trait Expiring: Send + Sync {
    /// Drops up to `count_max` expired entries, without a visit to the others. Returns their number.
    fn expire(&self, now: Moment, count_max: usize) -> usize;
}

/// Lets [`expire_all`] reach a cache.
pub fn register(cache: Weak<impl Expiring + 'static>) {
    let mut caches = CACHES.lock();
    caches.retain(|cache| cache.strong_count() > 0);
    caches.push(cache);
}

/// Drops the expired entries of all caches.
pub async fn expire_all(now: Moment) {
    let caches: Vec<_> = CACHES.lock().iter().filter_map(Weak::upgrade).collect();
    for cache in caches {
        while cache.expire(now, SLICE_ENTRIES) == SLICE_ENTRIES {
            sleep(SLICE_PAUSE).await;
        }
    }
}

impl<K: Hash + Eq + Send + 'static, V: Send + 'static> WeightedCache<K, V> {
    pub fn shared(limits: Limits) -> SharedCache<K, V> {
        // The map is unbounded so that it allocates only as it grows; this type enforces the limits.
        let entries = LruCache::unbounded();
        let cache = Arc::new(Mutex::new(Self { entries, weight: 0, limits, evictions: None }));
        register(Arc::downgrade(&cache));
        cache
    }
}

impl<K: Hash + Eq, V> WeightedCache<K, V> {
    /// Returns the value and marks it as used.
    pub fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let entry = self.entries.get_mut(key)?;
        entry.used_at = clock::now();
        Some(&entry.value)
    }

    /// Like [`Self::get`], but adds the default with this weight if the key is new.
    pub fn get_or_default<Q: Hash + Eq + ToOwned<Owned = K> + ?Sized>(&mut self, key: &Q, weight: usize) -> V
    where
        K: Borrow<Q>,
        V: Clone + Default,
    {
        if let Some(value) = self.get(key) {
            return value.clone();
        }
        let value = V::default();
        self.insert(key.to_owned(), value.clone(), weight);
        value
    }

    /// Adds or replaces an entry. One that is heavier than the whole cache is not kept.
    pub fn insert(&mut self, key: K, value: V, weight: usize) {
        let replaced = self.entries.put(key, Entry { value, weight, used_at: clock::now() });
        self.weight += weight;
        self.weight -= replaced.map_or(0, |entry| entry.weight);
        self.evict();
    }

    pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        self.weight -= self.entries.pop(key).map_or(0, |entry| entry.weight);
    }

    fn evict(&mut self) {
        while self.weight > self.limits.weight || self.entries.len() > self.limits.entries.get() {
            self.remove_oldest();
            self.evictions.get_or_insert_with(|| metrics::counter!(self.limits.eviction_counter)).increment(1);
        }
    }

    fn remove_oldest(&mut self) {
        self.weight -= self.entries.pop_lru().map_or(0, |(_, entry)| entry.weight);
    }
}

impl<K: Hash + Eq + Send, V: Send> Expiring for Mutex<WeightedCache<K, V>> {
    fn expire(&self, now: Moment, count_max: usize) -> usize {
        let mut cache = self.lock();
        let is_expired = |(_, entry): &(&K, &Entry<V>)| now.since(entry.used_at) > cache.limits.idle_time;
        let count = cache.entries.iter().rev().take(count_max).take_while(is_expired).count();
        for _ in 0..count {
            cache.remove_oldest();
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits {
        entries: NonZeroUsize::new(3).expect("not 0"),
        weight: 100,
        idle_time: Duration::MAX,
        eviction_counter: "evicted",
    };

    #[track_caller]
    fn check(cache: &mut WeightedCache<u32, u32>, keys: &[u32], weight: usize) {
        let mut cached: Vec<u32> = cache.entries.iter().map(|(key, _)| *key).collect();
        cached.sort_unstable();
        assert_eq!((&cached[..], cache.weight), (keys, weight));
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted_beyond_either_limit() {
        let shared = WeightedCache::shared(LIMITS);
        let mut cache = shared.lock();
        for key in 1..=3 {
            cache.insert(key, key, 10);
        }
        assert_eq!(cache.get(&1), Some(&1));
        cache.insert(4, 4, 10);
        check(&mut cache, &[1, 3, 4], 30);
        cache.insert(3, 3, 85);
        check(&mut cache, &[3, 4], 95);
        cache.get(&4);
        cache.insert(4, 4, 20);
        check(&mut cache, &[4], 20);
        cache.insert(5, 5, 101);
        check(&mut cache, &[], 0);
    }

    #[test]
    fn replaced_and_removed_entries_have_no_weight() {
        let shared = WeightedCache::shared(LIMITS);
        let mut cache = shared.lock();
        cache.insert(1, 1, 10);
        cache.insert(1, 2, 30);
        assert_eq!(cache.get(&1), Some(&2));
        check(&mut cache, &[1], 30);
        cache.remove(&1);
        cache.remove(&1);
        check(&mut cache, &[], 0);
    }

    #[tokio::test]
    async fn an_entry_expires_after_its_last_use() {
        let idle_time = Duration::from_secs(600);
        let cache = WeightedCache::shared(Limits { idle_time, ..LIMITS });
        for key in 1..=3 {
            cache.lock().insert(key, key, 10);
        }
        let inserted_at = clock::now();
        expire_all(inserted_at).await;
        check(&mut cache.lock(), &[1, 2, 3], 30);
        let used_at = std::iter::repeat_with(clock::now).find(|now| *now > inserted_at).expect("the clock runs");
        assert_eq!(cache.lock().get_or_default(&1, 50), 1);
        expire_all(used_at + idle_time).await;
        check(&mut cache.lock(), &[1], 10);
        expire_all(clock::now() + 2 * idle_time).await;
        check(&mut cache.lock(), &[], 0);
    }
}
