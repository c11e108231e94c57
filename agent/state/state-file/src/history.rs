//! Validates a record of the key history by decoding it into a reduced copy of its type, without needing the store.

#![expect(dead_code, reason = "the fields are only decoded")]

use serde::Deserialize;
use serde::de::IgnoredAny;
use shared_api::kv_history::{Author, Limits, Operation};

#[derive(Deserialize)]
pub(crate) enum HistoryRecord {
    Index(u64),
    Head { prefix: String, limits: Limits, since: Position },
    Undo { at: Position, operation: Operation, author: Option<Author>, before: Replaced },
}

#[derive(Deserialize)]
pub(crate) struct Position {
    index: u64,
    time: i64,
}

#[derive(Deserialize)]
pub(crate) enum Replaced {
    Nothing { key: String },
    Entry { key: String, value: IgnoredAny },
    Purged { key: String },
}
