//! The lines of the live log of one node, and the state of its connection.

use super::event_log::EventLog;
use crate::messages::node_agent::Attempt;
use crate::messages::node_log::Link;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeLog {
    pub(crate) node: String,
    pub(crate) lines: EventLog,
    pub(crate) link: Link,
    /// Counts the operator's requests to try again.
    pub(crate) retries: u32,
}

impl NodeLog {
    pub(crate) fn node(&self) -> &str {
        &self.node
    }

    /// The ways to the node's agent, if all have failed.
    pub(crate) fn attempts(&self) -> &[Attempt] {
        if let Link::Failed(attempts) = &self.link { attempts } else { &[] }
    }

    pub(crate) fn reconnect(&mut self) {
        self.link = Link::Connecting;
        self.retries = self.retries.wrapping_add(1);
    }
}
