//! The results of transactions: `/v1/txn`.

use serde::{Deserialize, Serialize};

use crate::catalog::{Node, NodeService};
use crate::encoding::ByteString;
use crate::health::HealthCheck;
use crate::kv::KvPair;

/// The result of one operation of a transaction. One of the fields is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TxnResult {
    #[serde(rename = "KV", skip_serializing_if = "Option::is_none")]
    pub kv: Option<KvPair<ByteString>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<Node>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<NodeService>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<HealthCheck>,
}

/// An operation that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TxnError {
    /// The position of the operation, from 0.
    pub op_index: usize,
    pub what: String,
}
