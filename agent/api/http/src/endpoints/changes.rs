//! `/v1/changes`: the objects that changed in the last hour. Quorate's own.

use std::sync::Arc;

use agent_backend::calls::health::{ListChangedChecks, ListCheckAges, ListHealthChanges};
use agent_backend::operations::changes::ListChanges;
use agent_runtime::bulk;
use agent_store::query::ChangedChecks;
use axum::response::Response;
use shared_api::changes::{ChecksByNode, Kind, LockChange, Object};
use shared_time::WallTime;

use super::convert;
use super::kv::history::{conflict, invalid, number};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

const TOKENS_PATH: &str = "/v1/acl/tokens";
const ALL_CHECKS_PATH: &str = "/v1/health/state/any";
/// The usual length of a check in JSON.
const CHECK_BYTES: usize = 400;
const SESSIONS_PATH: &str = "/v1/session/list";

pub(crate) async fn list(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let after = number(&request, "after", 0, u64::MAX)?.unwrap_or(0);
    let mut recent = request.backend.perform(ListChanges { after }).await.map_err(|error| conflict(error.into()))?;
    recent.changes.retain(|change| !request.context.is_blocked(&path(&change.object)));
    if request.context.is_blocked(TOKENS_PATH) {
        for change in &mut recent.changes {
            change.author = None;
            change.earlier_authors.clear();
        }
    }
    for change in &mut recent.changes {
        let context = &request.context;
        if change.difference.is_some() && definition_paths(&change.object).iter().any(|it| context.is_blocked(it)) {
            change.difference = None;
        }
        if let Some(lock) = change.lock.as_mut().filter(|_| context.is_blocked(SESSIONS_PATH)) {
            *lock = Arc::new(LockChange::anonymous(lock.action));
        }
    }
    response::json(&request, &recent)
}

/// `/v1/changes/checks`: reports for each check since when it has had its current status.
pub(crate) async fn checks(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let reply = request.read(ListCheckAges, request.read_params()?).await.map_err(conflict)?;
    let meta = QueryMeta::new(&reply);
    let mut ages = reply.answer;
    ages.checks.retain(|check| !request.context.is_blocked(&checks_path(&check.node)));
    response::json_with_meta(&request, meta, &ages)
}

/// `/v1/changes/checks-by-node`: lists the checks of the nodes on which one has changed since `?index`.
pub(crate) async fn checks_by_node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.context.is_blocked(ALL_CHECKS_PATH) {
        return Err(Error::EndpointBlocked.into());
    }
    let params = request.read_params()?;
    let reply = request.read(ListChangedChecks { after: params.index }, params).await.map_err(conflict)?;
    let meta = QueryMeta::new(&reply);
    let ChangedChecks { nodes, checks } = reply.answer;
    bulk::run(checks.len() * CHECK_BYTES, || {
        let checks = checks.iter().map(|check| convert::check(check)).collect();
        response::json_with_meta(&request, meta, &ChecksByNode { nodes, checks })
    })
    .await
}

/// `/v1/changes/health`: lists the status changes of checks in the last hour, or those from a time on.
pub(crate) async fn health(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let from = match request.params.get("from") {
        Some(text) => shared_go::time::parse(text)
            .map(WallTime::from_micros)
            .ok_or_else(|| invalid("from", "a time with its zone, as 2026-01-31T14:00:00Z"))?,
        None => WallTime::default(),
    };
    let reply = request.read(ListHealthChanges, request.read_params()?).await.map_err(conflict)?;
    let meta = QueryMeta::new(&reply);
    let mut recent = reply.answer;
    recent.changes.retain(|change| change.time >= from && !request.context.is_blocked(&checks_path(&change.node)));
    response::json_with_meta(&request, meta, &recent)
}

/// The API paths, besides that of its list, at which the fields of an object are read.
fn definition_paths(Object { kind, id, name, .. }: &Object) -> Vec<String> {
    match kind {
        Kind::Policy => vec![format!("/v1/acl/policy/{id}"), format!("/v1/acl/policy/name/{name}")],
        Kind::Role => vec![format!("/v1/acl/role/{id}"), format!("/v1/acl/role/name/{name}")],
        Kind::Service => vec![format!("/v1/health/service/{name}")],
        Kind::Node | Kind::Check | Kind::Key | Kind::Token => Vec::new(),
    }
}

fn checks_path(node: &str) -> String {
    format!("/v1/health/node/{node}")
}

/// Returns the API path at which this object is read. If `block_endpoints` covers that path, the object's changes are
/// hidden too.
fn path(Object { kind, id, name, node }: &Object) -> String {
    match kind {
        Kind::Node => format!("/v1/catalog/node/{node}"),
        Kind::Service => format!("/v1/catalog/service/{name}"),
        Kind::Check => checks_path(node),
        Kind::Key => format!("/v1/kv/{id}"),
        Kind::Token => TOKENS_PATH.to_owned(),
        Kind::Policy => "/v1/acl/policies".to_owned(),
        Kind::Role => "/v1/acl/roles".to_owned(),
    }
}
