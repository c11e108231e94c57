//! The store of the agent cache. For each query it has the rows, once, and for each token the last result.
//!
//! The store never decides that an answer is current, or which rows a token may see.

use std::any::Any;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::Read;
use agent_backend::rows::{self, KnownRows, RowKey};
use agent_backend::{Backend, ETag, Error, LazyAnswer, Reply, Reuse};
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use agent_runtime::{bulk, clock};
use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use serde::Serialize;
use sha2::{Digest, Sha256};
use shared_acl::Authorizer;

use crate::revalidation::LastResult;
use crate::subscriptions::Frequency;
use crate::{Answer, Row};

/// Beyond this size, the least recently used query is dropped.
const BYTES_MAX: usize = 64 << 20;
/// A query, or the result of a token, is dropped when nobody has read it for this long.
pub(crate) const IDLE_TIME_MAX: Duration = Duration::from_secs(3_600);
/// The most tags of one query, for tokens that see different rows and for different servers.
const TAGS_MAX: usize = 64;
/// The most tokens of one query: as many as an agent remembers.
const READERS_MAX: usize = 4_096;
/// The approximate memory that a query, a token's result and a row take in addition to their content.
const QUERY_BYTES: usize = 1_024;
const READER_BYTES: usize = 512;
const ROW_BYTES: usize = 104;
const EVICTIONS: &str = "quorate.cache.evicted";

/// A request, and the digest of the token that makes it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    query: Bytes,
    token: [u8; 32],
}

impl Key {
    pub(crate) fn new(backend: &Backend, request: &impl Serialize) -> Self {
        Self { query: query_key(backend, request), token: Sha256::digest(&*backend.secret()).into() }
    }

    pub(crate) fn of_call<C: Read>(backend: &Backend, call: &C) -> Self {
        Self::new(backend, &(C::METHOD, call))
    }
}

fn query_key(backend: &Backend, request: &impl Serialize) -> Bytes {
    agent_codec::encode(&(request, backend.datacenter())).into()
}

pub(crate) struct Store {
    queries: SharedCache<Bytes, Arc<Mutex<Query>>>,
    pub(crate) row_key: RowKey,
}

struct Query {
    known: Arc<Known>,
    readers: LruCache<[u8; 32], Reader>,
    readers_weight: usize,
}

/// The cached rows and answers of a query, which a conditional read names.
#[derive(Default)]
struct Known {
    /// The rows that are in use, in the order of their IDs.
    rows: Vec<Arc<KeptRow>>,
    ids: Option<KnownRows>,
    /// The servers' tags, and at the same positions their answers.
    etags: Vec<ETag>,
    answers: Vec<Reply<Answer>>,
    weight: usize,
}

/// The store's one reference to a row. All versions of a [`Known`] share it, so that further references are those of
/// answers, however many versions the reads in flight hold.
struct KeptRow(Arc<Row>);

/// The state of a token's entry at a read.
pub(crate) struct Visit<T> {
    pub(crate) last: Option<LastResult<T>>,
    pub(crate) reads: Frequency,
    pub(crate) is_first: bool,
}

/// A token that reads a query from the cache.
struct Reader {
    /// The permissions with which `last` was read. None if only the remote datacenter of the request knows the token.
    authorizer: Option<Arc<Authorizer>>,
    last: Option<Box<dyn Any + Send>>,
    weight: usize,
    reads: Frequency,
}

/// A read that names the answers and rows which the store has, and keeps them until its reply is there.
pub struct ConditionalRead<'a> {
    store: &'a Store,
    query: Bytes,
    known: Option<Arc<Known>>,
}

