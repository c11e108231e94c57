//! Gives each answer from the catalog an [`ETag`], mostly without running its call.
//!
//! An answer is determined by its call, its index, and the rows that the token may not read. Tokens that lose the same
//! rows therefore get the same tag, and share one rendering. The key of the hash is new with each start of a server,
//! because an index may stand for another state on another server, or after a restore from backups.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use shared_acl::{Authorizer, Holder, ReadFilter};

use crate::requests::calls::Read;
use crate::requests::{ETag, Error};

/// The pairs of a call and a limited token whose last tag is kept. Any other pair costs one run of its call.
const PAIRS_MAX: NonZeroUsize = NonZeroUsize::new(32_768).expect("not 0");
const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);

/// The facts of a reply that depend on its token.
#[derive(Clone, Copy)]
pub(super) struct Tagged {
    pub(super) etag: Option<ETag>,
    pub(super) is_filtered: bool,
}

pub(super) struct ETags {
    key: RandomState,
    /// The last tags of limited tokens, by the hash of the call and of the memory address of the token's permissions.
    /// Changed permissions have a new address.
    of_limited_tokens: SharedCache<u64, Kept>,
}

struct Kept {
    index: u64,
    tagged: Tagged,
    /// Keeps the token's allocation, so that its address cannot pass to the permissions of another token.
    _token: Weak<Authorizer>,
}

impl Default for ETags {
    fn default() -> Self {
        let of_limited_tokens = WeightedCache::shared(Limits {
            entries: PAIRS_MAX,
            weight: usize::MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.etags.evicted",
        });
        Self { key: RandomState::new(), of_limited_tokens }
    }
}

impl ETags {
    /// Tags the answer for a token that may read all rows.
    pub(super) fn of_whole(&self, call: &impl Read, index: u64) -> Tagged {
        let etag = call.permission().has_etag().then(|| self.etag(index, ReadFilter::NOTHING_REFUSED));
        Tagged { etag, is_filtered: false }
    }

    /// Returns the tag that [`Self::record`] has found for this call and token at the same index.
    pub(super) fn recall(&self, call: &impl Read, index: u64, token: &Arc<Authorizer>) -> Option<Tagged> {
        let pair = self.pair(call, token)?;
        let mut kept = self.of_limited_tokens.lock();
        kept.get(&pair).filter(|kept| kept.index == index).map(|kept| kept.tagged)
    }

    /// Runs `read`, which filters the answer to `call` for a limited token, and tags its result.
    pub(super) fn record<T>(
        &self,
        call: &impl Read,
        index: u64,
        token: &Arc<Authorizer>,
        read: impl FnOnce(&ReadFilter<'_>) -> Result<T, Error>,
    ) -> Result<(T, Tagged), Error> {
        let Some(pair) = self.pair(call, token) else {
            let filter = ReadFilter::new(token);
            return Ok((read(&filter)?, Tagged { etag: None, is_filtered: filter.is_filtered() }));
        };
        let filter = ReadFilter::fingerprinting(token, &self.key);
        let part = read(&filter)?;
        let fingerprint = if *token.holder() == Holder::Anonymous {
            // An anonymous caller must not learn that rows were hidden. Equal tags for two different calls would reveal
            // that, so the call is hashed into the tag.
            self.key.hash_one((pair, filter.fingerprint()))
        } else {
            filter.fingerprint()
        };
        let tagged = Tagged { etag: Some(self.etag(index, fingerprint)), is_filtered: filter.is_filtered() };
        self.of_limited_tokens.lock().insert(pair, Kept { index, tagged, _token: Arc::downgrade(token) }, 0);
        Ok((part, tagged))
    }

    fn etag(&self, index: u64, fingerprint: u64) -> ETag {
        ETag(self.key.hash_one((index, fingerprint)))
    }

    /// Hashes a call and a token to the key of their kept tag. None for a call whose answers have no tags.
    fn pair<R: Read>(&self, call: &R, token: &Arc<Authorizer>) -> Option<u64> {
        let hash = || self.key.hash_one((R::METHOD, payload::encode(call), Arc::as_ptr(token)));
        call.permission().has_etag().then(hash)
    }
}

#[cfg(test)]
mod tests {
    use agent_store::Store;
    use agent_store::command::{NodeFields, Registration, ServiceFields};
    use shared_acl::{DefaultPolicy, Rules};
    use shared_time::WallTime;

