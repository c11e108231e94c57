//! The results of the search for the other servers.

use std::collections::{BTreeMap, BTreeSet};

use shared_cluster::raft::Report;
use shared_time::WallTime;

use crate::messages::connection::{AgentId, ConnectionError};

/// How an agent of the member list is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Discovered {
    /// The agent whose settings are used.
    pub like: AgentId,
    /// Whether the agent gets the token, because the operator has agreed to that or TLS has proven it a server.
    pub with_token: bool,
    /// Whether the client has been asked to connect to the agent.
    pub is_requested: bool,
    /// Whether the client has been asked to disconnect from the agent. If the server returns, it is discovered again.
    pub has_departed: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Discovery {
    /// The last attempt to reach each server that is not connected, by node name.
    pub attempts: BTreeMap<String, Attempt>,
    /// The servers whose discovery the operator has requested by a key. Their results are shown in the status line.
    pub asked: BTreeSet<String>,
    /// Results of the last probe by server ID: since when its Raft port is closed, or `None` if it is open.
    pub raft_ports: BTreeMap<String, Option<WallTime>>,
    pub probed_at: Option<WallTime>,
    pub is_probing: bool,
    pub public_status: PublicStatus,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Attempt {
    pub at: WallTime,
    pub is_running: bool,
    pub error: Option<ConnectionError>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PublicStatus {
    /// The names of the servers that answered in the last round; `None` before the first.
    pub answering: Option<Vec<String>>,
    /// The reports of the last round. They are kept only while the verdict depends on them.
    pub(crate) reports: Vec<Report>,
    pub(crate) answered_at: Option<WallTime>,
    pub(crate) is_asking: bool,
}
