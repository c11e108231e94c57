//! The records of an archive as JSON, for `snapshot decode`.

use agent_codec::decode;
use agent_state_file::Record;
use agent_store::history::HistoryRecord;
use serde_json::{Value, json};
use shared_api::ca::{HIDDEN, PrivateKey, ProviderState};

/// Converts a record to JSON as the HTTP API would show it. A record of a kind that this version does not use becomes
/// null if it holds binary data.
pub fn to_json(record: Record) -> Value {
    match record {
        Record::Registration(it) => json!(it),
        Record::Key(it) | Record::Tombstone(it) => json!(it.into_text()),
        Record::History(value) => json!(decode::<HistoryRecord>(&value).ok()),
        Record::Session(it) => json!(it),
        Record::PreparedQuery(it) => json!(it),
        Record::Autopilot(it) => json!(it),
        Record::TableIndex(it) => json!(it),
        Record::AclToken(it) => json!(it),
        Record::AclPolicy(it) => json!(it),
        Record::AclRole(it) => json!(it),
        Record::AuthMethod(it) => json!(it),
        Record::BindingRule(it) => json!(it),
        Record::CaRoot(it) => json!(it),
        Record::CaKey(it) => json!(ProviderState { private_key: PrivateKey(HIDDEN.to_owned()), ..it }),
        Record::CaConfig(it) => json!(it.shown()),
        Record::Other(_, value) => decode(&value).unwrap_or_default(),
    }
}
