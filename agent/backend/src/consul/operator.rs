//! PURE: the Raft configuration, the health of the servers, logins, the CA, and what no other file has.

use agent_rpc::msgpack::decode;
use agent_store::command::{AclOutcome, Outcome};
use shared_api::acl::Token;
use shared_api::operator::{RaftConfiguration, RaftServer};
use shared_api::server_health::RpcHealth;

use super::{Caller, MethodCall, ReplyError, unsupported};
use crate::authority::CaRequest;
use crate::wire::{Request, Response};
use crate::writes::login::LOGIN;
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
        Request::Replication => ("ACL.ReplicationStatus", out),
        Request::Login(login) => (LOGIN, out.field("Auth", login)),
        Request::Ca(CaRequest::Configure(config)) => ("ConnectCA.ConfigurationSet", out.field("Config", config)),
        Request::Ca(CaRequest::Sign(request)) => ("ConnectCA.Sign", out.field("CSR", request)),
        Request::Operate(Operation::Transfer(_)) => return Err(unsupported("a transfer of the leadership")),
        Request::Operate(_) => return Err(unsupported("this change of the Raft configuration")),
        Request::OpenSnapshot { .. } | Request::ReadSnapshot { .. } => {
            return Err(unsupported("saving a snapshot through a client"));
        }
        Request::Read { .. }
        | Request::Call { .. }
        | Request::Write(_)
        | Request::Ca(CaRequest::Create | CaRequest::SignIntermediate(_))
        | Request::RenewSession(_)
        | Request::ExecuteQuery { .. }
        | Request::WithToken { .. } => return Err(unsupported("this request")),
    };
    Ok(MethodCall::new(method, out))
}

/// The response to a request. An error: the answer is not understood.
pub(super) fn response(request: &Request, message: &[u8]) -> Result<Response, ReplyError> {
    match request {
        Request::RaftPeers { .. } => {
            let peer = |server: RaftServer| Peer {
                id: server.id,
                name: server.node,
                address: server.address,
                is_voter: server.voter,
                is_leader: server.leader,
            };
            let peers: Vec<_> = decode::<RaftConfiguration>(message)?.servers.into_iter().map(peer).collect();
            let leader = peers.iter().find(|peer| peer.is_leader);
            Ok(Response::RaftPeers(RaftPeers {
                leader: leader.map(|peer| peer.address.clone()).unwrap_or_default(),
                peers,
            }))
        }
        Request::Health => Ok(Response::Health(decode::<RpcHealth>(message)?.into())),
        Request::Replication => Ok(Response::Replication(decode(message)?)),
        Request::Login(_) => {
            let token = AclOutcome::Token(decode::<Token>(message)?.try_into()?);
            Ok(Response::Written { index: 0, outcome: Outcome::Acl(Box::new(token)) })
        }
        Request::Ca(CaRequest::Sign(_)) => Ok(Response::Issued(decode(message)?)),
        Request::Ca(_) => Ok(Response::Written { index: 0, outcome: Outcome::Done }),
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
    Ok(Response::RaftPeers(RaftPeers { leader, peers }))
}
