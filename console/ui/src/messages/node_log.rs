//! The request for the live log of one node, and the reports about it.

use serde::{Deserialize, Serialize};
use shared_events::{Event, Level};

use super::node_agent::{Attempt, NodeAgent};

/// The log that the client follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogWatch {
    pub agent: NodeAgent,
    pub level: Level,
    /// A new value makes the client try all ways again at once.
    pub retries: u32,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Link {
    #[default]
    Connecting,
    Open {
        address: String,
    },
    Failed(Vec<Attempt>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum LogReport {
    Link(Link),
    /// The lines that a Quorate agent has kept.
    Past(Vec<Event>),
    Lines(Vec<String>),
}
