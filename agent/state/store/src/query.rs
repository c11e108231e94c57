//! Reads of the state. Those of the catalog are in `catalog_query`, those of access control in `acl/query`.
//!
//! Replies share the store's records. [`Store::index_of`] has the index of a read, by the topic that it belongs to.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::changes::HealthChanges;
use uuid::Uuid;

use super::list::{CheckAges, ListPage, ListQuery};
pub use super::record::{
    AclGrants, AclIdentity, AclLink, AclPolicy, AclRole, AclRoleFields, AclRoleRow, AclToken, AclTokenFields,
    AclTokenRow, AutopilotEntry, Check, InstanceHealth, Joined, KvEntry, Node, NodeHealth, PreparedQuery, Service,
    Session, templated_rules,
};
pub use super::service_summary::InstanceCounts;
use super::viewer::Viewer;
use super::{Store, list_query};

/// Restricts a read to the nodes that have all of this metadata.
pub type NodeMeta = BTreeMap<String, String>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeServices {
    pub node: Arc<Node>,
    pub services: Vec<Arc<Service>>,
}

/// The checks of the nodes on which one has changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChangedChecks {
    /// The nodes whose checks are listed. `None` if those of all nodes are.
    pub nodes: Option<Vec<String>>,
    pub checks: Vec<Arc<Check>>,
}

impl Store {
    /// The index of the last change of any key.
    pub fn kv_index(&self) -> u64 {
        self.kv.index().max(self.index_min())
    }

    pub fn key_count(&self) -> usize {
        self.kv.total().count
    }

    pub fn kv_entry(&self, key: &str) -> Option<Arc<KvEntry>> {
        self.kv.entry(key).cloned()
    }

    pub fn kv_entries(&self, prefix: &str) -> Vec<Arc<KvEntry>> {
        self.kv.list(prefix)
    }

    /// The distinct keys under `prefix`, each cut after the first `separator` behind the prefix.
    pub fn kv_keys(&self, prefix: &str, separator: &str) -> Vec<String> {
        self.kv.keys(prefix, separator, Viewer::ALL)
    }

    /// Like [`Self::kv_keys`]. Hidden keys are removed before the others are cut, so that no folder reveals them.
    pub fn readable_kv_keys(&self, prefix: &str, separator: &str, token: &ReadFilter<'_>) -> Vec<String> {
        self.kv.keys(prefix, separator, Viewer::of(token))
    }

    /// The autopilot configuration. `None` until the first leader has written it.
    pub fn autopilot(&self) -> Option<Arc<AutopilotEntry>> {
        self.autopilot.get().1
    }

    /// All sessions, ordered by ID.
    pub fn sessions(&self) -> Vec<Arc<Session>> {
        self.sessions.all().cloned().collect()
    }

    pub fn session(&self, id: Uuid) -> Option<Arc<Session>> {
        self.sessions.get(&id).cloned()
    }

    /// The sessions of a node, ordered by ID.
    pub fn node_sessions(&self, node: &str) -> Vec<Arc<Session>> {
        self.sessions.on_node(node)
    }

    /// All prepared queries, ordered by ID.
    pub fn prepared_queries(&self) -> Vec<Arc<PreparedQuery>> {
        self.prepared_queries.all().cloned().collect()
    }

    pub fn prepared_query(&self, id: Uuid) -> Option<Arc<PreparedQuery>> {
        self.prepared_queries.get(&id).cloned()
    }

    /// The query that has this ID or name, otherwise the template with the longest prefix of the name.
    pub fn resolve_prepared_query(&self, id_or_name: &str) -> Option<Arc<PreparedQuery>> {
        self.prepared_queries.resolve(id_or_name).cloned()
    }

    /// A page of a list.
    pub fn list(&self, query: &ListQuery) -> ListPage {
        list_query::list(self, Viewer::ALL, query)
    }

    /// A page of a list, as if the state had only the rows that the token may read.
    pub fn readable_list(&self, query: &ListQuery, token: &ReadFilter<'_>) -> ListPage {
        list_query::list(self, Viewer::of(token), query)
    }

    /// The times of the last status changes, as far as this server has applied them.
    pub fn check_ages(&self, is_visible: &dyn Fn(&Check) -> bool) -> CheckAges {
        self.catalog.status_changes.ages(&self.catalog, self.time, is_visible)
    }

    /// The status changes of the last hour, as far as this server has applied them.
    pub fn health_changes(&self) -> HealthChanges {
        self.catalog.status_changes.last_hour(self.time)
    }
}
