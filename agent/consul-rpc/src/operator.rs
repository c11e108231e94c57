//! The methods of `Status` and `Operator`: the Raft configuration and autopilot.

use agent_backend::incoming::{Answered, Incoming};
use agent_backend::{Consistency, Error, PeerSelector};
use agent_rpc::msgpack::{EMPTY, encode};
use agent_store::command::AutopilotCommand;
use agent_store::query::AutopilotEntry;
use serde::Deserialize;
use shared_acl::{Access, Scope};
use shared_api::operator::{AutopilotConfiguration, RaftConfiguration};
use shared_api::server_health::RpcHealth;

use super::Context;
use super::request::apply;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Arguments {
    #[serde(rename = "Address")]
    address: String,
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Config")]
    config: AutopilotConfiguration,
    /// Whether the index of `config` is a condition.
    #[serde(rename = "CAS")]
    cas: bool,
}

pub(super) async fn leader(_: &Context, incoming: Incoming) -> Answered {
    Ok(encode(&incoming.backend.raft_peers(Consistency::Stale).await?.leader))
}

pub(super) async fn peers(_: &Context, incoming: Incoming) -> Answered {
    let raft = incoming.backend.raft_peers(Consistency::Stale).await?;
    Ok(encode(&raft.peers.into_iter().map(|peer| peer.address).collect::<Vec<_>>()))
}

pub(super) async fn raft_configuration(_: &Context, incoming: Incoming) -> Answered {
    // The backend names the peers to anybody, for `Status.Peers`.
    if !incoming.backend.authorizer().await?.allows_scope(Scope::Operator, Access::Read) {
        return Err(Error::PermissionDenied.into());
    }
    let raft = incoming.backend.raft_peers(incoming.args.options().consistency).await?;
    Ok(encode(&RaftConfiguration::from(raft)))
}

pub(super) async fn remove_peer_by_address(_: &Context, mut incoming: Incoming) -> Answered {
    let Arguments { address, .. } = incoming.take_arguments()?;
    incoming.backend.remove_peer(PeerSelector::Address(address)).await?;
    Ok(EMPTY.to_vec())
}

pub(super) async fn remove_peer_by_id(_: &Context, mut incoming: Incoming) -> Answered {
    let Arguments { id, .. } = incoming.take_arguments()?;
    incoming.backend.remove_peer(PeerSelector::Id(id)).await?;
    Ok(EMPTY.to_vec())
}

pub(super) async fn set_autopilot(_: &Context, mut incoming: Incoming) -> Answered {
    let Arguments { config, cas, .. } = incoming.take_arguments()?;
    let AutopilotEntry { fields, modify_index: index, .. } = config.into();
    let command = if cas { AutopilotCommand::Cas { fields, index } } else { AutopilotCommand::Set { fields } };
    // Consul: only the outcome of a condition counts.
    Ok(encode(&apply(&incoming.backend, command).await?.unwrap_or(false)))
}

pub(super) async fn server_health(_: &Context, incoming: Incoming) -> Answered {
    Ok(encode(&RpcHealth::from(incoming.backend.health().await?)))
}
