//! Finds out which cluster a server belongs to. The leader asks before it adds a server, and `sender_check` asks the
//! voters about a leader that it does not know.
//!
//! The cluster ID decides. Until both servers have one, as in a new cluster, their configurations do.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::Priority;
use agent_runtime::conditions::{self, EXPLAINED};
use openraft::async_runtime::WatchReceiver as _;
use serde::{Deserialize, Serialize};
use shared_api::conditions::Kind;
use shared_events::RaftPeer;
use shared_events::consul_server::STRANGER_MESSAGE;
use uuid::Uuid;

use super::changes::{ChangeError, Reconfiguration};
use crate::transport::message::{Message, Response};
use crate::transport::request::{self, RequestError};
use crate::types::ServerId;

/// The time limit for asking a server: enough for a dial with TLS on a slow link.
const TIMEOUT: Duration = Duration::from_secs(5);
const CONDITION_TIME: Duration = Duration::from_secs(60);

/// A server's report about its cluster. The names of the fields are on the wire.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Affiliation {
    pub(crate) cluster: Option<Uuid>,
    /// The voters of the server's configuration; empty without state. Learners are left out because they prove nothing:
    /// early releases added every server that they saw.
    pub(crate) voters: Vec<ServerId>,
    /// The leader that the server is in contact with.
    pub(crate) leader: Option<ServerId>,
    /// The server that the reporting server last voted for or followed.
    pub(crate) voted_for: Option<ServerId>,
}

/// The evidence that a server belongs to another cluster.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Stranger {
    #[error("its cluster ID is {0}")]
    ClusterId(Uuid),
    #[error("it has Raft state, and knows none of these servers as a voter")]
    Voters,
    #[error("it has a leader of its own, as among copies of the servers' data directories")]
    Leader,
}

impl Affiliation {
    /// PURE. Decides whether the leader with this affiliation may add `other`.
    fn check(&self, other: &Self) -> Result<(), Stranger> {
        let is_own = |id: &ServerId| self.voters.contains(id);
        let is_new = other.voters.is_empty();
        match other.cluster {
            Some(id) if other.cluster != self.cluster => Err(Stranger::ClusterId(id)),
            None if !is_new && !other.voters.iter().any(is_own) => Err(Stranger::Voters),
            _ if other.leader.is_some_and(|leader| !is_own(&leader)) => Err(Stranger::Leader),
            _ => Ok(()),
        }
    }
}

impl Reconfiguration {
    pub(crate) fn affiliation(&self) -> Affiliation {
        let vote = self.core.metrics().borrow_watched().vote;
        let state = self.state.borrow();
        let parse = |id: &str| id.parse::<Uuid>().ok().map(ServerId::from);
        let voter_id = |peer: &RaftPeer| if peer.voter { parse(&peer.id) } else { None };
        Affiliation {
            cluster: self.pool.cluster_id(),
            voters: state.peers.iter().filter_map(voter_id).collect(),
            leader: if state.confirmed { state.leader_id.as_deref().and_then(parse) } else { None },
            voted_for: Some(vote.leader_id.voted_for),
        }
    }

    /// Refuses a server unless it answers that it is new or of this cluster.
    pub(super) async fn check_newcomer(&self, id: ServerId, name: &str, address: &str) -> Result<(), ChangeError> {
        let refuse = |why: &dyn std::fmt::Display| ChangeError::Refused(format!("not adding {name} to Raft: {why}"));
        let address = address.parse().map_err(|error| refuse(&error))?;
        let theirs = self.affiliation_of((id, address)).await.map_err(|error| refuse(&error))?;
        let theirs = theirs.ok_or_else(|| refuse(&"its response does not fit the request"))?;
        self.affiliation().check(&theirs).map_err(|stranger| {
            report_stranger(name, &stranger);
            refuse(&stranger)
        })
    }

    /// Asks a server for its affiliation. Returns `None` for a response that does not fit the request.
    pub(crate) async fn affiliation_of(
        &self,
        server: (ServerId, SocketAddr),
    ) -> Result<Option<Affiliation>, RequestError> {
        match request::send(&self.pool, Priority::Urgent, server, Message::Affiliation, TIMEOUT).await? {
            Response::Affiliation(affiliation) => Ok(Some(affiliation)),
            _ => Ok(None),
        }
    }
}

/// Counts the refusal of a server of another cluster, given by name or IP address, and logs it when its condition begins.
pub(crate) fn report_stranger(server: &str, reason: &dyn std::fmt::Display) {
    metrics::counter!("quorate.raft.strangers_refused").increment(1);
    if conditions::begin(Kind::Stranger, server, CONDITION_TIME, || reason.to_string()) {
        tracing::warn!(name: EXPLAINED, target: "agent.server.raft", server, %reason, "{STRANGER_MESSAGE}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(cluster: Option<u128>, voters: &[u128], leader: Option<u128>) -> Affiliation {
        Affiliation {
            cluster: cluster.map(Uuid::from_u128),
            voters: voters.iter().copied().map(ServerId).collect(),
            leader: leader.map(ServerId),
            voted_for: None,
        }
    }

    #[test]
    fn only_new_servers_and_former_members_are_added() {
        for cluster in [None, Some(7)] {
            let check = |other| server(cluster, &[1, 2], Some(1)).check(&other);
            assert_eq!(check(server(None, &[], None)), Ok(()));
            assert_eq!(check(server(None, &[2, 3], None)), Ok(()));
            assert_eq!(check(server(cluster, &[1, 2, 3], Some(1))), Ok(()));
            assert_eq!(check(server(None, &[3], None)), Err(Stranger::Voters));
            assert_eq!(check(server(Some(8), &[1, 2, 3], None)), Err(Stranger::ClusterId(Uuid::from_u128(8))));
            assert_eq!(check(server(cluster, &[1, 3, 4], Some(4))), Err(Stranger::Leader));
        }
    }

    #[test]
    fn a_former_member_with_the_cluster_id_needs_no_common_voter() {
        assert_eq!(server(Some(7), &[1, 2], Some(1)).check(&server(Some(7), &[3, 4], None)), Ok(()));
    }
}
