//! Estimates the work of a read or a command without visiting its rows, so that large ones can run beside the
//! others. A weight is about the bytes of JSON that could be rendered in the same time. It never affects the state.

use shared_api::registration::UNREGISTERED_META;

use super::command::{CheckStatus, Command, Deregistration, KvCommand, RestoreCommand, TxnOp, TxnRead};
use super::history::HistoryCommand;
use super::key_tree::Summary;
use super::name::fold;
use super::query::NodeMeta;
use super::{Store, Topic};

/// The weight of a key without its name and value.
const KEY_WEIGHT: usize = 128;
/// The weight of a node, service or session, with its usual checks.
const ROW_WEIGHT: usize = 1_024;

impl Store {
    /// The weight of the whole state, with that of an unfinished restore.
    pub fn weight(&self) -> usize {
        let staged = self.staged.as_ref().map_or(0, |staged| staged.store.weight());
        let deletions = self.kv.tombstone_count() + self.kv.past_deletions.mark_count();
        let keys = keys_weight(self.kv.total()) + deletions * KEY_WEIGHT + self.kv.history.bytes();
        keys + (self.catalog.nodes.len() + self.catalog.services.len()) * ROW_WEIGHT
            + self.write_results.bytes()
            + staged
    }

    /// The weight of reading all rows of a list. 0 for the topics of single objects.
    pub fn weight_of_topic(&self, topic: &Topic) -> usize {
        match topic {
            Topic::KvPrefix(prefix) => self.weight_of_prefix(prefix),
            Topic::KvHistory => self.kv.history.bytes(),
            Topic::Nodes => self.catalog.nodes.len() * ROW_WEIGHT,
            Topic::Checks(Some(CheckStatus::Warning | CheckStatus::Critical)) => {
                self.catalog.derived.failing.len() * ROW_WEIGHT
            }
            Topic::Catalog | Topic::Checks(_) | Topic::Services => {
                (self.catalog.nodes.len() + self.catalog.derived.instances) * ROW_WEIGHT
            }
            Topic::Coordinates => self.catalog.coordinates.by_node.len() * KEY_WEIGHT,
            Topic::Sessions => self.sessions.count() * ROW_WEIGHT,
            _ => 0,
        }
    }

    /// The share of [`Self::weight_of_topic`] that falls to the nodes with this metadata.
    pub fn weight_on_nodes(&self, topic: &Topic, meta: &NodeMeta) -> usize {
        let whole = self.weight_of_topic(topic);
        let Some((key, value)) = meta.first_key_value().filter(|(key, _)| *key != UNREGISTERED_META) else {
            return whole;
        };
        whole / self.catalog.nodes.len().max(1) * self.catalog.derived.nodes_with(key, value).count()
    }

    pub fn weight_of_prefix(&self, prefix: &str) -> usize {
        keys_weight(self.kv.summary(prefix))
    }

    pub fn weight_of_read(&self, read: &TxnRead) -> usize {
        if let TxnRead::GetTree { prefix } = read { self.weight_of_prefix(prefix) } else { 0 }
    }

    pub fn weight_of_command(&self, command: &Command) -> usize {
        let of_operation = |operation: &TxnOp| match operation {
            TxnOp::Read(read) => self.weight_of_read(read),
            TxnOp::Kv(KvCommand::DeleteTree { prefix }) => self.weight_of_prefix(prefix),
            TxnOp::Deregister { what: Deregistration::Node { node }, .. } => self.weight_of_node(node),
            _ => 0,
        };
        match command.bare() {
            Command::Txn(operations) => operations.iter().map(of_operation).sum(),
            Command::Kv(KvCommand::DeleteTree { prefix }) => self.weight_of_prefix(prefix),
            Command::Deregister(Deregistration::Node { node }) => self.weight_of_node(node),
            Command::History(command) => match &**command {
                HistoryCommand::Tick(_) => 0,
                HistoryCommand::Undelete(it) => {
                    it.rest.len() * KEY_WEIGHT + self.staged_state().map_or(0, Self::weight)
                }
                _ => self.kv.history.bytes(),
            },
            Command::Restore(RestoreCommand::Piece { records, .. }) => records.len(),
            Command::Restore(_) => self.weight(),
            _ => 0,
        }
    }

    fn weight_of_node(&self, name: &str) -> usize {
        self.catalog.nodes.get(&*fold(name)).map_or(0, |row| row.services.len() * ROW_WEIGHT)
    }
}

fn keys_weight(keys: Summary) -> usize {
    keys.count * KEY_WEIGHT + keys.bytes
}
