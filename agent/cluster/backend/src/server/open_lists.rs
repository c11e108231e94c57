//! The lists of keys that other agents read in pieces. A list shares its keys with the state that it was read from.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::bulk::Heavy;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use agent_store::query::KvEntry;
use bytes::Bytes;
use uuid::Uuid;

use crate::requests::operations::Attempted;
use crate::requests::operations::pieces::{Piece, ReadPiece};
use crate::requests::{AttemptError, Rest};
use crate::server::{Handler, Invocation};

/// A piece ends with the key that takes it beyond this size. Each agent on its way needs about a millisecond for it.
const PIECE_BYTES: usize = 256 << 10;
/// The approximate size of an encoded key without its name and value.
const KEY_BYTES: usize = 64;
/// The most open lists, and the most keys in all of them. Beyond either, the slowest reader loses its list.
const LISTS_MAX: NonZeroUsize = NonZeroUsize::new(65_536).expect("not 0");
const KEYS_MAX: usize = 64 << 20;
/// A list is dropped when its reader has asked for no piece for this long.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10 * 60);

type Keys = Vec<Arc<KvEntry>>;

#[derive(Clone)]
pub(crate) struct OpenLists(SharedCache<Uuid, Arc<Heavy<Keys>>>);

impl Default for OpenLists {
    fn default() -> Self {
        Self(WeightedCache::shared(Limits {
            entries: LISTS_MAX,
            weight: KEYS_MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.lists.evicted",
        }))
    }
}

impl OpenLists {
    /// Encodes the first piece of a list, and keeps the list if it has more. `server` is this server's ID.
    pub(crate) fn open(&self, server: Uuid, keys: Keys) -> (Bytes, Option<Box<Rest>>) {
        let (first, next) = piece(&keys, 0);
        let Some(from) = next else { return (first, None) };
        let list = Uuid::new_v4();
        let bytes = keys[from..].iter().map(|key| size(key)).sum();
        let count = keys.len();
        self.0.lock().insert(list, Arc::new(Heavy { weight: count * KEY_BYTES, value: keys }), count);
        (first, Some(Box::new(Rest { holder: server, via: server, list, from, bytes })))
    }
}

impl Handler<ReadPiece> for OpenLists {
    async fn handle(&self, read: &ReadPiece, _: Invocation<'_>) -> Attempted<ReadPiece> {
        let keys = self.0.lock().get(&read.list).cloned();
        let keys = keys.ok_or_else(|| AttemptError::refused("the server has dropped this list: read it again"))?;
        let (bytes, next) = piece(&keys.value, read.from);
        if next.is_none() {
            self.0.lock().remove(&read.list);
        }
        Ok((bytes, next))
    }
}

fn piece(keys: &[Arc<KvEntry>], from: usize) -> Piece {
    let rest = keys.get(from..).unwrap_or_default();
    let mut bytes = 0;
    let has_room = |key: &&Arc<KvEntry>| {
        let before = bytes;
        bytes += size(key);
        before < PIECE_BYTES
    };
    let count = rest.iter().take_while(has_room).count();
    (payload::encode(&rest[..count]), (count < rest.len()).then(|| from + count))
}

fn size(key: &KvEntry) -> usize {
    KEY_BYTES + key.key.len() + key.value.len()
}
