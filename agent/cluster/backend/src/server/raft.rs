//! Executes the operations on the Raft configuration, and serves read indexes and autopilot's health report.

use agent_raft::ChangeError;
use agent_runtime::clock;
use shared_api::operator::OperatorHealth;
use shared_events::RaftPeer;
use shared_go::duration;
use tokio::time::timeout;
use uuid::Uuid;

use super::millis;
use crate::requests::operations::Attempted;
use crate::requests::operations::raft::{ListPeers, Reconfigure, RemovePeer, ServerHealth};
use crate::requests::operations::read_index::ReadIndex;
use crate::requests::{AttemptError, Error, Peer, PeerSelector, RaftPeers};
use crate::server::role::Status;
use crate::server::{Handler, Invocation, LocalServer};

pub(super) fn install(server: &LocalServer) {
    server.set_handler::<ListPeers>(RaftHandler);
    server.set_handler::<Reconfigure>(RaftHandler);
    server.set_handler::<RemovePeer>(RaftHandler);
    server.set_handler::<ServerHealth>(RaftHandler);
    server.set_handler::<ReadIndex>(RaftHandler);
}

struct RaftHandler;

impl Handler<ListPeers> for RaftHandler {
    async fn handle(&self, _: &ListPeers, invocation: Invocation<'_>) -> Attempted<ListPeers> {
        Ok(invocation.server.raft_peers())
    }
}

impl Handler<ReadIndex> for RaftHandler {
    async fn handle(&self, ReadIndex(consistency): &ReadIndex, invocation: Invocation<'_>) -> Attempted<ReadIndex> {
        invocation.until_consistent(*consistency).await?;
        Ok(invocation.server.raft.read_index())
    }
}

impl Handler<Reconfigure> for RaftHandler {
    async fn handle(&self, change: &Reconfigure, Invocation { server, .. }: Invocation<'_>) -> Attempted<Reconfigure> {
        server.raft.operate(change.0, server.options.rpc_hold_timeout).await.map_err(|error| match error {
            ChangeError::NotLeader => AttemptError::NotApplied(Error::NotLeader),
            ChangeError::Busy | ChangeError::Refused(_) => AttemptError::refused(error),
            ChangeError::Unknown(reason) => AttemptError::Permanent(Error::OutcomeUnknown(reason)),
        })
    }
}

impl Handler<RemovePeer> for RaftHandler {
    async fn handle(&self, RemovePeer(selector): &RemovePeer, invocation: Invocation<'_>) -> Attempted<RemovePeer> {
        let peers = invocation.server.raft_peers().peers;
        let (field, wanted, found) = match selector {
            PeerSelector::Id(id) => ("id", id, peers.iter().find(|peer| peer.id == *id)),
            PeerSelector::Address(address) => ("address", address, peers.iter().find(|peer| peer.address == *address)),
        };
        let Some(id) = found.and_then(|peer| Uuid::try_parse(&peer.id).ok()) else {
            return Err(AttemptError::refused(format!("{field} {wanted:?} was not found in the Raft configuration")));
        };
        self.handle(&Reconfigure(agent_raft::Operation::Remove(id.as_u128())), invocation).await.map(drop)
    }
}

impl Handler<ServerHealth> for RaftHandler {
    /// Waits for the first report of the current term.
    async fn handle(&self, _: &ServerHealth, invocation: Invocation<'_>) -> Attempted<ServerHealth> {
        let term = invocation.server.state.borrow().term;
        let mut reports = invocation.server.health.subscribe();
        let current = reports.wait_for(|report| report.as_ref().is_some_and(|(of, _)| *of >= term));
        let report = timeout(invocation.hold_until.since(clock::now()), current).await.ok().and_then(Result::ok);
        let health = report.and_then(|report| report.as_ref().map(|(_, health)| health.clone()));
        health.ok_or(AttemptError::NotApplied(Error::NoLeader))
    }
}

impl LocalServer {
    pub(crate) fn publish_health(&self, term: u64, health: OperatorHealth) {
        let followers = health.servers.iter().filter(|server| !server.leader);
        // Skips servers that do not answer: their `last_contact` is not a duration.
        let contacts = followers.filter_map(|server| duration::parse(&server.last_contact).ok());
        contacts.for_each(|contact| self.latencies.last_contact.record(millis(contact)));
        self.health.send_replace(Some((term, health)));
    }

    pub(crate) fn raft_peers(&self) -> RaftPeers {
        let Status { raft, leader, .. } = self.status();
        let (peers, leader_id) = raft.map(|raft| (raft.peers, raft.leader_id)).unwrap_or_default();
        let leader_id = if leader.is_empty() { None } else { leader_id };
        let peer = |peer: RaftPeer| Peer {
            is_leader: leader_id.as_ref() == Some(&peer.id),
            id: peer.id,
            name: peer.node,
            address: peer.address,
            is_voter: peer.voter,
        };
        RaftPeers { peers: peers.into_iter().map(peer).collect(), leader }
    }
}
