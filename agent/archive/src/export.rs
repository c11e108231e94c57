//! Converts the state to the records of an archive, in the order in which Consul writes them.

use std::io::{self, Write};
use std::sync::Arc;

use agent_store::query::{
    AclPolicy, AclRoleRow, AclTokenRow, AutopilotEntry, KvEntry, NodeHealth, PreparedQuery, Session,
};
use agent_store::{Store, Topic};
use bytes::Bytes;
use shared_api::catalog::{Node, Registration};

use super::access_control;
use super::state_file::{Record, StateWriter, TableIndex, kind};

/// The tables whose indexes an archive has. After a restore, Consul's answers for them change.
const TABLES: [&str; 7] = ["checks", "kvs", "nodes", "prepared-queries", "services", "sessions", "tombstones"];

/// The same for access control, if there is any.
const ACL_TABLES: [&str; 3] = ["acl-policies", "acl-roles", "acl-tokens"];

/// The records of a view of the state. They share its memory.
pub struct Export {
    last_index: u64,
    nodes: Vec<NodeHealth>,
    sessions: Vec<Arc<Session>>,
    keys: Vec<Arc<KvEntry>>,
    prepared_queries: Vec<Arc<PreparedQuery>>,
    autopilot: Option<Arc<AutopilotEntry>>,
    acl_tokens: Vec<AclTokenRow>,
    acl_policies: Vec<Arc<AclPolicy>>,
    acl_roles: Vec<AclRoleRow>,
    acl_bootstrap_index: u64,
    unused: Vec<(u8, Bytes)>,
}

impl Export {
    pub fn new(view: &Store) -> Self {
        let all_keys = Topic::KvPrefix(String::new());
        let topics = [Topic::Catalog, Topic::Sessions, all_keys, Topic::PreparedQueries, Topic::Autopilot, Topic::Acl];
        Self {
            last_index: topics.iter().map(|topic| view.index_of(topic)).fold(0, u64::max),
            nodes: view.node_dump(),
            sessions: view.sessions(),
            keys: view.kv_entries(""),
            prepared_queries: view.prepared_queries(),
            autopilot: view.autopilot(),
            acl_tokens: view.acl_tokens(None, None),
            acl_policies: view.acl_policies(),
            acl_roles: view.acl_roles(None),
            acl_bootstrap_index: view.acl_bootstrap_index(),
            unused: view.unused_records().cloned().collect(),
        }
    }

    /// The index of the last change.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// Writes `state.bin`, which is the same each time.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = StateWriter::new(out, self.last_index)?;
        for NodeHealth { node, services, checks } in &self.nodes {
            let with = |service, check| {
                Record::Registration(Box::new(Registration { service, check, ..Node::from(&**node).into() }))
            };
            out.write(&with(None, None))?;
            for service in services {
                out.write(&with(Some((&**service).into()), None))?;
            }
            for check in checks {
                out.write(&with(None, Some((&**check).into())))?;
            }
        }
        let unused = |is_index: bool| {
            let records = self.unused.iter().filter(move |(kind, _)| (*kind == kind::TABLE_INDEX) == is_index);
            records.map(|(kind, value)| Record::Other(*kind, value.clone()))
        };
        for session in &self.sessions {
            out.write(&Record::Session((&**session).into()))?;
        }
        for entry in &self.keys {
            out.write(&Record::Key((&**entry).into()))?;
        }
        for query in &self.prepared_queries {
            out.write(&Record::PreparedQuery(Box::new((&**query).into())))?;
        }
        if let Some(entry) = &self.autopilot {
            out.write(&Record::Autopilot((&**entry).into()))?;
        }
        for token in &self.acl_tokens {
            out.write(&Record::AclToken(Box::new(token.into())))?;
        }
        for policy in &self.acl_policies {
            out.write(&Record::AclPolicy((&**policy).into()))?;
        }
        for role in &self.acl_roles {
            out.write(&Record::AclRole(role.into()))?;
        }
        // The indexes come last, because reading other records changes them.
        for record in unused(false) {
            out.write(&record)?;
        }
        for table in TABLES {
            out.write(&Record::TableIndex(TableIndex { key: table.to_owned(), value: self.last_index }))?;
        }
        if !self.acl_policies.is_empty() || !self.acl_tokens.is_empty() {
            for table in ACL_TABLES {
                out.write(&Record::TableIndex(TableIndex { key: table.to_owned(), value: self.last_index }))?;
            }
        }
        if self.acl_bootstrap_index > 0 {
            let key = access_control::BOOTSTRAP_INDEX.to_owned();
            out.write(&Record::TableIndex(TableIndex { key, value: self.acl_bootstrap_index }))?;
        }
        for record in unused(true) {
            out.write(&record)?;
        }
        Ok(())
    }
}
