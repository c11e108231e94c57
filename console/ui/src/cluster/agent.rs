//! An agent that the console is connected to, or has found.

use std::collections::BTreeSet;

use shared_api::address;
use shared_events::{CertificateExpiry, Protection};
use shared_time::WallTime;

use super::discovery::Discovered;
use super::raft::leader_view::LeaderView;
use crate::messages::connection::{AgentKind, ConnectionState, Identity, Listing, RetryJoin, Route};

/// An agent that was given at the start, or discovered.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Agent {
    pub address: String,
    pub connection: ConnectionState,
    /// Time of the last event or response.
    pub last_contact: Option<WallTime>,
    /// The time at which the connection was lost, or `None` if it is not lost now.
    pub lost_at: Option<WallTime>,
    /// Since when the agent's address has been refusing connections.
    pub refused_since: Option<WallTime>,
    pub leader_view: Option<LeaderView>,
    pub rtt_us: Option<u64>,
    pub kind: Option<AgentKind>,
    /// Version of a Quorate agent, such as `0.1.0`.
    pub version: Option<String>,
    pub identity: Option<Identity>,
    /// Start time of a Quorate agent's process.
    pub started: Option<WallTime>,
    /// The security settings that a Quorate agent reports.
    pub protection: Option<Protection>,
    pub certificates: Vec<CertificateExpiry>,
    pub retry_join: RetryJoin,
    /// The lists of which this agent says that ACLs hide rows.
    pub filtered: BTreeSet<Listing>,
    /// Set if the agent was found in the member list. It is then connected with the settings of another agent.
    pub discovered: Option<Discovered>,
    /// See [`crate::messages::DiscoveredServer::proven_name`].
    pub proven_name: Option<String>,
    pub route: Route,
    /// Whether the token may change anything; `None` until that is known. `authorized_at` is the time at which the
    /// console last asked.
    pub can_write: Option<bool>,
    pub authorized_at: Option<WallTime>,
    /// Go's count of allocations in the agent, which is polled during a rolling restart to detect a new process.
    pub allocations: Option<u64>,
}

impl Agent {
    pub fn is_balancer(&self) -> bool {
        matches!(self.route, Route::Balancer(_))
    }

    /// Whether this agent is read through another agent or a balancer.
    pub fn is_relayed(&self) -> bool {
        address::node(&self.address).is_some()
    }

    /// Whether this agent gets the token. An agent that was given at the start always does. A discovered agent does
    /// only if the operator has agreed, or if TLS has proven that it is a server.
    pub fn gets_token(&self) -> bool {
        self.discovered.is_none_or(|discovered| discovered.with_token)
    }

    /// Whether this agent can become the agent in use.
    pub fn can_be_used(&self) -> bool {
        self.discovered.is_none() || !(self.is_relayed() || self.has_departed())
    }

    /// Whether this agent was found in the member list, and is no longer a server there.
    pub fn has_departed(&self) -> bool {
        self.discovered.is_some_and(|discovered| discovered.has_departed)
    }

    /// Whether this agent's data are those of another datacenter, read by `?dc=`.
    pub fn is_remote(&self) -> bool {
        address::datacenter(&self.address).is_some()
    }

    /// Whether this node, and no other, answers at the agent's address.
    pub fn is_node(&self, node: &str) -> bool {
        !self.is_balancer() && self.identity.as_ref().is_some_and(|identity| identity.node == node)
    }
}
