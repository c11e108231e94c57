//! Caches the instances of services, so that the cost of a query depends on the size of its response, not on that of
//! the service.
//!
//! The caller revalidates an entry by its tag before each use: a server in its own state, a client by a conditional read.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::ETag;
use agent_backend::calls::health::ServiceHealth;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use agent_store::query::InstanceHealth;

use super::answer::instance_alias;

/// The limits of the cache: its entries, and the instances in all entries together. Beyond either limit, the least
/// recently used entry is evicted.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(4_096).expect("not 0");
const INSTANCES_MAX: usize = 100_000;
/// The most cached instances on a client agent. The limit is lower than on a server, because a client holds its own
/// copy of each record, while a server's cache shares the records of its state.
const INSTANCES_ON_CLIENT_MAX: usize = 20_000;
/// Unused entries are dropped after this time, since they keep records in memory that the catalog may have removed.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// The instances of a service, and the host names among their addresses, which have to be resolved for an answer.
#[derive(Debug, Default)]
pub(super) struct ServiceInstances {
    pub(super) instances: Vec<InstanceHealth>,
    /// The instances' addresses that are host names instead of IP addresses, without duplicates.
    pub(super) aliases: BTreeSet<String>,
}

impl ServiceInstances {
    pub(super) fn new(instances: Vec<InstanceHealth>) -> Self {
        let aliases = instances.iter().filter_map(instance_alias).map(str::to_owned).collect();
        Self { instances, aliases }
    }
}

#[derive(Debug)]
pub(super) struct ServiceCache {
    entries: SharedCache<ServiceHealth, (ETag, Arc<ServiceInstances>)>,
    instances_max: usize,
}

impl ServiceCache {
    pub(super) fn new(is_server: bool) -> Self {
        let instances_max = if is_server { INSTANCES_MAX } else { INSTANCES_ON_CLIENT_MAX };
        let entries = WeightedCache::shared(Limits {
            entries: ENTRIES_MAX,
            weight: instances_max,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.dns.evicted",
        });
        Self { entries, instances_max }
    }

    /// Returns the cached answer to `query` and its tag.
    pub(super) fn get(&self, query: &ServiceHealth) -> Option<(ETag, Arc<ServiceInstances>)> {
        self.entries.lock().get(query).cloned()
    }

    /// Replaces the cached answer to `query`. Services without instances are not cached, since clients can ask for
    /// any name, nor are services that would evict all others.
    pub(super) fn put(&self, query: ServiceHealth, etag: ETag, found: &Arc<ServiceInstances>) {
        let count = found.instances.len();
        let mut entries = self.entries.lock();
        if (1..=self.instances_max).contains(&count) {
            entries.insert(query, (etag, Arc::clone(found)), count);
        } else {
            entries.remove(&query);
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

    fn etags(cache: &ServiceCache, services: &[usize]) -> Vec<Option<ETag>> {
        services.iter().map(|service| cache.get(&query(*service)).map(|(etag, _)| etag)).collect()
    }

    #[test]
    fn the_last_answer_is_cached_unless_it_has_no_instances() {
        let cache = ServiceCache::new(true);
        let some = Arc::new(ServiceInstances::new(many(3)));
        let [first, second, third] = [1, 2, 3].map(ETag);
        assert_eq!(etags(&cache, &[1]), [None]);
        cache.put(query(1), first, &some);
        cache.put(query(2), second, &some);
        assert_eq!(etags(&cache, &[1, 2]), [Some(first), Some(second)]);
        cache.put(query(1), third, &some);
        cache.put(query(2), third, &Arc::default());
        assert_eq!(etags(&cache, &[1, 2]), [Some(third), None]);
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = ServiceCache::new(false);
        let one = Arc::new(ServiceInstances::new(many(1)));
        let etag = ETag(1);
        for service in 0..ENTRIES_MAX.get() {
            cache.put(query(service), etag, &one);
            cache.get(&query(service));
        }
        cache.get(&query(0));
        cache.put(query(ENTRIES_MAX.get()), etag, &one);
        assert_eq!(etags(&cache, &[0, 1, ENTRIES_MAX.get()]), [Some(etag), None, Some(etag)]);
        let large = many(1).into_iter().cycle().take(INSTANCES_ON_CLIENT_MAX + 1).collect();
        cache.put(query(1), etag, &Arc::new(ServiceInstances::new(large)));
        assert_eq!(etags(&cache, &[0, 1, ENTRIES_MAX.get()]), [Some(etag), None, Some(etag)], "too large to be cached");
    }

    #[test]
    fn addresses_that_are_names_are_listed_once() {
        let at = |node: &str, service: &str| instance("n", node, service, 80, CheckStatus::Passing);
        let instances =
            vec![at("a.example", ""), at("a.example", "10.0.0.1"), at("10.0.0.1", "b"), at("a.example", "")];
        assert_eq!(ServiceInstances::new(instances).aliases, ["a.example", "b"].map(str::to_owned).into());
    }
}
