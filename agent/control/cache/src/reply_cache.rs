//! Rendered replies, shared by all requests that ask the same of the same state.
//!
//! An entry is valid as long as its query has the same index, which changes whenever the answer may have changed. Only
//! answers of this server's own store, or of a client's view, are cached: only they are known without running the query.

use std::any::Any;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::Read;
use agent_backend::{Error, LazyAnswer, Reply, Throttled};
use agent_runtime::bulk;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use futures_util::FutureExt;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::{Instant, timeout_at};

/// Beyond either limit, the least recently used entry goes.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(2_048).expect("not 0");
const BYTES_MAX: usize = 64 << 20;
/// Longer than a blocking query waits, so that the next rendering finds the last one.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// The longest wait for a rendering; far above that of 10,000 clients which reconnect at once.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A reply in the form that HTTP, RPC or gRPC sends.
pub trait Rendering: Any + Send + Sync {
    /// The approximate size in bytes.
    fn weight(&self) -> usize;
}

pub struct ReplyCache {
    entries: SharedCache<String, Slot>,
    /// Requests wait here, not in the queue of the runtime, where thousands would keep Raft from its heartbeats.
    permits: Semaphore,
}

/// A rendering and its index. Locked while it is rendered, so that concurrent requests wait instead of rendering too.
type Slot = Arc<AsyncMutex<Option<(u64, Arc<dyn Any + Send + Sync>)>>>;

impl Default for ReplyCache {
    fn default() -> Self {
        // One thread stays free for other work.
        let permits = std::thread::available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1));
        let entries = WeightedCache::shared(Limits {
            entries: ENTRIES_MAX,
            weight: BYTES_MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.replies.evicted",
        });
        Self { entries, permits: Semaphore::new(permits) }
    }
}

impl ReplyCache {
    /// The rendered answer. `key` must name the query and everything that `render` depends on. `render` also gets the
    /// last rendering with that key, if it is still there.
    pub async fn render<R: Read, T: Rendering, E: From<Error>>(
        &self,
        key: &str,
        reply: Reply<LazyAnswer<R>>,
        render: impl FnOnce(R::Reply, Option<&T>) -> Result<T, E> + Send,
    ) -> Result<Arc<T>, E> {
        match reply.answer {
            pending @ LazyAnswer::Pending { .. } => {
                // Boxed, so that a query that waits takes no memory for this.
                let render = |last: Option<&T>| bulk::run_now(pending.weight(), || render(pending.evaluate(), last));
                self.cached_or(key, reply.index, render).boxed().await
            }
            answer => bulk::run_now(answer.weight(), || render(answer.evaluate(), None)).map(Arc::new),
        }
    }

    /// Like [`Self::render`], for an answer that `key` and `index` identify.
    pub async fn cached_or<T: Rendering, E: From<Error>>(
        &self,
        key: &str,
        index: u64,
        render: impl FnOnce(Option<&T>) -> Result<T, E>,
    ) -> Result<Arc<T>, E> {
        let slot = self.entries.lock().get_or_default(key, key.len());
        let deadline = Instant::now() + WAIT_MAX;
        let overloaded = |_| {
            metrics::counter!("quorate.rpc.reads_refused").increment(1);
            Error::from(Throttled::Elsewhere)
        };
        let mut cached = timeout_at(deadline, slot.lock()).await.map_err(overloaded)?;
        let last = cached.clone().and_then(|(at, last)| Some((at, last.downcast::<T>().ok()?)));
        if let Some((_, current)) = last.as_ref().filter(|(at, _)| *at == index) {
            return Ok(Arc::clone(current));
        }
        let _permit = timeout_at(deadline, self.permits.acquire()).await.map_err(overloaded)?;
        // The next holder of the permit would otherwise run on this thread at once, ahead of all other tasks.
        tokio::task::yield_now().await;
        let rendered = Arc::new(render(last.as_ref().map(|(_, last)| &**last))?);
        // A slow request may hold an older view, whose rendering must not replace a newer one.
        if last.is_none_or(|(at, _)| at < index) {
            *cached = Some((index, Arc::<T>::clone(&rendered)));
            self.entries.lock().set_weight(key, key.len() + rendered.weight());
        }
        Ok(rendered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Rendering for String {
        fn weight(&self) -> usize {
            self.len()
        }
    }

    /// Renders `text`, followed by the first letter of the last rendering.
    async fn get(cache: &ReplyCache, key: &str, index: u64, text: &str) -> String {
        let render = |last: Option<&String>| Ok::<_, Error>(format!("{text}{}", last.map_or("", |last| &last[..1])));
        cache.cached_or(key, index, render).await.expect("rendered").to_string()
    }

    #[tokio::test]
    async fn a_reply_is_rendered_once_for_each_index_and_sees_the_last_one() {
        let cache = ReplyCache::default();
        assert_eq!(tokio::join!(get(&cache, "k", 5, "a"), get(&cache, "k", 5, "b")), ("a".into(), "a".into()));
        assert_eq!(get(&cache, "k", 6, "c").await, "ca");
        assert_eq!(get(&cache, "k", 5, "d").await, "dc", "an older view is rendered for itself");
        assert_eq!(get(&cache, "k", 6, "e").await, "ca");
        assert_eq!(get(&cache, "other", 6, "f").await, "f");
        assert!(matches!(
            cache.cached_or::<String, _>("none", 6, |_| Err(Error::NoLeader)).await,
            Err(Error::NoLeader)
        ));
        assert_eq!(get(&cache, "none", 6, "g").await, "g");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_gets_no_permit_is_refused_and_cached_replies_need_none() {
        let cache = ReplyCache::default();
        get(&cache, "k", 1, "a").await;
        cache.permits.forget_permits(usize::MAX);
        assert_eq!(get(&cache, "k", 1, "b").await, "a");
        let refused = cache.cached_or("k", 2, |_| Ok::<_, Error>(String::new())).await;
        assert!(refused.is_err_and(|error| error.is_throttled_by_one()));
    }

    #[tokio::test]
    async fn the_least_recently_used_entry_is_evicted() {
        let cache = ReplyCache::default();
        for at in 0..ENTRIES_MAX.get() {
            get(&cache, &at.to_string(), 1, "old").await;
        }
        assert_eq!(get(&cache, "0", 1, "new").await, "old");
        get(&cache, "one more", 1, "x").await;
        assert_eq!([get(&cache, "0", 1, "new").await, get(&cache, "1", 1, "new").await], ["old", "new"]);
    }

    #[tokio::test]
    async fn cached_bytes_are_limited_and_one_huge_reply_evicts_no_other() {
        let cache = ReplyCache::default();
        for (key, size) in [("a", BYTES_MAX / 2), ("b", BYTES_MAX / 2), ("huge", BYTES_MAX)] {
            get(&cache, key, 1, &"x".repeat(size)).await;
        }
        assert_eq!(get(&cache, "b", 1, "new").await.len(), BYTES_MAX / 2);
        assert_eq!([get(&cache, "a", 1, "new").await, get(&cache, "huge", 1, "new").await], ["new", "new"]);
    }
}
