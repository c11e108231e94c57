//! PURE: the servers of the Raft configuration.

use serde::{Deserialize, Serialize};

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
