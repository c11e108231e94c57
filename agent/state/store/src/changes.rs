//! Topics: the index of each, and those that a command changed, by which watches are notified.
//!
//! Each read has one [`Topic`]. A command touches every topic whose reads it may have changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;
use shared_api::changes::{Action, Change, Difference, Object};
use shared_time::WallTime;
use uuid::Uuid;

use super::Store;
use super::command::CheckStatus;
use super::history::Deletion;
use super::log_position::LogPosition;
use super::notice::SessionNotice;

/// The unit of notification. Names of the catalog are folded to lower case; keys are not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Topic {
    Nodes,
    /// A node with its services.
    Node(String),
    Services,
    ServiceNodes(String),
    NodeChecks(String),
    ServiceChecks(String),
    /// The checks in one state, or in any state for `None`.
    Checks(Option<CheckStatus>),
    ServiceHealth(String),
    /// A node with its services and checks.
    NodeHealth(String),
    /// All nodes with their services and checks.
    Catalog,
    KvKey(String),
    /// The keys under a prefix. A watch of it matches every touched key under the prefix. A command that touches it may
    /// have changed any of those keys.
    KvPrefix(String),
    /// Any change of the history of keys.
    KvHistory,
    Autopilot,
    Sessions,
    Session(Uuid),
    PreparedQueries,
    /// Any change of tokens, policies, roles, auth methods or binding rules.
    Acl,
    Ca,
    /// The coordinates of external nodes.
    Coordinates,
}

impl Store {
    /// The index of a topic, which is at least 1. It grows whenever a read of the topic may return something else.
    pub fn index_of(&self, topic: &Topic) -> u64 {
        let tables = &self.catalog.indexes;
        let node = |name: &str| self.catalog.nodes.get(name).map(|row| &row.indexes);
        let service = |name: &str| self.catalog.services.get(name).map(|row| &row.indexes);
        // As in Consul, an unknown service has the index of the last removal of a service, or the index of the catalog
        // if none was removed yet.
        let no_service = if tables.service_removed > 0 { tables.service_removed } else { tables.catalog };
        let index = match topic {
            Topic::Nodes => tables.nodes,
            Topic::Services => tables.services,
            Topic::Catalog => tables.catalog,
            Topic::Checks(state) => tables.of_state(*state),
            Topic::Node(name) => node(name).map_or(tables.node_removed, |of| of.node),
            Topic::NodeChecks(name) => node(name).map_or(tables.checks, |of| of.checks),
            Topic::NodeHealth(name) => node(name).map_or(tables.node_removed, |of| of.health),
            Topic::ServiceNodes(name) => service(name).map_or(no_service, |of| of.nodes),
            Topic::ServiceChecks(name) => service(name).map_or(tables.checks, |of| of.checks),
            Topic::ServiceHealth(name) => service(name).map_or(no_service, |of| of.health),
            Topic::KvKey(key) => self.kv.index_of_key(key),
            Topic::KvPrefix(prefix) => self.kv.index_of_prefix(prefix),
            Topic::KvHistory => self.kv.history.index,
            Topic::Autopilot => self.autopilot.get().0,
            Topic::Sessions => self.sessions.index(),
            Topic::Session(id) => self.sessions.index_of(id),
            Topic::PreparedQueries => self.prepared_queries.index(),
            Topic::Acl => self.acl.index(),
            Topic::Ca => self.authority().0,
            Topic::Coordinates => self.catalog.coordinates.index,
        };
        index.max(self.index_min())
    }

    /// The topic whose changes wake a blocking query of `topic`.
    ///
    /// Consul: a query of a prefix without keys wakes at a change of the nearest keys. Spring Cloud Consul waits for
    /// its prefixes in turn, most of which have no keys, and would otherwise see a change a minute later.
    pub fn topic_to_watch(&self, topic: Topic) -> Topic {
        match topic {
            Topic::KvPrefix(prefix) => Topic::KvPrefix(self.kv.nearest_prefix_with_keys(&prefix).to_owned()),
            other => other,
        }
    }
}

/// Compares two versions of an object in the form of Consul's API.
pub(super) fn difference<T: Serialize>(before: &T, after: &T) -> Option<Difference> {
    Difference::between(&serde_json::to_vec(before).ok()?, &serde_json::to_vec(after).ok()?)
}

/// The topics touched by one command or a batch of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Changes {
    pub topics: BTreeSet<Topic>,
    /// The whole state was replaced, which touches every topic.
    pub everything: bool,
    /// The notices about sessions and locks, in the order in which they happened.
    pub notices: Vec<SessionNotice>,
    /// The changed objects for `/v1/changes`, in order.
    pub objects: Vec<Change>,
    /// The deleted keys for the trash, in order.
    pub deletions: Vec<Deletion>,
    /// The states for the servers to keep, in order.
    pub replaced: Vec<ReplacedState>,
    /// Restores of a snapshot that were not finished.
    pub restores_dropped: u32,
    /// Set while a command writes many keys that it has already recorded as one change of their prefix, so that they
    /// are not also recorded one by one.
    pub is_within_tree: bool,
}

/// A state that a restore has replaced, or that replication is about to set back. It has the time of that command.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplacedState {
    pub state: Arc<Store>,
    /// The ID of the restore.
    pub restore: Option<Uuid>,
}

impl Changes {
    /// The changes when a snapshot replaced the state.
    pub fn everything() -> Self {
        Self { everything: true, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && !self.everything
    }

    /// Adds the changes of a later command.
    pub fn merge(&mut self, mut other: Self) {
        // `extend` is used because `append` would rebuild the whole set for each command of a batch.
        self.topics.extend(other.topics);
        self.everything |= other.everything;
        self.notices.append(&mut other.notices);
        self.objects.append(&mut other.objects);
        self.deletions.append(&mut other.deletions);
        self.replaced.append(&mut other.replaced);
        self.restores_dropped += other.restores_dropped;
    }

    pub(super) fn record(&mut self, at: LogPosition, object: Object, action: Action) {
        self.objects.push(Change::new(object, action, at.index, WallTime::from_micros(at.time)));
    }

    /// Adds the difference of two versions to the change that was recorded last.
    pub(super) fn describe_update(&mut self, difference: Option<Difference>) {
        if let Some(change) = self.objects.last_mut() {
            change.difference = difference.map(Arc::new);
        }
    }

    pub(super) fn record_key(&mut self, at: LogPosition, key: &str, action: Action) {
        if !self.is_within_tree {
            self.touch(Topic::KvKey(key.to_owned()));
            self.record(at, Object::key(key), action);
        }
    }

    /// Records a change of many keys as a single change of their common prefix.
    pub(super) fn record_tree(&mut self, at: LogPosition, prefix: &str, action: Action) {
        self.touch(Topic::KvPrefix(prefix.to_owned()));
        self.record(at, Object::key(if prefix.is_empty() { "/" } else { prefix }), action);
    }

    pub(super) fn touch(&mut self, topic: Topic) {
        self.topics.insert(topic);
    }
}
