//! The file that `console migrate --trial` copies in the place of the snapshot, while the old servers still run.
//! An agent that is started from it only checks whether it could replace one of them.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    pub datacenter: String,
    pub predecessors: Vec<Predecessor>,
    /// Whether a running server has ACLs enabled.
    #[serde(default)]
    pub has_acls: bool,
}

/// A running server that the agent is meant to replace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    pub node: String,
    /// The server's node ID, if its gossip tags have one.
    pub id: Option<String>,
    /// The number of servers that this server's replacement will wait for.
    pub expect: usize,
}

impl Trial {
    pub const BYTES_MAX: u64 = 64 << 10;
}

/// The number of servers that a server with these settings waits for before it forms a cluster. `listed` is the number
/// of servers in its snapshot, and applies without `bootstrap` and `bootstrap_expect`.
pub fn expected_servers(bootstrap: bool, bootstrap_expect: usize, listed: usize) -> usize {
    match bootstrap_expect {
        _ if bootstrap => 1,
        0 => listed,
        configured => configured,
    }
}
