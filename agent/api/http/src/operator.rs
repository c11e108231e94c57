//! `/v1/operator/…`: the Raft configuration, removal of servers, leadership transfer, and the size of the catalog.

use agent_backend::calls::operator::Usage;
use agent_backend::{Consistency, Peer, PeerSelector};
use agent_raft::Operation;
use axum::response::Response;
use shared_acl::{Access, Scope};
use shared_api::prepared_query::BodyMeta;

use super::error::{Error, ErrorResponse};
use super::request::ApiRequest;
use super::response::{self, QueryMeta};

pub(super) async fn raft_configuration(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let is_allowed = request.require_scope(Scope::Operator, Access::Read).await;
    is_allowed.map_err(|error| request.as_leader_error(error))?;
    response::json(&request, &request.backend.raft_configuration(params.to_options().consistency).await?)
}

/// `?global` adds the other datacenters.
pub(super) async fn usage(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let reply = request.read(Usage, request.read_params()?).await?;
    let meta = QueryMeta::new(&reply);
    let mut body = serde_json::json!(BodyMeta { index: reply.index, ..meta.in_body("") });
    let usage = Usage::by_datacenter(&request.backend, reply.answer, request.params.has("global")).await?;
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
    let to = match request.params.non_empty("id") {
        Some(id) => {
            let is_peer = peers(&request).await?.iter().any(|peer| peer.id == id);
            let uuid = id.parse::<uuid::Uuid>().ok().filter(|_| is_peer);
            Some(uuid.ok_or_else(|| Error::UnknownPeer("id", id.to_owned()))?.as_u128())
        }
        None => None,
    };
    request.backend.operate(Operation::Transfer(to)).await?;
    response::json(&request, &serde_json::json!({ "Success": true }))
}

async fn peers(request: &ApiRequest) -> Result<Vec<Peer>, ErrorResponse> {
    Ok(request.backend.raft_peers(Consistency::Default).await?.peers)
}
