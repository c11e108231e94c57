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

    /// The node for the anti-entropy of its agent, which writes only what differs.
    pub(super) fn for_agent(&self) -> NodeHealth {
        let mut health = self.health();
        if self.awaits_agent() {
            Arc::make_mut(&mut health.node).fields.meta.remove(AGENT_METADATA);
        }
        health
    }
}

impl Store {
    /// Carries the registrations over into a restored state: agents that had registered before have reached these
    /// servers, and stay registered.
    pub(super) fn keep_registrations(&mut self, before: &Self) {
        let registered = |name: &str| before.catalog.nodes.get(name).filter(|row| row.is_registered());
        self.set_node_indexes(|name| registered(name).map_or(0, |row| row.indexes.node));
    }

    /// Gives a filtered copy of `whole` the registrations of the original. Removing services from the copy is a write,
    /// and would otherwise count as a registration.
    pub fn copy_registrations(&mut self, whole: &Self) {
        self.set_node_indexes(|name| whole.catalog.nodes.get(name).map_or(0, |row| row.indexes.node));
    }

    /// Marks no node as waiting for its agent. This is for the answers of Consul's servers, where the metadata alone
    /// decides.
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
