//! Rendered response bodies, shared by all requests that ask the same of the same state.
//!
//! An entry is valid as long as its query has the same index, which changes whenever the answer may have changed. Only
//! answers of this server's own store are cached, since only their index is known without running the query.

use std::num::NonZeroUsize;
use std::sync::Arc;

use agent_backend::calls::Read;
use agent_backend::{LazyAnswer, Reply};
use agent_runtime::weighted_cache::WeightedCache;
use bytes::Bytes;
use parking_lot::Mutex;

/// Limits of the cache: entries, and bytes of bodies and keys. Beyond either, the least recently used entry goes.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(512).expect("not 0");
const BYTES_MAX: usize = 32 << 20;

/// Clones share one cache.
#[derive(Clone)]
pub struct ResponseCache(Arc<Mutex<WeightedCache<String, Slot>>>);

impl Default for ResponseCache {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(WeightedCache::new(ENTRIES_MAX, BYTES_MAX))))
    }
}

/// A body and its index. Locked while the body is rendered, so that concurrent requests for it wait instead of
/// rendering it too.
type Slot = Arc<Mutex<Option<(u64, Bytes)>>>;

impl ResponseCache {
    /// The rendered answer. `key` must name the query and everything that `render` depends on.
    pub(super) fn body<R: Read, E>(
        &self,
        key: &str,
        reply: Reply<LazyAnswer<R>>,
        render: impl FnOnce(R::Reply) -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        match reply.answer {
            LazyAnswer::Ready(answer) => render(answer),
            pending @ LazyAnswer::Pending { .. } => self.cached_or(key, reply.index, || render(pending.evaluate())),
        }
    }

    fn cached_or<E>(&self, key: &str, index: u64, render: impl FnOnce() -> Result<Bytes, E>) -> Result<Bytes, E> {
        let slot = self.slot(key);
        let mut cached = slot.lock();
        if let Some((_, body)) = cached.as_ref().filter(|(at, _)| *at == index) {
            return Ok(body.clone());
        }
        let body = render()?;
        // A slow request may hold an older view, whose body must not replace a newer one.
        if cached.as_ref().is_none_or(|(at, _)| *at < index) {
            *cached = Some((index, body.clone()));
            drop(cached);
            self.0.lock().set_weight(key, key.len() + body.len());
        }
        Ok(body)
    }

    fn slot(&self, key: &str) -> Slot {
        let mut entries = self.0.lock();
        if let Some(slot) = entries.get(key) {
            return Arc::clone(slot);
        }
        let slot = Slot::default();
        entries.insert(key.to_owned(), Arc::clone(&slot), key.len());
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(text: &str) -> Result<Bytes, ()> {
        Ok(Bytes::copy_from_slice(text.as_bytes()))
    }

    #[test]
    fn a_body_is_rendered_once_for_each_index() {
        let cache = ResponseCache::default();
        assert_eq!(cache.cached_or("k", 5, || body("five")), body("five"));
        assert_eq!(cache.cached_or("k", 5, || panic!("it is cached")), body("five"));
        assert_eq!(cache.cached_or("k", 6, || body("six")), body("six"));
        assert_eq!(cache.cached_or("k", 5, || body("again")), body("again"), "an older view is rendered for itself");
        assert_eq!(cache.cached_or("k", 6, || panic!("it is cached")), body("six"));
        assert_eq!(cache.cached_or("other", 6, || body("other")), body("other"));
        assert_eq!(cache.cached_or("none", 6, || Err(())), Err(()));
        assert_eq!(cache.cached_or("none", 6, || body("now")), body("now"));
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = ResponseCache::default();
        for at in 0..ENTRIES_MAX.get() {
            cache.cached_or(&at.to_string(), 1, || body("x")).expect("rendered");
        }
        cache.cached_or::<()>("0", 1, || panic!("it is cached")).expect("cached");
        cache.cached_or("one more", 1, || body("x")).expect("rendered");
        cache.cached_or::<()>("0", 1, || panic!("it is cached")).expect("cached");
        assert_eq!(cache.cached_or("1", 1, || body("anew")), body("anew"));
    }

    #[test]
    fn cached_bytes_are_limited() {
        let cache = ResponseCache::default();
        let large = || Ok::<_, ()>(Bytes::from(vec![0; BYTES_MAX / 2]));
        for key in ["a", "b", "c"] {
            assert!(cache.cached_or(key, 1, large).is_ok());
        }
        assert!(cache.cached_or::<()>("c", 1, || panic!("it is cached")).is_ok());
        assert_eq!(cache.cached_or("a", 1, || body("again")), body("again"), "it was evicted");
    }
}
