//! Transactions: `Txn.Apply`, and `Txn.Read` for those that change nothing.

use agent_backend::calls::txn::ReadOnlyTxn;
use agent_backend::writes::txn::Txn;
use agent_definitions::txn;
use agent_rpc::msgpack::{Json, StructWriter};
use agent_store::command::{TxnOp, TxnOutcome, TxnRead};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use shared_api::encoding::ByteString;
use shared_api::kv::KvPair;
use shared_api::txn::{TxnError, TxnResult};
use shared_go::unmarshal::Fields;

use super::Context;
use super::request::apply;
use crate::incoming::{Answered, Incoming, Meta, MethodError};

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Transaction {
    ops: Option<Vec<Operation>>,
    quorate_plan: Option<u64>,
}

/// One operation of a transaction. Only one of its fields is set.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Operation {
    #[serde(rename = "KV")]
    kv: Option<KeyOperation>,
    node: Json,
    service: Json,
    check: Json,
    session: Option<IgnoredAny>,
    intention: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct KeyOperation {
    verb: String,
    dir_ent: KvPair<ByteString>,
}

/// The fields of a key as HTTP requests name them, and its value.
pub(super) fn key_fields(verb: &str, entry: KvPair<ByteString>) -> Result<(Value, Bytes), MethodError> {
    let entry = entry.into_text().ok_or_else(|| MethodError::rejected("the name of a key must be UTF-8"))?;
    let key = entry.key;
    let flags = entry.flags;
    let index = entry.modify_index;
    let session = entry.session.unwrap_or_default();
    Ok((json!({"Verb": verb, "Key": key, "Flags": flags, "Index": index, "Session": session}), entry.value))
}

/// Parses the transaction into its operations, or into the errors that prevent all of them from running.
fn parse(context: &Context, incoming: &mut Incoming) -> Result<Result<Vec<TxnOp>, Vec<TxnError>>, MethodError> {
    let Transaction { ops, quorate_plan } = incoming.take_arguments()?;
    let fields = |operation: Operation| -> Result<(Value, Bytes), MethodError> {
        let Operation { kv, node, service, check, session, intention } = operation;
        if session.is_some() || intention.is_some() {
            return Err(MethodError::Unsupported("a session or an intention in a transaction"));
        }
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
    parsed.operations.extend(quorate_plan.map(TxnOp::Plan));
    Ok(if parsed.errors.is_empty() { Ok(parsed.operations) } else { Err(parsed.errors) })
}

fn finish(out: StructWriter, outcome: Result<Vec<TxnResult>, Vec<TxnError>>) -> Vec<u8> {
    let (results, errors) = match outcome {
        Ok(results) => (Some(results), None),
        Err(errors) => (None, Some(errors)),
    };
    out.field("Results", &results).field("Errors", &errors).finish()
}

fn convert(outcome: TxnOutcome) -> Result<Vec<TxnResult>, Vec<TxnError>> {
    match outcome {
        Ok(results) => Ok(results.iter().map(TxnResult::from).collect()),
        Err(errors) => Err(errors.into_iter().map(TxnError::from).collect()),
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
    // As in Consul, a read-only transaction is never a blocking query.
    let reply = incoming.backend.call(ReadOnlyTxn { reads }, incoming.args.without_blocking()).await?;
    let out = Meta { index: 0, ..Meta::new(&reply) }.write();
    Ok(finish(out, errors.map_or_else(|| convert(reply.answer), Err)))
}
