//! Tells whether the agent of a node has registered with these servers, which shows how far a replacement of the
//! servers is.
//!
//! Only an agent writes [`AGENT_METADATA`], but a restored node has it from other servers. Its row has index 0 until
//! the next write of the node or of a service on it; answers never show that, since they have at least the index of
//! the restore.

use std::sync::Arc;

use shared_api::registration::AGENT_METADATA;

use super::Store;
use super::catalog::NodeRow;
use super::record::NodeHealth;

impl NodeRow {
    pub(super) fn is_registered(&self) -> bool {
        self.indexes.node > 0 && self.node.fields.meta.contains_key(AGENT_METADATA)
    }

    /// Whether an agent registered this node with the servers that wrote the archive, but not yet with these.
    pub(super) fn awaits_agent(&self) -> bool {
        self.indexes.node == 0 && self.node.fields.meta.contains_key(AGENT_METADATA)
    }

    /// Returns the node as its agent's anti-entropy should see it. While the node awaits its agent, the agent's
    /// metadata is left out, so that anti-entropy finds a difference and writes the node.
    pub(super) fn for_agent(&self) -> NodeHealth {
        let mut health = self.health();
        if self.awaits_agent() {
            Arc::make_mut(&mut health.node).fields.meta.remove(AGENT_METADATA);
        }
        health
    }
}

impl Store {
    /// Marks the nodes of a restored state as registered if their agents had registered with these servers in `before`,
    /// the state that the restore replaces. All other nodes await their agents.
    pub(super) fn keep_registrations(&mut self, before: &Self) {
        let registered = |name: &str| before.catalog.nodes.get(name).filter(|row| row.is_registered());
        self.set_node_indexes(|name| registered(name).map_or(0, |row| row.indexes.node));
    }

    /// Clears the mark of every node that awaits its agent. This is for a state built from the answers of Consul's
    /// servers, in which a node counts as registered if it has the agent's metadata.
    pub(super) fn await_no_agents(&mut self) {
        self.set_node_indexes(|_| 1);
    }

    fn set_node_indexes(&mut self, index_of: impl Fn(&str) -> u64) {
        for (name, before) in &self.catalog.nodes.clone() {
            let index = index_of(name);
            if index != before.indexes.node
                && let Some(row) = self.catalog.nodes.get_mut(name)
            {
                Arc::make_mut(row).indexes.node = index;
            }
        }
    }
}