impl ConditionalRead<'_> {
    pub fn reuse(&self) -> Reuse<'_> {
        let Some(known) = &self.known else { return Reuse::NOTHING };
        Reuse { rows: known.ids.as_ref(), ..Reuse::of_cache(&known.etags) }
    }

    /// Completes the reply of a server from the store, and keeps its new rows.
    pub async fn complete<C: Read>(self, reply: Reply<LazyAnswer<C>>) -> Result<Reply<Answer>, Error> {
        let known = self.known.as_deref();
        let same = known.and_then(|it| it.answers.get(it.etags.iter().position(|tag| Some(*tag) == reply.etag)?));
        if let Some(same) = same {
            return Ok(Reply { etag: same.etag, ..reply.map(|_| same.answer.clone()) });
        }
        let Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag } = reply;
        let sent = answer.encode().await?;
        let to_row = |element: &[u8]| match rows::position(element) {
            Some(position) => known?.rows.get(position).map(|kept| Arc::clone(&kept.0)),
            None => Some(Row::new(self.store.row_key, element)),
        };
        bulk::run_now(sent.len(), || {
            let elements = rows::split(&sent);
            let is_list = elements.is_some();
            let rows: Option<Vec<_>> = elements.unwrap_or_else(|| vec![&sent[..]]).into_iter().map(to_row).collect();
            let answer = rows.ok_or_else(|| Error::Unreachable("the server has left out an unknown row".to_owned()))?;
            let reply = Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag };
            Ok(self.store.add_to(&self.query, reply, is_list))
        })
    }
}

impl Default for Store {
    fn default() -> Self {
        let limits = Limits {
            entries: NonZeroUsize::MAX,
            weight: BYTES_MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: EVICTIONS,
        };
        let mut rng = SmallRng::from_os_rng();
        Self { queries: WeightedCache::shared(limits), row_key: RowKey(rng.random(), rng.random()) }
    }
}

impl Default for Query {
    fn default() -> Self {
        Self { known: Arc::default(), readers: LruCache::unbounded(), readers_weight: 0 }
    }
}

