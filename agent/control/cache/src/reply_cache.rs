//! Rendered replies, shared by all requests whose answers have the same [`ETag`].
//!
//! The cache never decides that a rendering is current, or that a token may see it. Each request is read from a server
//! with its own token and consistency mode, and the tag of that reply selects the rendering. A hit saves running the
//! call, sending and decoding its rows, and rendering them.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::Read;
use agent_backend::{ETag, Error, LazyAnswer, Reply, Throttled};
use agent_runtime::bulk;
use agent_runtime::limits::RENDERINGS;
use agent_runtime::turns::Turns;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;

use crate::Encoded;

/// The limits of the cache: its keys, and the bytes of all renderings. Beyond either, the least recently used key is
/// evicted.
const KEYS_MAX: NonZeroUsize = NonZeroUsize::new(2_048).expect("not 0");
const BYTES_MAX: usize = 64 << 20;
/// The most renderings of one key, for tokens that see different rows and for different servers. The oldest is evicted.
const RENDERINGS_MAX: usize = 32;
/// Beyond this size, a key keeps only its newest renderings, and at least one.
const KEY_BYTES_MAX: usize = BYTES_MAX / 2;
const EVICTIONS: &str = "quorate.cache.replies.evicted";
/// An unused key is dropped after this time. That is longer than a blocking query waits, so that the next rendering can
/// copy rows from the last one.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// The cache of rendered replies. A key must name the call and everything else that its rendering depends on, except
/// the token.
pub struct ReplyCache {
    entries: SharedCache<String, Arc<Entry>>,
    /// Limits concurrent renderings. Requests wait here, not in the queue of the runtime, where thousands would delay
    /// Raft's heartbeats.
    permits: Turns,
}

#[derive(Default)]
struct Entry {
    renderings: Mutex<Renderings>,
    /// Held during a rendering, so that concurrent requests wait for it instead of rendering too.
    turn: AsyncMutex<()>,
}

/// The renderings that a key had at one moment, the newest first. They stay usable after their eviction.
#[derive(Clone, Default)]
pub struct Renderings(Arc<[Rendering]>);

#[derive(Clone)]
struct Rendering {
    index: u64,
    etag: ETag,
    body: Encoded,
}

impl Renderings {
    /// The tags for a conditional read.
    pub fn etags(&self) -> Vec<ETag> {
        self.0.iter().map(|rendering| rendering.etag).collect()
    }

    fn find(&self, etag: ETag) -> Option<Encoded> {
        self.0.iter().find(|rendering| rendering.etag == etag).map(|rendering| rendering.body.clone())
    }

    /// The last rendering, from which the one for `index` takes its known rows.
    fn base_for(&self, index: u64) -> Option<Encoded> {
        let last = self.0.first()?;
        Some(if last.index >= index { last.body.clone().shared() } else { last.body.clone() })
    }

    /// Adds a rendering, and drops the renderings of lower indexes. Those of higher indexes stay, because `new` may
    /// come from a slow request or from a server that lags.
    fn with(&self, new: &Rendering) -> Self {
        let others = self.0.iter().filter(|rendering| rendering.index >= new.index);
        let mut kept: Vec<_> = [new].into_iter().chain(others).cloned().collect();
        while kept.len() > RENDERINGS_MAX || (kept.len() > 1 && weight(&kept) > KEY_BYTES_MAX) {
            kept.pop();
            metrics::counter!(EVICTIONS).increment(1);
        }
        Self(kept.into())
    }
}

fn weight(renderings: &[Rendering]) -> usize {
    Encoded::weight_of(renderings.iter().map(|rendering| &rendering.body))
}

impl Default for ReplyCache {
    fn default() -> Self {
        let entries = WeightedCache::shared(Limits {
            entries: KEYS_MAX,
            weight: BYTES_MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: EVICTIONS,
        });
        Self { entries, permits: Turns::new(&RENDERINGS) }
    }
}

