//! Tells whether the agent of a node has registered with these servers, which shows how far a replacement of the
//! servers is.
//!
//! Only an agent writes [`AGENT_METADATA`], but a restored node has it from other servers. Its row has index 0 until
//! the next registration; answers never show that, since they have at least the index of the restore.

use std::sync::Arc;

use shared::cluster::registration::AGENT_METADATA;

use super::catalog::{Catalog, NodeRow};
use super::record::NodeHealth;

impl NodeRow {
    pub(super) fn is_registered(&self) -> bool {
        self.indexes.node > 0 && self.node.fields.meta.contains_key(AGENT_METADATA)
    }

    /// An agent registered it with the servers that wrote the archive, and not yet with these.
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

impl Catalog {
    /// Agents that had registered before a restore have reached these servers, and stay registered.
    pub(super) fn keep_registrations(&mut self, before: &Self) {
        for (name, old) in before.nodes.iter().filter(|(_, old)| old.is_registered()) {
            if let Some(row) = self.nodes.get_mut(name) {
                Arc::make_mut(row).indexes.node = old.indexes.node;
            }
        }
    }
}