impl Store {
    /// Begins a read. Adds no entry, because the request is not authorized yet.
    pub(crate) fn begin<C: Read>(&self, backend: &Backend, call: &C) -> ConditionalRead<'_> {
        let query = query_key(backend, &(C::METHOD, call));
        let found = self.queries.lock().get(&query).cloned();
        ConditionalRead { store: self, query, known: found.map(|it| Arc::clone(&it.lock().known)) }
    }

    /// Keeps the rows of a list.
    pub(crate) fn add(&self, key: &Key, reply: Reply<Vec<Arc<Row>>>) -> Reply<Answer> {
        self.add_to(&key.query, reply, true)
    }

    /// Keeps the rows of an answer. In the result they are the store's copies, and the tag is a hash of their IDs, so
    /// that it is the same for all servers and tokens.
    fn add_to(&self, query: &Bytes, reply: Reply<Vec<Arc<Row>>>, is_list: bool) -> Reply<Answer> {
        let ids: Vec<u8> = reply.answer.iter().flat_map(|row| row.id.to_be_bytes()).collect();
        let servers_tag = reply.etag;
        let reply = Reply { etag: Some(ETag(self.row_key.id_of(&ids))), ..reply };
        self.change(query, |query| {
            let before = &query.known;
            let find = |row: &Arc<Row>| before.rows.binary_search_by_key(&row.id, |it| it.0.id).ok();
            let mut new_rows = Vec::new();
            let mut share = |row: Arc<Row>| {
                let Some(at) = find(&row) else {
                    new_rows.push(Arc::new(KeptRow(Arc::clone(&row))));
                    return row;
                };
                Arc::clone(&before.rows[at].0)
            };
            let reply = reply.map(|rows| Answer { rows: rows.into_iter().map(&mut share).collect(), is_list });
            if servers_tag.is_some() || !new_rows.is_empty() {
                query.known = Arc::new(before.with(self.row_key, new_rows, servers_tag, &reply));
            }
            reply
        })
    }

    /// Counts a read by a token with these permissions. `is_unrestricted`: the token may read everything, such as by
    /// `acl.down_policy = "allow"`.
    pub(crate) fn visit<T: Clone + 'static>(
        &self,
        key: &Key,
        authorizer: Option<&Arc<Authorizer>>,
        is_unrestricted: bool,
    ) -> Visit<T> {
        self.change(&key.query, |query| {
            query.forget_idle_readers();
            let is_first = !query.readers.contains(&key.token);
            if !is_first {
                self.queries.lock().give_second_chance(&key.query);
            }
            let reader = query.readers.get_or_insert_mut(key.token, || Reader {
                authorizer: None,
                last: None,
                weight: 0,
                reads: Frequency::default(),
            });
            let may_see_last = is_unrestricted || is_same(reader.authorizer.as_ref(), authorizer);
            if reader.last.is_none() || !may_see_last {
                reader.authorizer = authorizer.cloned();
                reader.last = None;
            }
            reader.reads.count();
            let last = reader.last.as_ref().and_then(|last| last.downcast_ref().cloned());
            Visit { last, reads: reader.reads, is_first }
        })
    }

    /// Replaces the last result of a token, if it has visited the query and `applies` accepts its permissions.
    pub(crate) fn put<T: Send + 'static>(
        &self,
        key: &Key,
        value: T,
        weight: usize,
        applies: impl FnOnce(Option<&Arc<Authorizer>>) -> bool,
    ) {
        self.change(&key.query, |query| {
            let Some(reader) = query.readers.peek_mut(&key.token) else { return };
            if applies(reader.authorizer.as_ref()) {
                query.readers_weight = query.readers_weight + weight - std::mem::replace(&mut reader.weight, weight);
                reader.last = Some(Box::new(LastResult::new(value)));
            }
        });
    }

    pub(crate) fn has_reader(&self, key: &Key) -> bool {
        let query = self.queries.lock().get(&key.query).cloned();
        query.is_some_and(|query| query.lock().readers.contains(&key.token))
    }

    pub(crate) fn remove_reader(&self, key: &Key) {
        self.change(&key.query, |query| {
            query.readers_weight -= query.readers.pop(&key.token).map_or(0, |reader| reader.weight);
        });
    }

    fn change<T>(&self, key: &Bytes, change: impl FnOnce(&mut Query) -> T) -> T {
        let query = self.queries.lock().get_or_default(key, key.len() + QUERY_BYTES);
        let mut query = query.lock();
        let before = query.weight();
        let result = change(&mut query);
        if query.weight() != before {
            self.queries.lock().set_weight(key, key.len() + query.weight());
        }
        result
    }
}

pub(crate) fn is_same(one: Option<&Arc<Authorizer>>, other: Option<&Arc<Authorizer>>) -> bool {
    one.map(Arc::as_ptr) == other.map(Arc::as_ptr)
}

impl Query {
    fn weight(&self) -> usize {
        QUERY_BYTES + self.known.weight + READER_BYTES * self.readers.len() + self.readers_weight
    }

    fn forget_idle_readers(&mut self) {
        while let Some((_, oldest)) = self.readers.peek_lru() {
            if self.readers.len() > READERS_MAX {
                metrics::counter!(EVICTIONS).increment(1);
            } else if clock::now().since(oldest.reads.last_at) <= IDLE_TIME_MAX {
                return;
            }
            self.readers_weight -= self.readers.pop_lru().map_or(0, |(_, reader)| reader.weight);
        }
    }
}

impl Known {
    /// Adds an answer, and drops those of lower indexes and the rows that nothing else refers to.
    fn with(&self, key: RowKey, mut rows: Vec<Arc<KeptRow>>, servers_tag: Option<ETag>, new: &Reply<Answer>) -> Self {
        rows.extend(self.rows.iter().filter(|kept| Arc::strong_count(&kept.0) > 1).cloned());
        rows.sort_by_key(|kept| kept.0.id);
        rows.dedup_by_key(|kept| kept.0.id);
        let others = self.etags.iter().copied().zip(&self.answers);
        let others = others.filter(|(tag, it)| it.index >= new.index && Some(*tag) != servers_tag);
        let tagged = servers_tag.map(|tag| (tag, new)).into_iter().chain(others).take(TAGS_MAX);
        let (etags, answers): (Vec<_>, Vec<_>) = tagged.map(|(tag, reply)| (tag, reply.clone())).unzip();
        let rows_weight: usize = rows.iter().map(|kept| ROW_BYTES + kept.0.bytes.len()).sum();
        let lists_weight: usize = answers.iter().map(|it| list_weight(&it.answer)).sum();
        let ids = (!rows.is_empty()).then(|| KnownRows::new(key, rows.iter().map(|kept| kept.0.id)));
        Self { rows, ids, etags, answers, weight: rows_weight + lists_weight }
    }
}