    use super::*;
    use crate::requests::calls::catalog::{ListNodes, ListServices, NodeDump, ServiceNodes};
    use crate::requests::calls::health::ServiceHealth;
    use crate::requests::calls::kv::KvList;

    const NAMES: [&str; 3] = ["a", "b", "c"];

    /// Every service on every node.
    fn catalog() -> Store {
        let mut store = Store::default();
        let pairs = NAMES.into_iter().flat_map(|node| NAMES.map(|service| (node, service)));
        for (index, (node, service)) in (2..).zip(pairs) {
            let node = NodeFields { name: node.to_owned(), ..NodeFields::default() };
            let service = ServiceFields { id: service.to_owned(), name: service.to_owned(), ..Default::default() };
            let registration = Registration { node, service: Some(service), ..Registration::default() };
            store.apply(index, WallTime::from_micros(1), registration.into());
        }
        store
    }

    /// One token for each subset of the nodes and services.
    fn tokens() -> Vec<Arc<Authorizer>> {
        let rules: Vec<_> = ["node", "service"]
            .into_iter()
            .flat_map(|resource| NAMES.map(|name| format!(r#"{resource} "{name}" {{ policy = "read" }}"#)))
            .map(|text| Rules::parse(&text).expect("rules"))
            .collect();
        let token = |subset: u32| {
            let granted = rules.iter().enumerate().filter(|(bit, _)| subset & (1 << bit) != 0);
            Arc::new(Authorizer::new(granted.map(|(_, rules)| rules), DefaultPolicy::Deny))
        };
        (0..1 << rules.len()).map(token).collect()
    }

    #[test]
    fn tokens_share_a_tag_only_if_they_get_the_same_answer() {
        fn check<R: Read<Reply: PartialEq + std::fmt::Debug>>(call: &R) {
            let store = catalog();
            let etags = ETags::default();
            let whole = (call.run(&store), etags.of_whole(call, 7).etag);
            let mut seen = vec![whole];
            for token in tokens() {
                assert!(etags.recall(call, 7, &token).is_none());
                let (part, tagged) = etags.record(call, 7, &token, |filter| call.filter(&store, filter)).expect("rows");
                assert_eq!(etags.recall(call, 7, &token).map(|it| it.etag), Some(tagged.etag));
                assert!(etags.recall(call, 8, &token).is_none());
                assert_eq!(tagged.etag == seen[0].1, part == seen[0].0, "{call:?}: tagged as the whole answer");
                for (other, _) in seen.iter().filter(|(_, etag)| *etag == tagged.etag) {
                    assert_eq!(*other, part, "{call:?}");
                }
                seen.push((part, tagged.etag));
            }
        }
        check(&ServiceHealth::of("a"));
        check(&ServiceNodes { service: "a".to_owned(), tag: None, node_meta: [].into() });
        check(&ListNodes::default());
        check(&ListServices::default());
        check(&NodeDump);
    }

    #[test]
    fn tags_do_not_tell_an_anonymous_caller_which_calls_have_hidden_rows() {
        let store = catalog();
        let etags = ETags::default();
        let anonymous = Arc::new(Authorizer::new([], DefaultPolicy::Deny).held_by(Holder::Anonymous));
        let etag = |service: &str| {
            let call = ServiceHealth::of(service);
            etags.record(&call, 7, &anonymous, |filter| call.filter(&store, filter)).expect("no rows").1.etag
        };
        assert_ne!(etag("absent"), etag("absent too"));
    }

    #[test]
    fn a_tag_belongs_to_one_index_and_one_start_of_a_server() {
        let first = ETags::default();
        let second = ETags::default();
        let etag = |etags: &ETags, index| etags.of_whole(&NodeDump, index).etag.expect("a tag");
        assert_eq!(etag(&first, 7), etag(&first, 7));
        assert_ne!(etag(&first, 7), etag(&first, 8));
        assert_ne!(etag(&first, 7), etag(&second, 7));
        assert_eq!(first.of_whole(&KvList::default(), 7).etag, None);
    }
}
