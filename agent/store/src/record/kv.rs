//! Keys with their values and locks.

use agent_codec::is_default;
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
    /// The session that holds the lock.
    #[serde(default, skip_serializing_if = "is_default")]
    pub session: Option<Uuid>,
}
