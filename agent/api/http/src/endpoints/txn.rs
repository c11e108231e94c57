//! `/v1/txn`: runs operations on keys, nodes, services and checks atomically. `agent_definitions::txn` parses them.

use agent_backend::calls::txn::ReadOnlyTxn;
use agent_backend::writes::txn::Txn;
use agent_definitions::txn::{self, Transaction};
use agent_store::command::{KvCommand, TxnOp, TxnOutcome, TxnRead, TxnResult};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::FutureExt;
use serde::Serialize;
use shared_api::prepared_query::BodyMeta;
use shared_api::trash::PLAN;
use shared_api::txn::{self as api, TxnError};

use super::convert;
use super::kv::history::number;
use super::kv::{large_json, validate_key};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::params::parent_segments;
use crate::handler::request::{self, ApiRequest};
use crate::handler::response::QueryMeta;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TxnResponse {
    /// The results of the operations. Null when there are errors.
    results: Option<Vec<api::TxnResult>>,
    errors: Option<Vec<TxnError>>,
    /// The values of the query headers, which only a read-only transaction has.
    #[serde(flatten)]
    meta: Option<BodyMeta>,
}

pub(super) async fn txn(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    // Consul limits the body by the larger of the two settings, since `kv_max_value_size` once was the only one.
    let limit = request.context.kv.txn_max_request_len.max(request.context.kv.max_value_size);
    let length = request.content_length();
    let body = request.take_json_up_to(limit).await.map_err(|error| match (error, length) {
        (Error::DefinitionTooLarge(_), Some(length)) => Error::TxnTooLarge { length, limit },
        (Error::DefinitionTooLarge(_), None) => Error::TxnBodyTooLarge(limit),
        (other, _) => other,
    })?;
    let transaction = txn::parse(&body, request.backend.datacenter())?;
    let bytes = body.len();
    drop(body);
    if request.context.kv.validates_keys {
        transaction.operations.iter().try_for_each(validate_written_key)?;
    }
    if transaction.is_query {
        return query(&request, transaction).await;
    }
    request.paced(bytes, write(&request, transaction).boxed()).await?
}

/// Validates the key of an operation that writes one. Reads and deletions take any key, so that a stored key with an
/// invalid name can still be renamed.
fn validate_written_key(operation: &TxnOp) -> Result<(), Error> {
    let key = match operation {
        TxnOp::Kv(KvCommand::Set { key, .. } | KvCommand::Cas { key, .. }) => key,
        TxnOp::Kv(KvCommand::Lock(lock)) => &lock.key,
        _ => return Ok(()),
    };
    if key.starts_with('/') {
        return Err(Error::InvalidKey("a leading slash"));
    }
    if parent_segments(key) > 0 {
        return Err(Error::InvalidKey("a \"..\" segment"));
    }
    validate_key(key)
}

async fn write(request: &ApiRequest, transaction: Transaction) -> Result<Response, ErrorResponse> {
    if !transaction.errors.is_empty() {
        // Report an unknown datacenter before the transaction's errors, because in Consul only a server finds those
        // errors.
        request.backend.check_path()?;
        return respond(request, Err(transaction.errors), None).await;
    }
    let outcome = match number(request, PLAN, 0, u64::MAX)? {
        Some(plan) => write_planned(request, transaction.operations, plan).boxed().await?,
        None => request.backend.apply(Txn(transaction.operations)).await?,
    };
    respond(request, to_api(outcome), None).await
}

/// A plan only concerns the trash, so servers that cannot keep its deletions get the transaction without it.
async fn write_planned(request: &ApiRequest, operations: Vec<TxnOp>, plan: u64) -> Result<TxnOutcome, Error> {
    let planned = operations.iter().cloned().chain([TxnOp::Plan(plan)]).collect();
    match request.backend.apply(Txn(planned)).await {
        Err(error) if error.is_unsupported() => Ok(request.backend.apply(Txn(operations)).await?),
        outcome => Ok(outcome?),
    }
}

async fn query(request: &ApiRequest, transaction: Transaction) -> Result<Response, ErrorResponse> {
    // Consul ignores `?index` here: a transaction is no blocking query.
    let params = request::ReadParams { index: 0, ..request.read_params()? };
    let read = |operation| match operation {
        TxnOp::Read(read) => read,
        _ => TxnRead::Invalid("this operation is not a read".to_owned()),
    };
    let reads = transaction.operations.into_iter().map(read).collect();
    let reply = request.read(ReadOnlyTxn { reads }, params).await?;
    let meta = QueryMeta::new(&reply).without_index();
    let outcome = if transaction.errors.is_empty() { to_api(reply.answer) } else { Err(transaction.errors) };
    respond(request, outcome, Some(meta)).await
}

fn to_api(outcome: TxnOutcome) -> Result<Vec<TxnResult>, Vec<TxnError>> {
    outcome.map_err(|errors| errors.into_iter().map(TxnError::from).collect())
}

fn result(stored: &TxnResult) -> api::TxnResult {
    let mut result = api::TxnResult::from(stored);
    result.service.iter_mut().for_each(convert::omit_empty_addresses);
    result
}

async fn respond(
    request: &ApiRequest,
    outcome: Result<Vec<TxnResult>, Vec<TxnError>>,
    meta: Option<QueryMeta>,
) -> Result<Response, ErrorResponse> {
    let status = if outcome.is_ok() { StatusCode::OK } else { StatusCode::CONFLICT };
    let (results, errors) = match outcome {
        Ok(results) => (results, None),
        Err(errors) => (Vec::new(), Some(errors)),
    };
    let bytes_of =
        |result: &TxnResult| if let TxnResult::Kv(entry) = result { large_json::key_bytes(entry) } else { 0 };
    let document = move |results: &[TxnResult]| TxnResponse {
        results: errors.is_none().then(|| results.iter().map(result).collect()),
        errors: errors.clone(),
        meta: meta.map(|meta| meta.in_body("")),
    };
    let mut response = large_json::respond(request, results, bytes_of, document).await?;
    *response.status_mut() = status;
    if let Some(meta) = meta {
        meta.insert_into(response.headers_mut());
    }
    Ok(response)
}
