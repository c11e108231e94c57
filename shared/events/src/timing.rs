//! The Raft timeouts of a server that has widened them, and the measurements that made it do so.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WidenedTiming {
    /// How long a leader stays confirmed without an answer of a quorum.
    pub lease_ms: u64,
    /// The minimum time that an election may take before the next one is started.
    pub election_ms: u64,
    /// The longest round trip, if the network is a cause.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub round_trip: Option<SlowestServer>,
    /// The longest sync of a Raft log, if a disk is a cause.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub sync: Option<SlowestServer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SlowestServer {
    pub server: String,
    pub ms: u64,
}
