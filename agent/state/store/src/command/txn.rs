//! Transactions: operations that take effect together or not at all. Each sees the effects of the earlier ones.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::txn as api;

use super::{Deregistration, KvCommand};
use crate::record::{Check, CheckFields, KvEntry, Node, NodeFields, Service, ServiceFields};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOp {
    Read(TxnRead),
    /// Fails if the condition of a check-and-set, a lock or an unlock is not met.
    Kv(KvCommand),
    /// Registers the node. With an `index`, only if that is its modify index, or if it is 0 and the node does not
    /// exist.
    Node {
        node: Box<NodeFields>,
        index: Option<u64>,
    },
    Service {
        node: String,
        service: Box<ServiceFields>,
        index: Option<u64>,
    },
    Check {
        node: String,
        check: Box<CheckFields>,
        index: Option<u64>,
    },
    Deregister {
        what: Deregistration,
        index: Option<u64>,
    },
    /// Puts the keys that the transaction deletes into the trash, as one deletion with those of the other transactions
    /// that have this ID. It comes last, and has no result.
    Plan(u64),
}

/// An operation that changes nothing. A transaction of these alone is a query.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TxnRead {
    /// Always fails with this text. It stands in for an invalid operation, so that its error is reported among those of
    /// the transaction's other operations.
    Invalid(String),
    Get {
        key: String,
    },
    GetTree {
        prefix: String,
    },
    CheckIndex {
        key: String,
        index: u64,
    },
    /// Fails unless this session holds the key, compared as text. An empty session demands that the key is not locked.
    CheckSession {
        key: String,
        session: String,
    },
    CheckNotExists {
        key: String,
    },
    /// Reads a node by its ID, or by its name if the ID is empty.
    Node {
        id: String,
        name: String,
    },
    Service {
        node: String,
        id: String,
    },
    Check {
        node: String,
        id: String,
    },
    /// Reads a key. A missing key is no error, but a result without a value.
    GetOrEmpty {
        key: String,
    },
}

/// The results of all operations, or the errors of those that failed.
pub type TxnOutcome = Result<Vec<TxnResult>, Vec<TxnError>>;

/// Deletions and [`TxnRead::CheckNotExists`] have no result, [`TxnRead::GetTree`] has one for each key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnResult {
    /// A key. Only the results of reads have its value.
    Kv(Arc<KvEntry>),
    Node(Arc<Node>),
    Service(Arc<Service>),
    Check(Arc<Check>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TxnError {
    /// The position of the operation in the transaction.
    pub op: u32,
    /// The error, in Consul's words.
    pub what: String,
}

impl From<&TxnResult> for api::TxnResult {
    fn from(result: &TxnResult) -> Self {
        match result {
            TxnResult::Kv(entry) => Self { kv: Some((&**entry).into()), ..Self::default() },
            TxnResult::Node(node) => Self { node: Some((&**node).into()), ..Self::default() },
            TxnResult::Service(service) => Self { service: Some((&**service).into()), ..Self::default() },
            TxnResult::Check(check) => Self { check: Some((&**check).into()), ..Self::default() },
        }
    }
}

impl From<TxnError> for api::TxnError {
    fn from(error: TxnError) -> Self {
        Self { op_index: error.op as usize, what: error.what }
    }
}
