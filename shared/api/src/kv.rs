//! Keys: `/v1/kv/…`.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::encoding::{ByteString, binary, empty_as_none};

/// Consul: the value of `Flags` that marks the keys of a semaphore.
pub const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

/// A key with its value. Consul also accepts key names that are not UTF-8, so `K` is [`ByteString`] for keys that come
/// from Consul.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KvPair<K: Default = String> {
    pub lock_index: u64,
    pub key: K,
    pub flags: u64,
    #[serde(with = "binary")]
    pub value: Bytes,
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "empty_as_none")]
    pub session: Option<String>,
    pub create_index: u64,
    pub modify_index: u64,
}

impl KvPair<ByteString> {
    /// Converts the key's name to a `String`. `None` if the name is not UTF-8.
    pub fn into_text(self) -> Option<KvPair> {
        let Self { lock_index, key, flags, value, session, create_index, modify_index } = self;
        let key = String::from_utf8(key.0).ok()?;
        Some(KvPair { lock_index, key, flags, value, session, create_index, modify_index })
    }
}