impl ReplyCache {
    /// Returns the renderings of a key. Adds no entry, because the request is not authorized yet.
    pub fn known(&self, key: &str) -> Renderings {
        self.entries.lock().get(key).map(|entry| entry.renderings.lock().clone()).unwrap_or_default()
    }

    /// Returns the rendered answer of a read that was conditional on the tags of `known`. `render` also gets the last
    /// rendering of the key, if that is still there.
    pub async fn render<R: Read, E: From<Error>>(
        &self,
        key: &str,
        known: &Renderings,
        reply: Reply<LazyAnswer<R>>,
        render: impl FnOnce(R::Reply, Option<&Encoded>) -> Result<Encoded, E> + Send,
    ) -> Result<Encoded, E> {
        let Reply { index, etag, answer, .. } = reply;
        if let Some(body) = etag.and_then(|etag| known.find(etag)) {
            return Ok(body);
        }
        let is_decoded = matches!(answer, LazyAnswer::Encoded(_));
        let render = move |last: Option<&Encoded>| {
            bulk::run_now(answer.weight(), || {
                let body = render(answer.evaluate()?, last)?;
                Ok(if is_decoded { body.without_rows() } else { body })
            })
        };
        // The future is boxed, so that a query that waits takes no memory for it.
        self.cached_or(key, index, etag, render).boxed().await
    }

    /// Like [`Self::render`], for an answer that the caller has. One without a tag is rendered for each request.
    pub async fn cached_or<E: From<Error>>(
        &self,
        key: &str,
        index: u64,
        etag: Option<ETag>,
        render: impl FnOnce(Option<&Encoded>) -> Result<Encoded, E>,
    ) -> Result<Encoded, E> {
        let Some(etag) = etag else { return render(None) };
        let entry = self.entries.lock().get_or_default(key, key.len());
        if let Some(body) = entry.renderings.lock().find(etag) {
            return Ok(body);
        }
        let overloaded = |_| {
            metrics::counter!("quorate.rpc.reads_refused").increment(1);
            Error::from(Throttled::Elsewhere)
        };
        let _turn = entry.turn.lock().await;
        let before = entry.renderings.lock().clone();
        if let Some(body) = before.find(etag) {
            return Ok(body);
        }
        let _permit = self.permits.take(1).await.map_err(overloaded)?;
        // The next holder of the permit would otherwise run on this thread at once, ahead of all other tasks.
        tokio::task::yield_now().await;
        let new = Rendering { index, etag, body: render(before.base_for(index).as_ref())? };
        let after = before.with(&new);
        self.entries.lock().set_weight(key, key.len() + weight(&after.0));
        *entry.renderings.lock() = after;
        Ok(new.body)
    }
}

#[cfg(test)]
mod tests {
    use agent_backend::calls::kv::KvKeys;
    use bytes::Bytes;
    use rand::rngs::SmallRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    /// An index and a tag.
    type Version = (u64, Option<ETag>);

    fn at(index: u64) -> Version {
        (index, Some(ETag(SmallRng::from_os_rng().random())))
    }

    /// Renders `text`, followed by the first letter of the last rendering.
    async fn get(cache: &ReplyCache, key: &str, (index, etag): Version, text: &str) -> Bytes {
        let render = |last: Option<&Encoded>| {
            let letter = last.map(|last| last.bytes().slice(..1)).unwrap_or_default();
            Ok::<_, Error>([text.as_bytes(), &letter].concat().into())
        };
        cache.cached_or(key, index, etag, render).await.expect("rendered").bytes()
    }

