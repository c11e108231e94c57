//! PURE: estimates the health of the servers from gossip alone. Only the leader knows how far their logs have got.

use shared_api::encoding::Time;
use shared_api::operator::{OperatorHealth, ServerHealth};
use shared_events::MemberState;
use shared_events::consul_server::ConsulServer;

use crate::requests::{Peer, RaftPeers};

/// A server is healthy if it is alive and the cluster has a leader.
pub(super) fn estimate(raft: RaftPeers, members: &[MemberState]) -> OperatorHealth {
    let has_leader = !raft.leader.is_empty();
    let in_pool: Vec<_> = members.iter().filter_map(ConsulServer::from_member).collect();
    let server = |peer: Peer| {
        let member = in_pool.iter().filter(|it| it.tags.id == peer.id).max_by_key(|it| it.is_alive());
        ServerHealth {
            id: peer.id,
            name: peer.name,
            address: peer.address,
            serf_status: member.map_or("none", ConsulServer::serf_status).to_owned(),
            version: member.map_or("", |it| it.tags.version).to_owned(),
            leader: has_leader && peer.is_leader,
            last_contact: "-1ns".to_owned(),
            last_term: 0,
            last_index: 0,
            healthy: has_leader && member.is_some_and(ConsulServer::is_alive),
            voter: peer.is_voter,
            stable_since: Time::from_micros(shared_go::time::ZERO).0,
        }
    };
    OperatorHealth::of(raft.peers.into_iter().map(server).collect())
}
