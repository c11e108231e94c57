//! Caches the instances of services, so that the cost of a query depends on the size of its response, not on that of
//! the service.
//!
//! The caller revalidates an entry by its index before use. Only a server can do so without a read, so client
//! agents cache nothing.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::health::ServiceHealth;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use agent_store::query::InstanceHealth;

use super::answer::instance_alias;

/// Limits of the cache: entries, and instances in all of them. Beyond either, the least recently used entry goes.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(256).expect("not 0");
const INSTANCES_MAX: usize = 100_000;
/// An entry keeps the records of instances that the catalog may have removed.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// The instances of a service, with what resolving them needs.
#[derive(Debug, Default)]
pub(super) struct ServiceInstances {
    pub(super) instances: Vec<InstanceHealth>,
    /// The distinct addresses that are names and have to be resolved.
    pub(super) aliases: BTreeSet<String>,
}

impl ServiceInstances {
    pub(super) fn new(instances: Vec<InstanceHealth>) -> Self {
        let aliases = instances.iter().filter_map(instance_alias).map(str::to_owned).collect();
        Self { instances, aliases }
    }
}

#[derive(Debug)]
pub(super) struct ServiceCache(SharedCache<ServiceHealth, (u64, Arc<ServiceInstances>)>);

impl Default for ServiceCache {
    fn default() -> Self {
        Self(WeightedCache::shared(Limits {
            entries: ENTRIES_MAX,
            weight: INSTANCES_MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.dns.evicted",
        }))
    }
}

impl ServiceCache {
    /// Returns the cached answer to `query` and its index.
    pub(super) fn get(&self, query: &ServiceHealth) -> Option<(u64, Arc<ServiceInstances>)> {
        self.0.lock().get(query).cloned()
    }

    /// Replaces the cached answer to `query`. Services without instances are not cached, since clients can ask for
    /// any name, nor are services that would evict all others.
    pub(super) fn put(&self, query: ServiceHealth, index: u64, found: &Arc<ServiceInstances>) {
        let count = found.instances.len();
        let mut entries = self.0.lock();
        match count {
            1..=INSTANCES_MAX => entries.insert(query, (index, Arc::clone(found)), count),
            _ => entries.remove(&query),
        }
    }
}

#[cfg(test)]
mod tests {
    use agent_store::command::CheckStatus;

    use super::super::tests::{instance, many};
    use super::*;

    fn query(service: usize) -> ServiceHealth {
        ServiceHealth::of(service.to_string())
    }

    fn indexes(cache: &ServiceCache, services: &[usize]) -> Vec<Option<u64>> {
        services.iter().map(|service| cache.get(&query(*service)).map(|(index, _)| index)).collect()
    }

    #[test]
    fn the_last_answer_is_cached_unless_it_has_no_instances() {
        let cache = ServiceCache::default();
        let some = Arc::new(ServiceInstances::new(many(3)));
        assert_eq!(indexes(&cache, &[1]), [None]);
        cache.put(query(1), 5, &some);
        cache.put(query(2), 6, &some);
        assert_eq!(indexes(&cache, &[1, 2]), [Some(5), Some(6)]);
        cache.put(query(1), 7, &some);
        cache.put(query(2), 8, &Arc::default());
        assert_eq!(indexes(&cache, &[1, 2]), [Some(7), None]);
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = ServiceCache::default();
        let one = Arc::new(ServiceInstances::new(many(1)));
        for service in 0..ENTRIES_MAX.get() {
            cache.put(query(service), 1, &one);
            cache.get(&query(service));
        }
        cache.get(&query(0));
        cache.put(query(ENTRIES_MAX.get()), 1, &one);
        assert_eq!(indexes(&cache, &[0, 1, ENTRIES_MAX.get()]), [Some(1), None, Some(1)]);
        let large = Arc::new(ServiceInstances::new(many(1).into_iter().cycle().take(INSTANCES_MAX + 1).collect()));
        cache.put(query(1), 2, &large);
        assert_eq!(indexes(&cache, &[0, 1, ENTRIES_MAX.get()]), [Some(1), None, Some(1)], "too large to be cached");
    }

    #[test]
    fn addresses_that_are_names_are_listed_once() {
        let at = |node: &str, service: &str| instance("n", node, service, 80, CheckStatus::Passing);
        let instances =
            vec![at("a.example", ""), at("a.example", "10.0.0.1"), at("10.0.0.1", "b"), at("a.example", "")];
        assert_eq!(ServiceInstances::new(instances).aliases, ["a.example", "b"].map(str::to_owned).into());
    }
}
