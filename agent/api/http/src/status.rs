//! `/v1/status/…`: addresses of the leader and of all Raft peers, voters or not.

use agent_backend::{Consistency, RaftPeers};
use axum::response::Response;

use super::error::ErrorResponse;
use super::request::ApiRequest;
use super::response;

pub(super) async fn leader(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let raft = raft_peers(&request).await?;
    response::json(&request, &raft.leader)
}

pub(super) async fn peers(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let raft = raft_peers(&request).await?;
    let peers: Vec<_> = raft.peers.into_iter().map(|peer| peer.address).collect();
    response::json(&request, &peers)
}

/// The state that this server knows. A client agent asks one of the servers.
async fn raft_peers(request: &ApiRequest) -> Result<RaftPeers, ErrorResponse> {
    request.read_params()?;
    Ok(request.backend.raft_peers(Consistency::Stale).await?)
}