    #[tokio::test]
    async fn a_reply_is_rendered_once_for_each_tag_and_sees_the_last_one() {
        let cache = ReplyCache::default();
        let [older, newer, for_other_token] = [5, 6, 6].map(at);
        assert_eq!(tokio::join!(get(&cache, "k", older, "a"), get(&cache, "k", older, "b")), ("a".into(), "a".into()));
        assert_eq!(get(&cache, "k", newer, "c").await, "ca");
        assert_eq!(get(&cache, "k", for_other_token, "d").await, "dc");
        assert_eq!(get(&cache, "k", older, "e").await, "ed", "a newer state has dropped the older rendering");
        assert_eq!(get(&cache, "k", newer, "f").await, "ca");
        assert_eq!(get(&cache, "other", newer, "g").await, "g");
        let failed = cache.cached_or("none", 6, newer.1, |_| Err(Error::NoLeader)).await;
        assert!(matches!(failed, Err(Error::NoLeader)));
        assert_eq!(get(&cache, "none", newer, "h").await, "h");
    }

    #[tokio::test]
    async fn an_answer_without_a_tag_is_not_cached() {
        let cache = ReplyCache::default();
        assert_eq!([get(&cache, "k", (1, None), "a").await, get(&cache, "k", (1, None), "b").await], ["a", "b"]);
        assert_eq!(cache.known("k").etags(), []);
    }

    #[tokio::test]
    async fn a_known_rendering_answers_a_conditional_read_after_its_eviction() {
        let cache = ReplyCache::default();
        let first = at(1);
        get(&cache, "k", first, "a").await;
        let known = cache.known("k");
        for _ in 0..RENDERINGS_MAX {
            get(&cache, "k", at(1), "b").await;
        }
        let kept = cache.known("k").etags();
        assert_eq!((kept.len(), kept.contains(&known.etags()[0])), (RENDERINGS_MAX, false));
        let not_modified = Reply { etag: first.1, ..Reply::without_index(LazyAnswer::<KvKeys>::Encoded(Bytes::new())) };
        let body = cache.render("k", &known, not_modified, |_, _| Err(Error::NoLeader)).await;
        assert_eq!(body.expect("known").bytes(), "a");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_gets_no_permit_is_refused_and_cached_replies_need_none() {
        let cache = ReplyCache::default();
        let cached = at(1);
        get(&cache, "k", cached, "a").await;
        let _taken = cache.permits.take(usize::MAX).await;
        assert_eq!(get(&cache, "k", cached, "b").await, "a");
        let refused = cache.cached_or("k", 2, at(2).1, |_| Ok::<_, Error>(Encoded::default())).await;
        assert!(refused.is_err_and(|error| error.is_throttled_by_one()));
    }

    #[tokio::test]
    async fn the_least_recently_used_key_is_evicted() {
        let cache = ReplyCache::default();
        let version = at(1);
        for key in 0..KEYS_MAX.get() {
            get(&cache, &key.to_string(), version, "old").await;
        }
        assert_eq!(get(&cache, "0", version, "new").await, "old");
        get(&cache, "one more", version, "x").await;
        assert_eq!([get(&cache, "0", version, "new").await, get(&cache, "1", version, "new").await], ["old", "new"]);
    }

    #[tokio::test]
    async fn large_renderings_for_many_tokens_evict_only_each_other() {
        let cache = ReplyCache::default();
        let small = at(1);
        get(&cache, "small", small, "old").await;
        for _ in 0..4 {
            get(&cache, "large", at(1), &"x".repeat(BYTES_MAX / 3)).await;
        }
        assert_eq!(cache.known("large").etags().len(), 1);
        assert_eq!(get(&cache, "small", small, "new").await, "old");
    }

    #[tokio::test]
    async fn cached_bytes_are_limited_and_one_huge_reply_evicts_no_other() {
        let cache = ReplyCache::default();
        let version = at(1);
        for (key, size) in [("a", BYTES_MAX / 2), ("b", BYTES_MAX / 2), ("huge", BYTES_MAX)] {
            get(&cache, key, version, &"x".repeat(size)).await;
        }
        assert_eq!(get(&cache, "b", version, "new").await.len(), BYTES_MAX / 2);
        assert_eq!([get(&cache, "a", version, "new").await, get(&cache, "huge", version, "new").await], ["new", "new"]);
    }
}
