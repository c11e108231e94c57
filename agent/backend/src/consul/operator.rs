//! PURE: the Raft configuration, the health of the servers, and what no other file has.

use agent_archive::to_micros;
use agent_rpc::msgpack::decode;
use bytes::Bytes;
use jiff::Timestamp;
use serde::Deserialize;
use shared_api::operator::{OperatorHealth, RaftConfiguration, RaftServer, ServerHealth};

use super::{Caller, MethodCall, ReplyError, unsupported};
use crate::wire::{Request, Response};
use crate::{Error, Operation, Peer, PeerSelector, RaftPeers};

pub(super) fn call(caller: Caller<'_>, request: &Request) -> Result<MethodCall, Error> {
    let out = caller.arguments();
    let (method, out) = match request {
        Request::RaftPeers { .. } => ("Operator.RaftGetConfiguration", out),
        Request::Health => ("Operator.ServerHealth", out),
        Request::RemovePeer(PeerSelector::Id(id)) => ("Operator.RaftRemovePeerByID", out.field("ID", id)),
        Request::RemovePeer(PeerSelector::Address(address)) => {
            ("Operator.RaftRemovePeerByAddress", out.field("Address", address))
        }
        Request::Operate(Operation::Transfer(_)) => return Err(unsupported("a transfer of the leadership")),
        Request::Operate(_) => return Err(unsupported("this change of the Raft configuration")),
        Request::OpenSnapshot { .. } | Request::ReadSnapshot { .. } => {
            return Err(unsupported("saving a snapshot through a client"));
        }
        Request::Read { .. }
        | Request::Call { .. }
        | Request::Write(_)
        | Request::RenewSession(_)
        | Request::ExecuteQuery { .. }
        | Request::WithToken { .. } => return Err(unsupported("this request")),
    };
    Ok(MethodCall::new(method, out))
}

/// The response to a request. An error: the answer is not understood.
pub(super) fn response(request: &Request, document: &[u8]) -> Result<Response, ReplyError> {
    match request {
        Request::RaftPeers { .. } => {
            let peer = |server: RaftServer| Peer {
                id: server.id,
                name: server.node,
                address: server.address,
                is_voter: server.voter,
                is_leader: server.leader,
            };
            let peers: Vec<_> = decode::<RaftConfiguration>(document)?.servers.into_iter().map(peer).collect();
            let leader = peers.iter().find(|peer| peer.is_leader);
            Ok(RaftPeers { leader: leader.map(|peer| peer.address.clone()).unwrap_or_default(), peers }.into())
        }
        Request::Health => Ok(Response::Health(health(decode(document)?))),
        _ => Ok(Response::Operated(String::new())),
    }
}

/// The leader and the servers, of which a server tells only addresses to everybody.
pub(super) fn addresses(leader: &[u8], peers: &[u8]) -> Result<Response, ReplyError> {
    let leader: String = decode(leader)?;
    let peer = |address: String| Peer {
        id: String::new(),
        name: String::new(),
        is_leader: address == leader,
        address,
        is_voter: true,
    };
    let peers = decode::<Option<Vec<String>>>(peers)?.into_iter().flatten().map(peer).collect();
    Ok(RaftPeers { leader, peers }.into())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Health {
    healthy: bool,
    failure_tolerance: i64,
    servers: Option<Vec<Server>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Server {
    address: String,
    healthy: bool,
    #[serde(rename = "ID")]
    id: String,
    /// Nanoseconds; below zero for a server that does not answer.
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

fn health(health: Health) -> OperatorHealth {
    OperatorHealth {
        healthy: health.healthy,
        failure_tolerance: u64::try_from(health.failure_tolerance).unwrap_or(0),
        servers: health.servers.into_iter().flatten().map(server).collect(),
    }
}

fn server(server: Server) -> ServerHealth {
    // Consul: rounded.
    let seconds = to_micros(&server.stable_since).ok().map(|micros| (micros + 500_000).div_euclid(1_000_000));
    let stable_since = seconds.and_then(|seconds| Timestamp::from_second(seconds).ok());
    let status = ["none", "alive", "leaving", "left", "failed"];
    ServerHealth {
        id: server.id,
        name: server.name,
        address: server.address,
        serf_status: status.get(usize::from(server.serf_status)).copied().unwrap_or("none").to_owned(),
        version: server.version,
        leader: server.leader,
        last_contact: match u64::try_from(server.last_contact) {
            Ok(nanos) => shared_go::duration::format(std::time::Duration::from_nanos(nanos)),
            Err(_) => format!("{}ns", server.last_contact),
        },
        last_term: server.last_term,
        last_index: server.last_index,
        healthy: server.healthy,
        voter: server.voter,
        stable_since: stable_since.map_or_else(|| "0001-01-01T00:00:00Z".to_owned(), |time| time.to_string()),
    }
}
