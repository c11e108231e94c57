//! Rendered replies, shared by all requests whose answers have the same [`ETag`].
//!
//! Nothing here decides that a rendering is current, or that a token may see it: the tag of a request's own reply
//! selects the rendering. A *variant* names all that a rendering depends on, except the query and the token.

use std::sync::Arc;

use agent_backend::calls::Read;
use agent_backend::{ETag, Error, LazyAnswer, Reply, Throttled};
use agent_runtime::bulk;
use futures_util::FutureExt;
use lru::LruCache;
use tokio::sync::Mutex as AsyncMutex;

use crate::entry::Content;
use crate::{Encoded, Query};

/// A variant keeps its newest renderings within these limits, and at least one. It has several for tokens that see
/// different rows, and for different servers.
pub(crate) const RENDERINGS_MAX: usize = 32;
const VARIANT_BYTES_MAX: usize = 32 << 20;
/// A query keeps this many variants, and further ones within this size, since callers may make up a filter for each
/// request.
const VARIANTS_MIN: usize = 8;
const VARIANTS_BYTES_MAX: usize = 8 << 20;
/// The approximate memory of a variant without its name and renderings.
const VARIANT_BYTES: usize = 512;
/// The size of an empty list or of `null` is at most this, also in gzip.
const EMPTY_BODY_BYTES_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct Variants {
    by_name: Option<LruCache<String, Variant>>,
    bytes: usize,
}

#[derive(Default)]
struct Variant {
    renderings: Renderings,
    bytes: usize,
    /// Held during a rendering, so that concurrent requests wait for it instead of rendering too.
    turn: Arc<AsyncMutex<()>>,
}

/// The renderings that a variant had at one moment, the newest first. They stay usable after their eviction.
#[derive(Clone, Default)]
pub struct Renderings(Arc<[Rendering]>);

#[derive(Clone)]
struct Rendering {
    index: u64,
    etag: ETag,
    body: Encoded,
}

impl Variants {
    pub(crate) fn weight(&self) -> usize {
        self.bytes
    }

    /// Judges by the size of the renderings. None without a variant.
    pub(crate) fn content(&self) -> Option<Content> {
        let mut renderings =
            self.by_name.as_ref()?.iter().flat_map(|(_, variant)| variant.renderings.0.iter()).peekable();
        if renderings.peek().is_none() {
            return Some(Content::Awaited);
        }
        let has_rows = renderings.any(|rendering| rendering.body.size() > EMPTY_BODY_BYTES_MAX);
        Some(if has_rows { Content::Found } else { Content::Empty })
    }

    pub(crate) fn assert_invariants(&self) {
        let variants = || self.by_name.iter().flatten().map(|(_, variant)| variant);
        let bytes: usize = variants().map(|variant| variant.bytes).sum();
        assert_eq!(self.bytes, bytes, "the weight of the variants differs from its sum");
        for variant in variants() {
            assert!(variant.renderings.0.len() <= RENDERINGS_MAX, "the renderings exceed their limit");
        }
    }

    fn renderings(&mut self, name: &str) -> Option<Renderings> {
        Some(self.by_name.as_mut()?.get(name)?.renderings.clone())
    }

    /// Adds a variant if need be, and to it the `new` rendering. Returns its turn.
    fn add(&mut self, name: &str, new: Option<&Rendering>) -> Arc<AsyncMutex<()>> {
        let by_name = self.by_name.get_or_insert_with(LruCache::unbounded);
        let variant = by_name.get_or_insert_mut_ref(name, Variant::default);
        if let Some(new) = new {
            variant.renderings = variant.renderings.with(new);
        }
        let bytes = VARIANT_BYTES + name.len() + weight(&variant.renderings.0);
        self.bytes = self.bytes + bytes - std::mem::replace(&mut variant.bytes, bytes);
        let turn = Arc::clone(&variant.turn);
        while by_name.len() > VARIANTS_MIN && self.bytes > VARIANTS_BYTES_MAX {
            self.bytes -= by_name.pop_lru().map_or(0, |(_, variant)| variant.bytes);
        }
        turn
    }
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
        let mut kept: Vec<_> = [new].into_iter().chain(others).take(RENDERINGS_MAX).cloned().collect();
        while kept.len() > 1 && weight(&kept) > VARIANT_BYTES_MAX {
            kept.pop();
        }
        Self(kept.into())
    }
}

fn weight(renderings: &[Rendering]) -> usize {
    size_of_val(renderings) + Encoded::weight_of(renderings.iter().map(|rendering| &rendering.body))
}

impl Query {
    pub fn renderings(&self, variant: &str) -> Renderings {
        self.inspect(|entry| entry.variants.renderings(variant)).flatten().unwrap_or_default()
    }

    /// Returns the rendered answer of a read that was conditional on the tags of `known`. `render` also gets the last
    /// rendering of the variant, if that is still there.
    pub async fn render<R: Read, E: From<Error>>(
        &self,
        variant: &str,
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
        self.rendered_or(variant, index, etag, render).boxed().await
    }

    /// Like [`Self::render`], for an answer that the caller has. One without a tag is rendered for each request.
    pub async fn rendered_or<E: From<Error>>(
        &self,
        variant: &str,
        index: u64,
        etag: Option<ETag>,
        render: impl FnOnce(Option<&Encoded>) -> Result<Encoded, E>,
    ) -> Result<Encoded, E> {
        let Some(etag) = etag else { return render(None) };
        if let Some(body) = self.renderings(variant).find(etag) {
            return Ok(body);
        }
        let turn = self.change(|entry| entry.variants.add(variant, None));
        let _turn = turn.lock().await;
        let before = self.clone().found().renderings(variant);
        if let Some(body) = before.find(etag) {
            return Ok(body);
        }
        let _permit = self.cache.renderings.take(1).await.map_err(|_| {
            metrics::counter!("quorate.rpc.reads_refused").increment(1);
            Error::from(Throttled::Elsewhere)
        })?;
        // The next holder of the permit would otherwise run on this thread at once, ahead of all other tasks.
        tokio::task::yield_now().await;
        let new = Rendering { index, etag, body: render(before.base_for(index).as_ref())? };
        self.change(|entry| entry.variants.add(variant, Some(&new)));
        Ok(new.body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "differs from its sum")]
    fn a_weight_without_a_variant_breaks_an_invariant() {
        Variants { by_name: None, bytes: 1 }.assert_invariants();
    }
}
