//! Keys with their values and locks.

use agent_codec::is_default;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_api::kv::KvPair;
use uuid::Uuid;

use super::invalid::{InvalidRecord, uuid};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvEntry {
    pub key: String,
    pub value: Bytes,
    pub flags: u64,
    /// The number of sessions that have locked the key since its last plain write.
    pub lock_index: u64,
    pub create_index: u64,
    pub modify_index: u64,
    /// The session that holds the lock.
    #[serde(default, skip_serializing_if = "is_default")]
    pub session: Option<Uuid>,
}

impl<K: Default + From<String>> From<&KvEntry> for KvPair<K> {
    fn from(entry: &KvEntry) -> Self {
        Self {
            lock_index: entry.lock_index,
            key: entry.key.clone().into(),
            flags: entry.flags,
            value: entry.value.clone(),
            session: entry.session.map(|session| session.to_string()),
            create_index: entry.create_index,
            modify_index: entry.modify_index,
        }
    }
}

impl TryFrom<KvPair> for KvEntry {
    type Error = InvalidRecord;

    fn try_from(pair: KvPair) -> Result<Self, InvalidRecord> {
        let KvPair { lock_index, key, flags, value, session, create_index, modify_index } = pair;
        let session = session.map(|session| uuid(&session, "session")).transpose()?;
        Ok(Self { key, value, flags, lock_index, create_index, modify_index, session })
    }
}
