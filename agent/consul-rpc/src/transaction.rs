//! Transactions: `Txn.Apply`, and `Txn.Read` for those that change nothing.

use agent_archive::{from_check, from_key, from_service, record};
use agent_backend::calls::txn::ReadOnlyTxn;
use agent_backend::incoming::{Answered, Incoming, Meta, MethodError};
use agent_backend::writes::Txn;
use agent_definitions::txn;
use agent_rpc::msgpack::{Json, StructWriter};
use agent_store::command::{TxnOp, TxnOutcome, TxnRead, TxnResult};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use shared_api::catalog::Node;
use shared_api::txn::TxnError;
use shared_go::unmarshal::Fields;

use super::Context;
use super::request::apply;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Transaction {
    ops: Option<Vec<Operation>>,
}

/// Each has one of these.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Operation {
    #[serde(rename = "KV")]
    kv: Option<KeyOperation>,
    node: Json,
    service: Json,
    check: Json,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct KeyOperation {
    verb: String,
    dir_ent: record::KeyEntry,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct OperationResult {
    #[serde(rename = "KV")]
    kv: Option<record::KeyEntry>,
    node: Option<Node>,
    service: Option<record::Service>,
    check: Option<record::Check>,
}

impl OperationResult {
    fn new(result: &TxnResult) -> Self {
        match result {
            TxnResult::Kv(entry) => Self { kv: Some(from_key(entry)), ..Self::default() },
            TxnResult::Node(node) => Self { node: Some(Node::from(&**node)), ..Self::default() },
            TxnResult::Service(service) => Self { service: Some(from_service(service)), ..Self::default() },
            TxnResult::Check(check) => Self { check: Some(from_check(check)), ..Self::default() },
        }
    }
}

/// The fields of a key as HTTP requests name them, and its value.
pub(super) fn key_fields(verb: &str, entry: record::KeyEntry) -> Result<(Value, Bytes), MethodError> {
    let key =
        std::str::from_utf8(&entry.key.0).map_err(|_| MethodError::rejected("the name of a key must be UTF-8"))?;
    let (flags, index, session) = (entry.flags, entry.modify_index, &entry.session);
    let fields = json!({"Verb": verb, "Key": key, "Flags": flags, "Index": index, "Session": session});
    Ok((fields, entry.value.unwrap_or_default()))
}

/// The operations, or the errors that prevent all of them.
fn parse(context: &Context, incoming: &mut Incoming) -> Result<Result<Vec<TxnOp>, Vec<TxnError>>, MethodError> {
    let Transaction { ops } = incoming.take_arguments()?;
    let fields = |operation: Operation| -> Result<(Value, Bytes), MethodError> {
        let Operation { kv, node, service, check } = operation;
        Ok(match kv {
            Some(KeyOperation { verb, dir_ent }) => {
                let (fields, value) = key_fields(&verb, dir_ent)?;
                (json!({"KV": fields}), value)
            }
            None => (json!({"Node": node.0, "Service": service.0, "Check": check.0}), Bytes::new()),
        })
    };
    let mut parsed = txn::Transaction::default();
    for operation in ops.unwrap_or_default() {
        let (fields, value) = fields(operation)?;
        parsed.add(Fields::from(fields), value, &context.datacenter);
    }
    Ok(if parsed.errors.is_empty() { Ok(parsed.operations) } else { Err(parsed.errors) })
}

fn finish(out: StructWriter, outcome: Result<Vec<OperationResult>, Vec<TxnError>>) -> Vec<u8> {
    let (results, errors) = match outcome {
        Ok(results) => (Some(results), None),
        Err(errors) => (None, Some(errors)),
    };
    out.field("Results", &results).field("Errors", &errors).finish()
}

fn convert(outcome: TxnOutcome) -> Result<Vec<OperationResult>, Vec<TxnError>> {
    match outcome {
        Ok(results) => Ok(results.iter().map(OperationResult::new).collect()),
        Err(errors) => {
            Err(errors.into_iter().map(|error| TxnError { op_index: error.op as usize, what: error.what }).collect())
        }
    }
}

pub(super) async fn write(context: &Context, mut incoming: Incoming) -> Answered {
    let outcome = match parse(context, &mut incoming)? {
        Ok(operations) => convert(apply(&incoming.backend, Txn(operations)).await?),
        Err(errors) => Err(errors),
    };
    Ok(finish(StructWriter::default(), outcome))
}

pub(super) async fn read(context: &Context, mut incoming: Incoming) -> Answered {
    let operations = parse(context, &mut incoming)?;
    let read = |operation| match operation {
        TxnOp::Read(read) => read,
        _ => TxnRead::Invalid("this operation is not a read".to_owned()),
    };
    let (reads, errors) = match operations {
        Ok(operations) => (operations.into_iter().map(read).collect(), None),
        Err(errors) => (Vec::new(), Some(errors)),
    };
    // Consul: a transaction cannot be waited on.
    let reply = incoming.backend.call(ReadOnlyTxn { reads }, incoming.args.without_blocking()).await?;
    let out = Meta { index: 0, ..Meta::new(&reply) }.write();
    Ok(finish(out, errors.map_or_else(|| convert(reply.answer), Err)))
}
