//! The methods of `Status` and `Operator`: the Raft configuration, autopilot and the gossip keys.

use agent_backend::keyring::KeyringOperation;
use agent_backend::{Consistency, Error, PeerSelector};
use agent_rpc::msgpack::{EMPTY, encode};
use agent_store::command::AutopilotCommand;
use agent_store::query::AutopilotEntry;
use agent_swim::key_query::KeyAction;
use serde::Deserialize;
use shared_acl::{Access, Scope};
use shared_api::operator::AutopilotConfiguration;
use shared_api::server_health::{RpcHealth, RpcState};

use super::Context;
use super::request::apply;
use crate::incoming::{Answered, Incoming, Meta, MethodError};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Arguments {
    #[serde(rename = "Address")]
    address: String,
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Config")]
    config: AutopilotConfiguration,
    /// Makes the write a check-and-set on the index in `config`.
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
    // Check the permission here, because the backend returns the peers to anybody, as `Status.Peers` requires.
    incoming.backend.authorizer().await?.require_scope(Scope::Operator, Access::Read).map_err(Error::from)?;
    Ok(encode(&incoming.backend.raft_configuration(incoming.args.options().consistency).await?))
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
    // Consul: the reply is meaningful only for a check-and-set; an unconditional write replies false.
    Ok(encode(&apply(&incoming.backend, command).await?.unwrap_or(false)))
}

async fn health(context: &Context, incoming: &Incoming) -> Result<RpcHealth, Error> {
    let is_stale = incoming.args.options().consistency == Consistency::Stale;
    Ok(incoming.backend.read_health(is_stale, &context.lan).await?.into())
}

pub(super) async fn server_health(context: &Context, incoming: Incoming) -> Answered {
    Ok(encode(&health(context, &incoming).await?))
}

pub(super) async fn autopilot_state(context: &Context, incoming: Incoming) -> Answered {
    Ok(encode(&RpcState::from(health(context, &incoming).await?)))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct KeyringRequest {
    operation: String,
    key: String,
    relay_factor: u8,
    local_only: bool,
    /// Set when a server of another datacenter sends the operation to each datacenter itself, so that this server must
    /// not pass it on.
    forwarded: bool,
}

pub(super) async fn keyring(context: &Context, mut incoming: Incoming) -> Answered {
    let KeyringRequest { operation, key, relay_factor, local_only, forwarded } = incoming.take_arguments()?;
    let (action, access) = match &*operation {
        "list" => (KeyAction::List, Access::Read),
        "install" => (KeyAction::Install, Access::Write),
        "use" => (KeyAction::Use, Access::Write),
        "remove" => (KeyAction::Remove, Access::Write),
        _ => return Err(MethodError::Rejected(format!("Invalid keyring operation {operation:?}"))),
    };
    incoming.backend.authorizer().await?.require_scope(Scope::Keyring, access).map_err(Error::from)?;
    if local_only && action != KeyAction::List {
        return Err(MethodError::rejected("argument error: LocalOnly can only be used for List operations"));
    }
    let operation = KeyringOperation { action, key: &key, relay_factor };
    let responses = operation.run(&incoming.backend, &context.lan, local_only || forwarded).await;
    Ok(Meta::at(0).with("Responses", &responses))
}
