//! This server's role in Raft, and what it knows of the leader.

use std::net::SocketAddr;

use shared_events::{RaftState, Role};

use crate::server::LocalServer;

/// The role of this agent when a request is routed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LocalRole {
    Client {
        /// Number of servers known from gossip.
        servers: usize,
    },
    Leader {
        /// A quorum acknowledged this leader.
        confirmed: bool,
    },
    /// A server that does not lead. `leader` is the ID of the one that does, if known.
    Follower { leader: Option<String> },
}

/// The state of this agent's own Raft node; empty on a client.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub raft: Option<RaftState>,
    /// The leader's RPC address; empty when there is none.
    pub leader: String,
    /// The RPC addresses of the voters.
    pub peers: Vec<String>,
}

impl LocalServer {
    pub(crate) fn role(&self) -> LocalRole {
        self.role_in(&self.state.borrow())
    }

    /// Whether this server leads in Raft, even if no quorum has confirmed that.
    pub(crate) fn is_leader(&self) -> bool {
        self.state.borrow().role == Role::Leader
    }

    fn role_in(&self, state: &RaftState) -> LocalRole {
        match (state.role, &state.leader_id) {
            // A quarantined leader counts as a follower without a leader, so that requests wait for its successor.
            (Role::Leader, _) if self.raft.is_quarantined() => LocalRole::Follower { leader: None },
            (Role::Leader, _) => LocalRole::Leader { confirmed: state.confirmed },
            (_, Some(leader)) => LocalRole::Follower { leader: Some(leader.clone()) },
            // Raft forgets a leader whose heartbeats do not arrive, although that leader may still answer this server.
            (_, None) => LocalRole::Follower { leader: self.trailed_leader.borrow().clone() },
        }
    }

    /// Returns once this server's role is no longer `before`.
    pub(crate) async fn role_changed(&self, before: &LocalRole) {
        let mut states = self.state.clone();
        let mut trailed_leaders = self.trailed_leader.subscribe();
        while self.role_in(&states.borrow_and_update()) == *before {
            tokio::select! {
                // An error means that Raft has stopped, and its state never changes again.
                Ok(()) = states.changed() => {}
                _ = trailed_leaders.changed() => {}
            }
        }
    }

    /// Returns once a server other than `id` leads.
    pub(crate) async fn leader_replaced(&self, id: &str) {
        let mut states = self.state.clone();
        let is_other = |state: &RaftState| state.leader_id.as_deref().is_some_and(|leader| leader != id);
        if states.wait_for(is_other).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The RPC address that a server has in the Raft configuration.
    pub(crate) fn configured_address(&self, id: &str) -> Option<SocketAddr> {
        self.state.borrow().peers.iter().find(|peer| peer.id == id)?.address.parse().ok()
    }

    pub(crate) fn status(&self) -> Status {
        let raft = self.state.borrow().clone();
        let leader = match &raft.leader_id {
            Some(id) if knows_leader(&raft) => {
                raft.peers.iter().find(|peer| peer.id == *id).map(|peer| peer.address.clone()).unwrap_or_default()
            }
            _ => String::new(),
        };
        let peers = raft.peers.iter().filter(|peer| peer.voter).map(|peer| peer.address.clone()).collect();
        Status { raft: Some(raft), leader, peers }
    }
}

/// Whether this server knows a leader. A leader that has lost its quorum still has the role of one, so its own claim
/// counts only when a quorum has confirmed it.
pub(super) fn knows_leader(state: &RaftState) -> bool {
    state.leader_id.is_some() && (state.role != Role::Leader || state.confirmed)
}
