//! PURE: the operations of a transaction in Consul's form, and their results.

use std::sync::Arc;

use agent_rpc::msgpack::decode;
use agent_store::command::{
    CheckFields, Deregistration, NodeFields, Outcome, ServiceFields, TxnError, TxnOp, TxnOutcome, TxnRead, TxnResult,
};
use agent_store::query::{KvEntry, Service};
use serde::{Deserialize, Serialize};
use shared_api::catalog::{Node, NodeService};
use shared_api::health::HealthCheck;
use shared_api::kv::KvPair;
use shared_api::txn as api;

use super::ReplyError;
use super::records::{key_operation, named, to_check, to_node};
use super::reply::to_millis;

/// An operation of a transaction in Consul's form. Exactly one of the fields is set.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Operation {
    #[serde(rename = "KV", skip_serializing_if = "Option::is_none")]
    kv: Option<KeyOperation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<NodeOperation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<ServiceOperation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    check: Option<CheckOperation>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct KeyOperation {
    verb: &'static str,
    dir_ent: KvPair,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NodeOperation {
    verb: &'static str,
    node: Node,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceOperation {
    verb: &'static str,
    node: String,
    service: NodeService,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct CheckOperation {
    verb: &'static str,
    check: HealthCheck,
}

impl Operation {
    fn key(verb: &'static str, dir_ent: KvPair) -> Self {
        Self { kv: Some(KeyOperation { verb, dir_ent }), ..Self::default() }
    }

    fn node(verb: &'static str, fields: &NodeFields, index: Option<u64>) -> Self {
        let node = Node { modify_index: index.unwrap_or(0), ..to_node(fields) };
        Self { node: Some(NodeOperation { verb, node }), ..Self::default() }
    }

    fn service(verb: &'static str, node: &str, fields: &ServiceFields, index: Option<u64>) -> Self {
        let service = NodeService { modify_index: index.unwrap_or(0), ..fields.into() };
        Self { service: Some(ServiceOperation { verb, node: node.to_owned(), service }), ..Self::default() }
    }

    fn check(verb: &'static str, node: &str, fields: &CheckFields, index: Option<u64>) -> Self {
        let check = HealthCheck { modify_index: index.unwrap_or(0), ..to_check(node, fields) };
        Self { check: Some(CheckOperation { verb, check }), ..Self::default() }
    }
}

fn named_node(name: &str, id: &str) -> NodeFields {
    NodeFields { name: name.to_owned(), id: id.to_owned(), ..NodeFields::default() }
}

/// A service that has only this ID, and the ID as its name. A Consul server finds the service by the ID alone, but
/// refuses an ID without a name.
fn service_with(id: &str) -> ServiceFields {
    ServiceFields { id: id.to_owned(), name: id.to_owned(), ..ServiceFields::default() }
}

fn check_with(id: &str) -> CheckFields {
    CheckFields { id: id.to_owned(), ..CheckFields::default() }
}

fn read(read: &TxnRead) -> Operation {
    match read {
        TxnRead::Get { key } => Operation::key("get", named(key)),
        TxnRead::GetOrEmpty { key } => Operation::key("get-or-empty", named(key)),
        TxnRead::GetTree { prefix } => Operation::key("get-tree", named(prefix)),
        TxnRead::CheckIndex { key, index } => {
            Operation::key("check-index", KvPair { modify_index: *index, ..named(key) })
        }
        TxnRead::CheckSession { key, session } => {
            Operation::key("check-session", KvPair { session: Some(session.clone()), ..named(key) })
        }
        TxnRead::CheckNotExists { key } => Operation::key("check-not-exists", named(key)),
        TxnRead::Node { id, name } => Operation::node("get", &named_node(name, id), None),
        TxnRead::Service { node, id } => Operation::service("get", node, &service_with(id), None),
        TxnRead::Check { node, id } => Operation::check("get", node, &check_with(id), None),
        // An invalid read is sent without a verb, which the server refuses. [`invalid_reads`] answers most of them
        // without asking a server.
        TxnRead::Invalid(_) => Operation::key("", named("")),
    }
}

pub(crate) fn reads(reads: &[TxnRead]) -> Vec<Operation> {
    reads.iter().map(read).collect()
}

pub(crate) fn operations(operations: &[TxnOp]) -> Vec<Operation> {
    operations.iter().filter_map(operation).collect()
}

fn operation(operation: &TxnOp) -> Option<Operation> {
    let set = |index: &Option<u64>| if index.is_some() { "cas" } else { "set" };
    Some(match operation {
        TxnOp::Plan(_) => return None,
        TxnOp::Read(operation) => read(operation),
        TxnOp::Kv(command) => {
            let (verb, entry) = key_operation(command);
            Operation::key(verb, entry)
        }
        TxnOp::Node { node, index } => Operation::node(set(index), node, *index),
        TxnOp::Service { node, service, index } => Operation::service(set(index), node, service, *index),
        TxnOp::Check { node, check, index } => Operation::check(set(index), node, check, *index),
        TxnOp::Deregister { what, index } => {
            let verb = if index.is_some() { "delete-cas" } else { "delete" };
            match what {
                Deregistration::Node { node } => Operation::node(verb, &named_node(node, ""), *index),
                Deregistration::Service { node, service_id } => {
                    Operation::service(verb, node, &service_with(service_id), *index)
                }
                Deregistration::Check { node, check_id } => Operation::check(verb, node, &check_with(check_id), *index),
            }
        }
    })
}

/// The failures of operations that are invalid by themselves. None if there are none.
fn invalid(reads: impl Iterator<Item = Option<String>>) -> Option<TxnOutcome> {
    let failed = |(op, what): (u32, Option<String>)| Some(TxnError { op, what: what? });
    let errors: Vec<_> = (0..).zip(reads).filter_map(failed).collect();
    (!errors.is_empty()).then_some(Err(errors))
}

fn reason(read: &TxnRead) -> Option<String> {
    match read {
        TxnRead::Invalid(reason) => Some(reason.clone()),
        _ => None,
    }
}

/// Returns the failed outcome of a read-only transaction if some of its reads are invalid. No server is asked then.
pub(crate) fn invalid_reads(reads: &[TxnRead]) -> Option<TxnOutcome> {
    invalid(reads.iter().map(reason))
}

/// Returns the failed outcome of a writing transaction if some of its operations are invalid. No server is asked then.
pub(crate) fn invalid_operations(operations: &[TxnOp]) -> Option<Outcome> {
    let reason = |operation: &TxnOp| match operation {
        TxnOp::Read(read) => reason(read),
        _ => None,
    };
    invalid(operations.iter().map(reason)).map(|outcome| Outcome::Txn(Box::new(outcome)))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reply {
    results: Option<Vec<api::TxnResult>>,
    errors: Option<Vec<api::TxnError>>,
    #[serde(default)]
    known_leader: bool,
    /// Consul's `LastContact`, in nanoseconds.
    #[serde(default)]
    last_contact: i64,
}

/// Converts one result of a transaction from Consul's form. None for an empty result, and for a key whose name is not
/// UTF-8.
fn result(row: api::TxnResult) -> Result<Option<TxnResult>, ReplyError> {
    Ok(match row {
        api::TxnResult { kv: Some(pair), .. } => {
            pair.into_text().map(KvEntry::try_from).transpose()?.map(|entry| TxnResult::Kv(Arc::new(entry)))
        }
        api::TxnResult { node: Some(node), .. } => Some(TxnResult::Node(Arc::new(node.into()))),
        api::TxnResult { service: Some(service), .. } => {
            Some(TxnResult::Service(Arc::new(Service::from_consul(service, "")?)))
        }
        api::TxnResult { check: Some(check), .. } => Some(TxnResult::Check(Arc::new(check.into()))),
        _ => None,
    })
}

impl Reply {
    fn outcome(self) -> Result<TxnOutcome, ReplyError> {
        let error = |failed: api::TxnError| TxnError {
            op: u32::try_from(failed.op_index).unwrap_or(u32::MAX),
            what: failed.what,
        };
        match self.errors.filter(|errors| !errors.is_empty()) {
            Some(errors) => Ok(Err(errors.into_iter().map(error).collect())),
            None => {
                let results = self.results.into_iter().flatten().filter_map(|row| result(row).transpose());
                Ok(Ok(results.collect::<Result<_, _>>()?))
            }
        }
    }
}

pub(crate) fn decode_reply(message: &[u8]) -> Result<crate::requests::Reply<TxnOutcome>, ReplyError> {
    let reply: Reply = decode(message)?;
    let known_leader = reply.known_leader;
    let last_contact_ms = to_millis(reply.last_contact);
    Ok(crate::requests::Reply {
        known_leader,
        last_contact_ms,
        ..crate::requests::Reply::without_index(reply.outcome()?)
    })
}
