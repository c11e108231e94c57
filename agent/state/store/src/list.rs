//! Queries for pages of lists, and their answers. `list_query` answers them.
//!
//! Filters have the language of [`shared_text::row_filter`]. An order is the name of a column, with a `-` in front to
//! reverse it. Both are sent between agents, so the names of their variants and fields stay.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_events::MemberStatus;
use shared_time::WallTime;

use super::record::{Check, CheckStatus, InstanceHealth, Node, NodeHealth, Session};

/// Asks for a page of a list.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ListQuery {
    pub of: ListOf,
    pub filter: String,
    pub order: String,
    /// The number of rows to skip before the page.
    pub skip: u32,
    pub rows_max: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ListOf {
    Services,
    Instances {
        service: String,
    },
    /// The nodes of the catalog, combined with what gossip knows about their agents, which the caller supplies.
    Nodes {
        members: Vec<ListedMember>,
        /// The program and version of every member that is not in `members`.
        build: String,
    },
    /// One node with its services and checks.
    Node {
        node: String,
    },
    /// The checks that do not pass, worst first.
    Problems,
    /// The folders and keys directly under a prefix.
    Keys {
        prefix: String,
    },
    Sessions,
    /// The locked keys.
    Locks,
}

/// A member of the gossip pool that is not alive, or that runs another program or version than most.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ListedMember {
    pub name: String,
    pub address: String,
    pub status: MemberStatus,
    pub is_server: bool,
    /// The member's program and version, such as `Consul 1.8.7`.
    pub build: String,
}

/// A page of a list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ListPage {
    /// The number of rows without the filter.
    pub total: u32,
    /// Rows that the filter admits, on all pages.
    pub matched: u32,
    /// The rows that the filter admits, counted by status. For a list of services, their instances are counted.
    pub counts: HealthCounts,
    pub rows: ListRows,
    /// Status changes of the checks in the rows, as far as this server saw them.
    pub histories: Vec<CheckHistory>,
}

/// The status changes of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckHistory {
    pub node: String,
    pub check: String,
    /// The time of the last change in microseconds.
    pub changed_at: i64,
    /// Changes in the last ten minutes.
    pub recent: u32,
}

/// Since when the checks have their status. This is also the body of `/v1/changes/checks`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckAges {
    /// A check that is not listed in `checks` has had its present status at least since this time.
    pub since: WallTime,
    /// The checks with their last status change, newest first.
    pub checks: Vec<CheckAge>,
}

/// The last status change of a check, or its registration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckAge {
    pub node: String,
    #[serde(rename = "CheckID")]
    pub check_id: String,
    pub status: String,
    pub time: WallTime,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ListRows {
    Services(Vec<ListedService>),
    Instances(Vec<InstanceHealth>),
    Nodes(Vec<ListedNode>),
    /// One node with its services and checks. `None` if it does not exist.
    Node(Option<NodeHealth>),
    Problems(Vec<Arc<Check>>),
    Keys(Vec<ListedKey>),
    Sessions(Vec<ListedSession>),
    Locks(Vec<ListedLock>),
}

/// Defines a method of `ListRows` for each kind of list. It returns the rows as a slice, which is empty if the list is
/// of another kind.
macro_rules! rows {
    ($($name:ident: $variant:ident($row:ty),)*) => {
        impl ListRows {
            $(pub fn $name(&self) -> &[$row] {
                if let Self::$variant(rows) = self { rows.as_slice() } else { &[] }
            })*
        }
    };
}

rows! {
    services: Services(ListedService),
    instances: Instances(InstanceHealth),
    nodes: Nodes(ListedNode),
    node: Node(NodeHealth),
    problems: Problems(Arc<Check>),
    keys: Keys(ListedKey),
    sessions: Sessions(ListedSession),
    locks: Locks(ListedLock),
}

impl Default for ListRows {
    fn default() -> Self {
        Self::Services(Vec::new())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCounts {
    pub passing: u32,
    pub warning: u32,
    pub critical: u32,
}

impl HealthCounts {
    pub fn total(self) -> u32 {
        self.passing + self.warning + self.critical
    }

    pub fn worst(self) -> Option<CheckStatus> {
        match self {
            Self { critical: 1.., .. } => Some(CheckStatus::Critical),
            Self { warning: 1.., .. } => Some(CheckStatus::Warning),
            Self { passing: 1.., .. } => Some(CheckStatus::Passing),
            Self { .. } => None,
        }
    }

    pub(super) fn add(&mut self, status: CheckStatus) {
        match status {
            CheckStatus::Passing => self.passing += 1,
            CheckStatus::Warning => self.warning += 1,
            CheckStatus::Critical => self.critical += 1,
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.passing += other.passing;
        self.warning += other.warning;
        self.critical += other.critical;
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedService {
    pub name: String,
    pub tags: Vec<String>,
    /// The service's instances, counted by status. Only instances on the nodes that the filter selects are counted.
    pub counts: HealthCounts,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedNode {
    pub name: String,
    pub address: String,
    /// The node in the catalog. `None` for a member that is not in it.
    pub node: Option<Arc<Node>>,
    /// The member's gossip status. `None` for a node without an agent.
    pub status: Option<MemberStatus>,
    pub is_server: bool,
    pub build: String,
    pub services: u32,
    pub checks: HealthCounts,
}

/// A key, or a folder: then the key ends in `/` and has no entry of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedKey {
    pub key: String,
    /// The key's entry. `None` for a folder.
    pub entry: Option<ListedEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedEntry {
    pub bytes: u64,
    pub flags: u64,
    pub modify_index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedSession {
    pub session: Arc<Session>,
    /// The number of keys that the session holds.
    pub locks: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedLock {
    pub key: String,
    /// The session that holds the lock.
    pub session: Arc<Session>,
}
