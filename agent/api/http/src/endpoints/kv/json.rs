//! The JSON of a key, straight from the store's entry.
//!
//! The output equals that of `KvPair`. `KvPair` passes its base64 to `serde_json` as a string, which is then searched for
//! characters to escape; that search takes longer than the encoding.

use std::sync::Arc;

use agent_store::query::KvEntry;
use serde::ser::{Serialize, SerializeStruct, Serializer};

/// Serializes a key. It works only with the encoder of `shared_go`, which writes bytes as base64.
pub(super) struct KvJson(pub(super) Arc<KvEntry>);

impl Serialize for KvJson {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let KvEntry { key, value, flags, lock_index, create_index, modify_index, session } = &*self.0;
        let mut pair = out.serialize_struct("KvPair", 6 + usize::from(session.is_some()))?;
        pair.serialize_field("LockIndex", lock_index)?;
        pair.serialize_field("Key", key)?;
        pair.serialize_field("Flags", flags)?;
        pair.serialize_field("Value", &(!value.is_empty()).then_some(value))?;
        if let Some(session) = session {
            pair.serialize_field("Session", session)?;
        }
        pair.serialize_field("CreateIndex", create_index)?;
        pair.serialize_field("ModifyIndex", modify_index)?;
        pair.end()
    }
}

#[cfg(test)]
mod tests {
    use shared_api::kv::KvPair;
    use shared_go::json::encode;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn an_entry_has_the_json_of_its_pair() {
        for length in [0, 1, 2, 3, 767, 768, 769, 5_000] {
            for (session, is_pretty) in [(None, false), (Some(Uuid::from_u128(0xab)), true)] {
                let entry = KvEntry {
                    key: "a/<é>\"".to_owned(),
                    value: (0..=255).cycle().take(length).collect(),
                    flags: 1,
                    lock_index: 2,
                    create_index: 3,
                    modify_index: 4,
                    session,
                };
                let expected = encode(&[<KvPair>::from(&entry)], is_pretty).unwrap();
                assert_eq!(encode(&[KvJson(Arc::new(entry))], is_pretty).unwrap(), expected, "{length} bytes");
            }
        }
    }
}
