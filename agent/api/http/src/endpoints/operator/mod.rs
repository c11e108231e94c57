//! `/v1/operator/…`: the Raft configuration, removal of servers, leadership transfer, and the size of the catalog.

pub(crate) mod autopilot;
pub(crate) mod conditions;
pub(crate) mod keyring;
pub(crate) mod top;

use agent_backend::PeerSelector;
use agent_backend::calls::operator::Usage;
use axum::response::Response;
use shared_acl::{Access, Scope};
use shared_api::prepared_query::BodyMeta;

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

pub(super) async fn raft_configuration(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let is_allowed = request.require_scope(Scope::Operator, Access::Read).await;
    is_allowed.map_err(|error| request.as_leader_error(error))?;
    response::json(&request, &request.backend.raft_configuration(params.to_options().consistency).await?)
}

/// Reports the size of the catalog. `?global` adds the other datacenters.
pub(super) async fn usage(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let reply = request.read(Usage, params).await?;
    let meta = QueryMeta::with_consistency(&reply, params.consistency);
    let mut body = serde_json::json!(BodyMeta { index: reply.index, ..meta.in_body(params.consistency.as_str()) });
    let usage = request.backend.usage_by_datacenter(reply.answer, request.params.has("global")).await?;
    body["Usage"] = serde_json::json!(usage);
    response::json_with_meta(&request, meta, &body)
}

/// Removes the server that `?id` or `?address` names.
pub(super) async fn raft_peer(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let name = match (request.params.get("id"), request.params.get("address")) {
        (None, None) => return Err(Error::MissingPeer.into()),
        (Some(_), Some(_)) => return Err(Error::AmbiguousPeer.into()),
        (Some(id), None) => PeerSelector::Id(id.to_owned()),
        (None, Some(address)) => PeerSelector::Address(address.to_owned()),
    };
    request.backend.remove_peer(name).await?;
    Ok(response::empty())
}

/// Transfers leadership to the server `?id`, or to any.
pub(super) async fn transfer_leader(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.backend.transfer_leadership(request.params.get("id").unwrap_or_default()).await?;
    response::json(&request, &serde_json::json!({ "Success": true }))
}
