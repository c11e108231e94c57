//! Operations on the Raft configuration, and the health of the servers. `server/raft.rs` executes them.

use std::fmt::Debug;
use std::time::Duration;

use agent_gossip::Gossip;
use agent_rpc::msgpack::decode;
use agent_store::Store;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use shared_acl::{Access, Authorizer, Denial, Scope};
use shared_api::operator::{OperatorHealth, RaftConfiguration, RaftServer};
use shared_api::server_health::RpcHealth;
use shared_events::RaftState;
use tokio::time::timeout;
use uuid::Uuid;

use super::{read_kind, sent_as};
use crate::Backend;
use crate::backend::health_estimate::estimate;
use crate::requests::consul::{ReplyError, Server, unsupported};
use crate::requests::operations::{Attempted, Encoding, Operation};
use crate::requests::wire::Request;
use crate::requests::{Consistency, Error};
use crate::routing::route::{AttemptError, RequestKind};

pub(crate) const GET_CONFIGURATION: &str = "Operator.RaftGetConfiguration";
pub(crate) const SERVER_HEALTH: &str = "Operator.ServerHealth";

/// How long a read of the Raft configuration waits for autopilot's health report. The wait is short, because operators
/// read the configuration when servers are down.
const HEALTH_TIME_MAX: Duration = Duration::from_millis(500);

/// The state of this agent's own Raft node; empty on a client.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub raft: Option<RaftState>,
    /// The leader's RPC address; empty when there is none.
    pub leader: String,
    /// The RPC addresses of the voters.
    pub peers: Vec<String>,
}

/// A server of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: String,
    pub name: String,
    pub address: String,
    pub is_voter: bool,
    pub is_leader: bool,
}

/// Identifies a server of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerSelector {
    Id(String),
    Address(String),
}

/// The leader and the Raft configuration, as one server knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftPeers {
    /// The leader's RPC address; empty when there is none.
    pub leader: String,
    pub peers: Vec<Peer>,
}

impl Backend {
    /// Reads the leader and the Raft configuration, as the leader knows them. With [`Consistency::Stale`], this server
    /// answers from its own knowledge, or any server if this agent is a client.
    pub fn raft_peers(&self, consistency: Consistency) -> BoxFuture<'_, Result<RaftPeers, Error>> {
        Box::pin(async move {
            let stale = consistency == Consistency::Stale;
            self.perform(ListPeers { stale }).await
        })
    }

    /// Reads the Raft configuration for operators. Consul: each server's last index is taken from autopilot's latest
    /// report, and is 0 if there is no report.
    pub async fn raft_configuration(&self, consistency: Consistency) -> Result<RaftConfiguration, Error> {
        let raft = self.raft_peers(consistency).await?;
        let health = if raft.leader.is_empty() {
            None
        } else {
            timeout(self.widen(HEALTH_TIME_MAX), self.health()).await.ok().and_then(Result::ok)
        };
        let reports = health.map(|health| health.servers).unwrap_or_default();
        let server = |peer: Peer| RaftServer {
            last_index: reports.iter().find(|report| report.id == peer.id).map_or(0, |report| report.last_index),
            leader: peer.is_leader,
            node: if peer.name.is_empty() { "(unknown)".to_owned() } else { peer.name },
            id: peer.id,
            address: peer.address,
            protocol_version: "3".to_owned(),
            voter: peer.is_voter,
        };
        Ok(RaftConfiguration { servers: raft.peers.into_iter().map(server).collect(), index: 0 })
    }

    /// Has the leader change the Raft configuration or transfer the leadership. Returns the new leader's name after a
    /// transfer.
    pub fn operate(&self, operation: agent_raft::Operation) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move { self.perform(Reconfigure(operation)).await })
    }

    /// Has the leader transfer the leadership to the server with this ID, or to any server if the ID is empty.
    pub fn transfer_leadership<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let mut to = None;
            if !id.is_empty() {
                let is_peer = self.raft_peers(Consistency::Default).await?.peers.iter().any(|peer| peer.id == id);
                to = match Uuid::try_parse(id) {
                    Ok(target) if is_peer => Some(target.as_u128()),
                    _ => return Err(Error::Refused(format!("id {id:?} was not found in the Raft configuration"))),
                };
            }
            self.operate(agent_raft::Operation::Transfer(to)).await.map(drop)
        })
    }

    /// Removes a server from the Raft configuration.
    pub fn remove_peer(&self, peer: PeerSelector) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.perform(RemovePeer(peer)).await })
    }

    /// Autopilot's latest health report.
    pub fn health(&self) -> BoxFuture<'_, Result<OperatorHealth, Error>> {
        Box::pin(async move { self.perform(ServerHealth { stale: false }).await })
    }

    /// Like [`Self::health`]. A stale read without a leader gets an estimate from gossip.
    pub fn read_health<'a>(&'a self, stale: bool, lan: &'a Gossip) -> BoxFuture<'a, Result<OperatorHealth, Error>> {
        Box::pin(async move {
            if !stale || self.asks_consul().await {
                return self.perform(ServerHealth { stale }).await;
            }
            let raft = self.raft_peers(Consistency::Stale).await?;
            if !raft.leader.is_empty() {
                match self.health().await {
                    Err(error)
                        if matches!(error.origin(), Error::NoLeader | Error::NotLeader | Error::Unreachable(_)) => {}
                    report => return report,
                }
            }
            self.authorizer().await?.require_scope(Scope::Operator, Access::Read)?;
            Ok(estimate(RaftPeers { leader: String::new(), ..raft }, &lan.members().borrow()))
        })
    }

    /// The health of the servers as far as this one knows it without asking the leader. None on a client.
    pub fn estimate_health(&self, lan: &Gossip) -> Option<OperatorHealth> {
        Some(estimate(self.local.as_ref()?.raft_peers(), &lan.members().borrow()))
    }

    /// Publishes the health report that [`Self::health`] returns while this server leads in `term`.
    pub fn publish_health(&self, term: u64, health: OperatorHealth) {
        if let Some(server) = &self.local {
            server.publish_health(term, health);
        }
    }

    /// The state of this agent's own Raft node. Never blocks.
    pub fn status(&self) -> Status {
        self.local.as_ref().map_or_else(Status::default, |server| server.status())
    }
}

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
