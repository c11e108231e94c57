//! An agent's cluster and its standing there, as the rest of the agent sees them.
//!
//! `choice` keeps the cluster, and changes it by the `rules`. Neither knows the pool: `cluster_choice` gives them their
//! evidence, and carries their decisions out.

pub(crate) mod choice;
mod join_addresses;
pub(crate) mod rules;
mod standing;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use shared_events::WritePosition;

pub use self::rules::{Decision, Refusal};
pub use self::standing::Standing;

/// The cluster of an agent, as it is kept for the next start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    pub cluster_id: String,
    /// The gossip addresses of its servers. This agent is not among them.
    pub servers: BTreeSet<SocketAddr>,
    /// The cluster that a client has left for this one, which was restored, or recovered from the same origin.
    pub former_id: Option<String>,
}

/// Asks a server with data to set that aside, and to join another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartOver {
    /// The gossip address of a server of that cluster.
    pub peer: SocketAddr,
    /// Set if that cluster is the successor of this server's: the last write that it has inherited. The server starts
    /// over only if it has no later one, or else only if its own cluster is unused.
    pub inherited: Option<WritePosition>,
}

/// Another running agent, given by its name, that claims to be this one. The texts are advice for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    /// This agent syncs nothing, and announces no leave.
    #[error(
        "{0} runs with the name or the node ID of this agent, which therefore registers nothing; stop this agent, and \
         start it with a name and a data directory of its own"
    )]
    Passive(String),
    /// The other one is the only server of the pool. This server joins nothing until an operator runs `join` on it.
    #[error(
        "{0} runs with this server's node ID, so this data directory is a copy of that one: to move the server, stop \
         {0} and run the command join; to run both, stop the copy and recover it with raft/peers.json"
    )]
    Copy(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    pub decision: Decision,
    /// A server of the cluster that the decision is about, as `NAME at ADDRESS`.
    pub other: String,
    /// The advice that moves this agent to that cluster, with the command.
    pub join_advice: String,
    pub conflict: Option<Conflict>,
    /// `None` while the agent has no cluster with an ID.
    pub membership: Option<Membership>,
    /// This agent runs with `-dev`, or is a client of such servers.
    pub is_dev: bool,
    /// The running servers of other clusters that this agent has shut out: the evidence, by name.
    pub strangers: BTreeMap<String, String>,
    /// Describes the agent's own cluster if that runs, and each other one at its join addresses.
    pub clusters: Vec<String>,
}

impl Identity {
    pub fn is_passive(&self) -> bool {
        matches!(self.conflict, Some(Conflict::Passive(_)))
    }

    /// Explains why a client without a server does not follow another cluster that it has met, with the next step.
    pub fn refusal(&self) -> Option<String> {
        let Decision::Refuse(why) = self.decision else { return None };
        Some(format!("no server of this client answers, and {why}; {}", self.join_advice))
    }
}
