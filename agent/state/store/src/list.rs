//! Queries for pages of lists, and their answers. `list_query` answers them.
//!
//! Filters and orders name the fields of [`shared_lists::rows`]. Queries and answers are sent between agents, so the
//! names of their variants and fields stay, and a new field needs a default.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_events::MemberStatus;
use shared_lists::health;
use shared_lists::rows::check::CheckRow;
use shared_lists::rows::instance::{Checks, InstanceRow};
use shared_lists::rows::key::{Entry, KeyRow};
use shared_lists::rows::node::{NodeRow, Presence, Program};
use shared_lists::rows::service::ServiceRow;
use shared_lists::rows::session::SessionRow;
use shared_time::WallTime;

use super::record::{Check, CheckStatus, InstanceHealth, Node, NodeHealth, Service, Session};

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

/// A member of the gossip pool that is a server, is not alive, or runs another program or version than most.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ListedMember {
    pub name: String,
    pub address: String,
    pub status: MemberStatus,
    pub is_server: bool,
    /// The member's program and version, such as `Consul 1.8.7`.
    pub build: String,
    /// A server's role in Raft, as the asking agent shows it.
    #[serde(default)]
    pub role: Option<String>,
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

    pub(super) fn add(&mut self, status: CheckStatus) {
        *self.of(status) += 1;
    }

    pub(super) fn of(&mut self, status: CheckStatus) -> &mut u32 {
        match status {
            CheckStatus::Passing => &mut self.passing,
            CheckStatus::Warning => &mut self.warning,
            CheckStatus::Critical => &mut self.critical,
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.passing += other.passing;
        self.warning += other.warning;
        self.critical += other.critical;
    }
}

impl From<HealthCounts> for health::HealthCounts {
    fn from(HealthCounts { passing, warning, critical }: HealthCounts) -> Self {
        Self { passing: passing as usize, warning: warning as usize, critical: critical as usize, other: 0 }
    }
}

/// The catalog takes a status that Consul does not define for a warning.
impl From<health::HealthCounts> for HealthCounts {
    fn from(counts: health::HealthCounts) -> Self {
        let narrow = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let warning = narrow(counts.warning + counts.other);
        Self { passing: narrow(counts.passing), warning, critical: narrow(counts.critical) }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedService {
    pub name: String,
    pub tags: Vec<String>,
    /// The service's instances, counted by status. Only instances on the nodes that the filter selects are counted.
    pub counts: HealthCounts,
    /// How many of the instances that count as warning have a status that Consul does not define.
    #[serde(default)]
    pub other: u32,
}

impl ListedService {
    pub fn health_counts(&self) -> health::HealthCounts {
        let warning = self.counts.warning.saturating_sub(self.other) as usize;
        health::HealthCounts { warning, other: self.other as usize, ..self.counts.into() }
    }

    pub fn row(&self) -> ServiceRow<'_> {
        ServiceRow { name: &self.name, tags: &self.tags, counts: Some(self.health_counts()) }
    }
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

impl ListedNode {
    /// The row without what only the store or the asking agent knows: services, registration, role and maintenance.
    pub fn row(&self) -> NodeRow<'_> {
        let kind = if self.is_server { "server" } else { "client" };
        let member = |status| Presence::Member { status, kind, program: Program::Named(&self.build) };
        NodeRow {
            name: &self.name,
            address: &self.address,
            id: self.node.as_ref().map(|node| &*node.fields.id),
            presence: self.status.map_or(Presence::NoAgent, member),
            meta: self.node.as_ref().map(|node| &node.fields.meta),
            locality: self.node.as_ref().and_then(|node| node.fields.locality.as_deref()),
            checks: Some(self.checks.into()),
            ..NodeRow::default()
        }
    }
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

impl ListedKey {
    pub fn row<'a>(&'a self, folder: &'a str) -> KeyRow<'a> {
        KeyRow { folder, key: &self.key, entry: self.entry.map(Entry::from) }
    }
}

impl From<ListedEntry> for Entry {
    fn from(ListedEntry { bytes, flags, modify_index }: ListedEntry) -> Self {
        Self { bytes, flags, modify_index }
    }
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

pub fn check_row(check: &Check) -> CheckRow<'_> {
    let fields = &check.fields;
    CheckRow {
        node: &check.node,
        id: &fields.id,
        name: &fields.name,
        service: &check.service_name,
        status: fields.status_text(),
        output: &fields.output,
    }
}

pub fn instance_row<'a>(node: &'a Node, service: &'a Service, checks: &'a dyn Checks) -> InstanceRow<'a> {
    let node = &node.fields;
    let service = &service.fields;
    InstanceRow {
        service: &service.name,
        node: &node.name,
        id: &service.id,
        address: Some(if service.address.is_empty() { &node.address } else { &service.address }),
        port: service.port.into(),
        tags: &service.tags,
        meta: Some(&service.meta),
        node_meta: Some(&node.meta),
        locality: service.options.locality.as_deref().or(node.locality.as_deref()),
        checks,
    }
}

/// `id` is the session's ID as text, and `keys` are those that it holds.
pub fn session_row<'a>(session: &'a Session, id: &'a str, keys: Vec<&'a str>) -> SessionRow<'a> {
    let fields = &session.fields;
    SessionRow {
        id,
        name: &fields.name,
        node: &fields.node,
        ttl: &fields.ttl,
        behavior: fields.behavior.as_str(),
        checks: fields.check_ids().collect(),
        keys: Some(keys),
        create_index: session.create_index,
    }
}

impl Checks for InstanceHealth {
    fn each<'a>(&'a self, see: &mut dyn FnMut(CheckRow<'a>)) {
        self.checks.iter().for_each(|check| see(check_row(check)));
    }
}
