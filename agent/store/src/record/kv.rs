//! Keys with their values and locks.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvEntry {
    pub key: String,
    pub value: Bytes,
    pub flags: u64,
    /// The number of sessions that have locked the key since its last plain write.
    pub lock_index: u64,
    pub create_index: u64,
    pub modify_index: u64,
    /// The session that holds the lock. Not serialized, because earlier versions do not know it: the formats have it
    /// beside the entry.
    #[serde(skip)]
    pub session: Option<Uuid>,
}

/// Serializes an entry together with its session.
pub(crate) mod with_session {
    use std::sync::Arc;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use uuid::Uuid;

    use super::KvEntry;

    pub(crate) fn serialize<S: Serializer>(entry: &Arc<KvEntry>, serializer: S) -> Result<S::Ok, S::Error> {
        (&**entry, entry.session).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<KvEntry>, D::Error> {
        let (entry, session) = <(KvEntry, Option<Uuid>)>::deserialize(deserializer)?;
        Ok(Arc::new(KvEntry { session, ..entry }))
    }
}