/// The memory of an answer without its rows.
pub(crate) fn list_weight(answer: &Answer) -> usize {
    size_of_val(&*answer.rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Key {
        pub(crate) fn numbered(query: usize, token: u8) -> Self {
            Self { query: query.to_string().into(), token: [token; 32] }
        }
    }

    fn key(query: usize, token: u8) -> Key {
        Key::numbered(query, token)
    }

    fn add(store: &Store, key: &Key, texts: &[&str]) -> Reply<Answer> {
        let rows = texts.iter().map(|text| Row::new(store.row_key, &agent_codec::encode(text)));
        store.add(key, Reply::without_index(rows.collect()))
    }

    #[test]
    fn tokens_share_rows_and_tags_and_a_row_goes_after_its_last_answer() {
        let store = Store::default();
        let row_count = || store.change(&key(0, 0).query, |query| query.known.rows.len());
        let first = add(&store, &key(0, 1), &["a", "b"]);
        let second = add(&store, &key(0, 2), &["b", "c"]);
        assert!(Arc::ptr_eq(&first.answer.rows[1], &second.answer.rows[0]));
        assert_eq!(second.answer.decode::<Vec<String>>().expect("a list"), ["b", "c"]);
        assert_ne!(first.etag, second.etag);
        assert_eq!((add(&store, &key(0, 3), &["a", "b"]).etag, row_count()), (first.etag, 3));
        drop(first);
        add(&store, &key(0, 1), &["d"]);
        assert_eq!(row_count(), 3, "b, c and d");
    }

    #[test]
    fn reads_in_flight_keep_no_dead_rows_in_the_store() {
        let store = Store::default();
        let mut in_flight = Vec::new();
        for number in 0..10 {
            add(&store, &key(0, 1), &[&number.to_string()]);
            in_flight.push(store.change(&key(0, 0).query, |query| Arc::clone(&query.known)));
        }
        assert_eq!(in_flight[9].rows.len(), 1);
    }

    #[test]
    fn a_result_is_only_for_its_token_and_permissions() {
        let store = Store::default();
        let [before, after] = [(); 2].map(|()| Arc::new(Authorizer::unrestricted()));
        let last = |token, authorizer, is_unrestricted| {
            store.visit::<u8>(&key(0, token), Some(authorizer), is_unrestricted).last.map(|last| last.value)
        };
        assert_eq!(last(1, &before, false), None);
        store.put(&key(0, 1), 7_u8, 0, |_| true);
        assert_eq!([last(1, &before, false), last(2, &before, false), last(1, &after, true)], [Some(7), None, Some(7)]);
        assert_eq!([last(1, &after, false), last(1, &before, false)], [None, None]);
    }

    #[test]
    fn the_bytes_are_limited_and_a_frequent_query_outlasts_a_scan() {
        let store = Store::default();
        for _ in 0..20 {
            store.visit::<()>(&key(0, 0), None, false);
        }
        for query in 0..1_000 {
            store.visit::<()>(&key(query, 0), None, false);
            store.put(&key(query, 0), (), 1 << 20, |_| true);
        }
        let kept: Vec<_> = (0..1_000).filter(|query| store.has_reader(&key(*query, 0))).collect();
        assert_eq!((kept.len(), kept[0], kept[1]), (63, 0, 938));
    }
}
