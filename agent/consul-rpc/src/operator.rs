//! The methods of `Status` and `Operator`: the Raft configuration and autopilot.

use agent_acl::{Access, Scope};
use agent_archive::{from_micros, record, to_autopilot};
use agent_backend::incoming::{Answered, Incoming};
use agent_backend::{Consistency, Error, PeerSelector};
use agent_rpc::msgpack::{EMPTY, StructWriter, encode};
use agent_store::command::AutopilotCommand;
use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use shared_api::operator::{OperatorHealth, RaftConfiguration, ServerHealth};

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
    config: record::Autopilot,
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
    let index = config.modify_index;
    let fields = to_autopilot(config).fields;
    let command = if cas { AutopilotCommand::Cas { fields, index } } else { AutopilotCommand::Set { fields } };
    // Consul: only the outcome of a condition counts.
    Ok(encode(&apply(&incoming.backend, command).await?.unwrap_or(false)))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Server {
    address: String,
    healthy: bool,
    #[serde(rename = "ID")]
    id: String,
    /// Nanoseconds.
    last_contact: i64,
    last_index: u64,
    last_term: u64,
    leader: bool,
    name: String,
    /// The number of serf's status.
    serf_status: u8,
    stable_since: Bytes,
    version: String,
    voter: bool,
}

impl From<ServerHealth> for Server {
    fn from(server: ServerHealth) -> Self {
        let last_contact = shared_go::duration::parse(&server.last_contact).ok();
        let stable_since = server.stable_since.parse::<Timestamp>().map_or(0, Timestamp::as_microsecond);
        Self {
            address: server.address,
            healthy: server.healthy,
            id: server.id,
            // Consul: below zero for a server that does not answer.
            last_contact: last_contact.and_then(|contact| i64::try_from(contact.as_nanos()).ok()).unwrap_or(-1),
            last_index: server.last_index,
            last_term: server.last_term,
            leader: server.leader,
            name: server.name,
            serf_status: match &*server.serf_status {
                "alive" => 1,
                "leaving" => 2,
                "left" => 3,
                "failed" => 4,
                _ => 0,
            },
            stable_since: from_micros(stable_since),
            version: server.version,
            voter: server.voter,
        }
    }
}

pub(super) async fn server_health(_: &Context, incoming: Incoming) -> Answered {
    let OperatorHealth { healthy, failure_tolerance, servers } = incoming.backend.health().await?;
    let servers: Vec<_> = servers.into_iter().map(Server::from).collect();
    let out = StructWriter::default().field("Healthy", &healthy).field("FailureTolerance", &failure_tolerance);
    Ok(out.field("Servers", &servers).finish())
}
