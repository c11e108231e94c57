//! The topics that a command changed, by which watches are notified.
//!
//! Each query has one [`Topic`]. A command touches every topic whose answer it may have changed.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::command::CheckStatus;
use super::list::ListOf;
use super::name::fold;
use super::notice::SessionNotice;
use super::query::Query;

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
    /// The checks in a state. None: in any.
    Checks(Option<CheckStatus>),
    ServiceHealth(String),
    /// A node with its services and checks.
    NodeHealth(String),
    /// All nodes with their services and checks.
    Catalog,
    KvKey(String),
    /// The keys under a prefix. Only watched, never touched: a watch matches the keys that were touched.
    KvPrefix(String),
    Autopilot,
    Sessions,
    Session(Uuid),
    PreparedQueries,
    /// Any change of tokens, policies or roles.
    Acl,
}

/// The topics touched by one command or a batch of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Never holds a [`Topic::KvPrefix`].
    pub topics: BTreeSet<Topic>,
    /// The whole state was replaced, which touches every topic.
    pub everything: bool,
    /// In order.
    pub notices: Vec<SessionNotice>,
    /// Restores of a snapshot that were not finished.
    pub restores_dropped: u32,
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
        // Not `append`, which rebuilds the whole set for each command of a batch.
        self.topics.extend(other.topics);
        self.everything |= other.everything;
        self.notices.append(&mut other.notices);
        self.restores_dropped += other.restores_dropped;
    }

    pub(super) fn touch(&mut self, topic: Topic) {
        self.topics.insert(topic);
    }
}

impl From<&Query> for Topic {
    fn from(query: &Query) -> Self {
        match query {
            Query::Nodes => Self::Nodes,
            Query::Node { node } => Self::Node(fold(node)),
            Query::Services => Self::Services,
            Query::ServiceNodes { service, .. } => Self::ServiceNodes(fold(service)),
            Query::NodeChecks { node } => Self::NodeChecks(fold(node)),
            Query::ServiceChecks { service } => Self::ServiceChecks(fold(service)),
            Query::StateChecks { state } => Self::Checks(*state),
            Query::ServiceHealth { service, .. } => Self::ServiceHealth(fold(service)),
            Query::NodeHealth { node: Some(node) } => Self::NodeHealth(fold(node)),
            Query::NodeHealth { node: None } | Query::AtAddress { .. } => Self::Catalog,
            Query::Autopilot => Self::Autopilot,
            Query::KvGet { key } => Self::KvKey(key.clone()),
            Query::KvList { prefix } | Query::KvKeys { prefix, .. } => Self::KvPrefix(prefix.clone()),
            Query::Sessions | Query::NodeSessions { .. } => Self::Sessions,
            Query::Session { id } => Self::Session(*id),
            // Never watched: a transaction does not block.
            Query::Txn(_) => Self::KvPrefix(String::new()),
            Query::PreparedQueries | Query::PreparedQuery { .. } | Query::ResolvePreparedQuery { .. } => {
                Self::PreparedQueries
            }
            Query::AclIdentity { .. } | Query::Acl(_) => Self::Acl,
            Query::List(list) => match &list.of {
                ListOf::Keys { prefix } => Self::KvPrefix(prefix.clone()),
                ListOf::Instances { service } => Self::ServiceHealth(fold(service)),
                ListOf::Node { node } => Self::NodeHealth(fold(node)),
                ListOf::Sessions => Self::Sessions,
                ListOf::Locks => Self::KvPrefix(String::new()),
                ListOf::Services | ListOf::Nodes { .. } | ListOf::Problems => Self::Catalog,
            },
            // Metadata decides which nodes are included, so a change of a node counts for each of these queries.
            Query::OnNodes { of, .. } => match &**of {
                Query::Services | Query::ServiceChecks { .. } | Query::StateChecks { .. } => Self::Catalog,
                other => other.into(),
            },
        }
    }
}
