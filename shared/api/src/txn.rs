//! JSON of `/v1/txn`.

use serde::{Deserialize, Serialize};

/// An operation that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TxnError {
    /// The position of the operation, from 0.
    pub op_index: usize,
    pub what: String,
}
