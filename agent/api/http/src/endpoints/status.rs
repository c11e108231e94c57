//! `/v1/status/…`: the addresses of the leader and of all Raft peers, voters or not, and the bootstrap snapshot.

use agent_backend::{Consistency, RaftPeers};
use axum::response::Response;
use shared_api::operator::BootstrapStatus;

use crate::handler::error::ErrorResponse;
use crate::handler::request::ApiRequest;
use crate::handler::response;

pub(super) async fn leader(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let raft = raft_peers(&request).await?;
    response::json(&request, &raft.leader)
}

pub(super) async fn peers(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let raft = raft_peers(&request).await?;
    let peers: Vec<_> = raft.peers.into_iter().map(|peer| peer.address).collect();
    response::json(&request, &peers)
}

/// Reports the snapshot that the cluster starts from. Needs no token, since a server cannot resolve any before its
/// cluster has formed.
pub(super) async fn bootstrap(request: ApiRequest) -> Result<Response, ErrorResponse> {
    response::json(&request, &BootstrapStatus { snapshot_index: request.context.info.bootstrap_snapshot_index })
}

/// Returns the leader and the peers as this server knows them. A client agent asks one of the servers.
async fn raft_peers(request: &ApiRequest) -> Result<RaftPeers, ErrorResponse> {
    request.read_params()?;
    Ok(request.backend.raft_peers(Consistency::Stale).await?)
}
