//! Operations on the Raft configuration, and the health of the servers. `server/raft.rs` executes them.

use agent_rpc::msgpack::decode;
use agent_store::Store;
use shared_acl::{Access, Authorizer, Denial, Scope};
use shared_api::operator::{OperatorHealth, RaftConfiguration, RaftServer};
use shared_api::server_health::RpcHealth;

use super::{read_kind, sent_as};
use crate::requests::consul::{ReplyError, Server, unsupported};
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::Request;
use crate::requests::{AttemptError, Consistency, Peer, PeerSelector, RaftPeers, RequestKind};

pub(crate) const GET_CONFIGURATION: &str = "Operator.RaftGetConfiguration";
pub(crate) const SERVER_HEALTH: &str = "Operator.ServerHealth";

/// Lists the leader and the Raft peers. Consul: anybody may know the addresses of the servers.
pub(crate) struct ListPeers {
    pub(crate) stale: bool,
}

impl Operation for ListPeers {
    type Reply = RaftPeers;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::RaftPeers { stale: it.stale });
    const IS_PUBLIC: bool = true;

    fn kind(&self) -> RequestKind {
        read_kind(self.stale)
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        if !self.stale {
            return server.ask(GET_CONFIGURATION, server.caller.arguments(), decode_configuration).await;
        }
        let leader: String = server.ask("Status.Leader", server.caller.arguments(), |body| Ok(decode(body)?)).await?;
        let addresses: Option<Vec<String>> =
            server.ask("Status.Peers", server.caller.arguments(), |body| Ok(decode(body)?)).await?;
        let peer = |address: String| Peer {
            id: String::new(),
            name: String::new(),
            is_leader: address == leader,
            address,
            is_voter: true,
        };
        Ok(RaftPeers { peers: addresses.into_iter().flatten().map(peer).collect(), leader })
    }
}

pub(crate) fn decode_configuration(body: &[u8]) -> Result<RaftPeers, ReplyError> {
    let peer = |server: RaftServer| Peer {
        id: server.id,
        name: server.node,
        address: server.address,
        is_voter: server.voter,
        is_leader: server.leader,
    };
    let peers: Vec<_> = decode::<RaftConfiguration>(body)?.servers.into_iter().map(peer).collect();
    let leader = peers.iter().find(|peer| peer.is_leader).map(|peer| peer.address.clone());
    Ok(RaftPeers { leader: leader.unwrap_or_default(), peers })
}

/// Changes the Raft configuration, or transfers the leadership. After a transfer, the reply is the new leader's name.
pub(crate) struct Reconfigure(pub(crate) agent_raft::Operation);

impl Operation for Reconfigure {
    type Reply = String;
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::Operate(it.0));

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        token.require_scope(Scope::Operator, Access::Write)
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported(match self.0 {
            agent_raft::Operation::Transfer(_) => "a transfer of the leadership",
            _ => "this change of the Raft configuration",
        })))
    }
}

/// Removes a server from the Raft configuration.
pub(crate) struct RemovePeer(pub(crate) PeerSelector);

impl RemovePeer {
    /// Consul's method, and the name and value of its argument.
    pub(crate) fn consul_call(&self) -> (&'static str, &'static str, &str) {
        match &self.0 {
            PeerSelector::Id(id) => ("Operator.RaftRemovePeerByID", "ID", id),
            PeerSelector::Address(address) => ("Operator.RaftRemovePeerByAddress", "Address", address),
        }
    }
}

impl Operation for RemovePeer {
    type Reply = ();
    const ENCODING: Option<Encoding<Self>> = sent_as(|it| Request::RemovePeer(it.0.clone()));

    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        token.require_scope(Scope::Operator, Access::Write)
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        let (method, field, value) = self.consul_call();
        server.ask(method, server.caller.arguments().field(field, value), |_| Ok(())).await
    }
}

/// Autopilot's health report, which the leader makes.
pub(crate) struct ServerHealth {
    /// Allows a stale read. Only Consul's RPC has this option.
    pub(crate) stale: bool,
}

impl Operation for ServerHealth {
    type Reply = OperatorHealth;
    const ENCODING: Option<Encoding<Self>> = sent_as(|_| Request::Health);

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Default)
    }

    fn authorize(&self, _: &Store, token: &Authorizer) -> Result<(), Denial> {
        token.require_scope(Scope::Operator, Access::Read)
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        server.ask(SERVER_HEALTH, server.caller.arguments().field("AllowStale", &self.stale), decode_health).await
    }
}

pub(crate) fn decode_health(body: &[u8]) -> Result<OperatorHealth, ReplyError> {
    Ok(decode::<RpcHealth>(body)?.into())
}
