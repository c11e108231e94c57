//! openraft's types with our parameters, and the conversion of its indexes to Consul's. For `raft` alone; other modules
//! see plain numbers and `store` commands. None of these types is written to disk or sent: `storage::record` and
//! `transport::message` have those.

use std::fmt;

use agent_store::command::{EncodedCommand, Outcome};
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};
use serde::{Deserialize, Serialize};
use shared_events::RaftPeer;
use shared_time::WallTime;
use uuid::Uuid;

openraft::declare_raft_types!(
    /// Standard Raft: at most one leader in each term.
    pub(crate) Config:
        D = Proposal,
        R = Outcome,
        NodeId = ServerId,
        Node = Peer,
        LeaderId = LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = openraft::impls::TokioRuntime,
);

// These types are written out: with openraft's aliases, our `impl From<_>` for them conflicts with generic ones in
// other crates.
pub(crate) type LogId = openraft::LogId<CommittedLeaderId<u64>>;
pub(crate) type Vote = openraft::Vote<LeaderId<u64, ServerId>>;

pub(crate) type Entry = openraft::alias::EntryOf<Config>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<Config>;
pub(crate) type Membership = openraft::Membership<ServerId, Peer>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Config>;
pub(crate) type Payload = openraft::EntryPayload<Proposal, Membership>;
pub(crate) type Metrics = openraft::RaftMetrics<Config>;

/// A server's ID in Raft: the node ID in its data directory. A wiped server gets a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct ServerId(pub(crate) u128);

impl From<Uuid> for ServerId {
    fn from(id: Uuid) -> Self {
        Self(id.as_u128())
    }
}

/// openraft's storage test suite uses small numbers as IDs.
#[cfg(test)]
impl From<u64> for ServerId {
    fn from(id: u64) -> Self {
        Self(u128::from(id))
    }
}

impl fmt::Display for ServerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Uuid::from_u128(self.0).hyphenated().fmt(f)
    }
}

/// A server in the configuration, without its ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) name: String,
    /// `address:port` of its Raft and RPC socket.
    pub(crate) address: String,
}

/// A command with the time that the leader gave it, the only time that `store` sees.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) at: WallTime,
    /// The time since a caller's write reached its first agent. Only `late_writes` reads it, so a server may skip it.
    pub(crate) waited_ms: Option<u32>,
    pub(crate) command: EncodedCommand,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {}", self.at)
    }
}

/// Identifies an entry also after servers were restored from backups, when its term and index may be used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) id: LogId,
    /// The time of a command; 0 for other entries.
    pub(crate) at: WallTime,
}

impl Stamp {
    pub(crate) fn of(entry: &Entry) -> Self {
        let at = if let Payload::Normal(proposal) = &entry.payload { proposal.at } else { WallTime::default() };
        Self { id: entry.log_id, at }
    }
}

/// The servers of a configuration, as events show them.
pub(crate) fn raft_peers(membership: &StoredMembership) -> Vec<RaftPeer> {
    let voters: Vec<ServerId> = membership.voter_ids().collect();
    let to_raft_peer = |(id, peer): (&ServerId, &Peer)| RaftPeer {
        id: id.to_string(),
        node: peer.name.clone(),
        address: peer.address.clone(),
        voter: voters.contains(id),
    };
    membership.nodes().map(to_raft_peer).collect()
}

/// Converts an index for display: openraft counts entries from 0, Consul from 1.
pub(crate) fn consul_index(index: u64) -> u64 {
    index.saturating_add(1)
}

/// Converts the index of a log ID to Consul's count. `None` becomes 0, the index of an empty log in Consul.
pub(crate) fn consul_index_of(id: Option<&LogId>) -> u64 {
    id.map_or(0, |id| consul_index(id.index))
}
