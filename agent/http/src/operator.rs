//! `/v1/operator/raft/…`: the Raft configuration, removal of servers and leadership transfer.

use agent_acl::{Access, Scope};
use agent_backend::{Consistency, Peer, PeerSelector, RaftPeers};
use agent_raft::Operation;
use axum::response::Response;
use shared_api::operator::{RaftConfiguration, RaftServer};

use super::error::{Error, ErrorResponse};
use super::request::{ApiRequest, ConsistencyMode};
use super::response;

pub(super) async fn raft_configuration(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    request.check_datacenter()?;
    let is_allowed = request.require_scope(Scope::Operator, Access::Read).await;
    is_allowed.map_err(|error| request.as_leader_error(error))?;
    let consistency = match params.consistency {
        ConsistencyMode::Stale => Consistency::Stale,
        ConsistencyMode::Leader | ConsistencyMode::Consistent => Consistency::Default,
    };
    response::json(&request, &to_configuration(request.backend.raft_peers(consistency).await?))
}

pub(super) fn to_configuration(raft: RaftPeers) -> RaftConfiguration {
    let server = |peer: Peer| RaftServer {
        leader: peer.is_leader,
        node: if peer.name.is_empty() { "(unknown)".to_owned() } else { peer.name },
        id: peer.id,
        address: peer.address,
        protocol_version: "3".to_owned(),
        voter: peer.is_voter,
    };
    RaftConfiguration { servers: raft.peers.into_iter().map(server).collect(), index: 0 }
}

/// Removes the server that `?id` or `?address` names.
pub(super) async fn raft_peer(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let name = match (request.params.get("id"), request.params.get("address")) {
        (None, None) => return Err(Error::MissingPeer.into()),
        (Some(_), Some(_)) => return Err(Error::AmbiguousPeer.into()),
        (Some(id), None) => PeerSelector::Id(id.to_owned()),
        (None, Some(address)) => PeerSelector::Address(address.to_owned()),
    };
    request.check_datacenter()?;
    request.backend.remove_peer(name).await?;
    Ok(response::empty())
}

/// Transfers leadership to the server `?id`, or to any.
pub(super) async fn transfer_leader(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.check_datacenter()?;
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
