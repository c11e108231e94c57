//! Converts the state to the records of an archive, in the order in which Consul writes them.

use std::io::{self, Write};
use std::sync::Arc;

use agent_state_file::{Record, StateWriter, TableIndex, decode_record, kind};
use agent_store::history::HistoryRecord;
use agent_store::query::{
    AclPolicy, AclRoleRow, AclTokenRow, AutopilotEntry, KvEntry, NodeHealth, PreparedQuery, Session,
};
use agent_store::{Store, Topic};
use bytes::Bytes;
use shared_api::ca::Authority;
use shared_api::catalog::{Node, Registration};
use shared_api::coordinate::CoordinateEntry;
use shared_api::kv::KvPair;
use shared_api::login::{AuthMethod, BindingRule};

use super::{access_control, ca};

/// The tables for which every exported archive has an index record. Each gets the archive's last index, so that
/// Consul's answers for these tables change after a restore.
const TABLES: [&str; 7] = ["checks", "kvs", "nodes", "prepared-queries", "services", "sessions", "tombstones"];

/// The tables of ACLs whose indexes an archive has, if there are any ACLs.
const ACL_TABLES: [&str; 5] = ["acl-auth-methods", "acl-binding-rules", "acl-policies", "acl-roles", "acl-tokens"];

/// The tables of the CA whose indexes an archive has, if there is a CA.
const CA_TABLES: [&str; 3] = ["connect-ca-builtin", "connect-ca-config", "connect-ca-roots"];

/// The key of a tombstone which says that the trash is off. Consul and earlier releases discard it.
pub(crate) const TRASH_OFF_KEY: &str = "quorate/trash-off";

/// The records of a view of the state, ready to be written. They share the view's memory.
pub struct Export {
    last_index: u64,
    nodes: Vec<NodeHealth>,
    coordinates: Vec<CoordinateEntry>,
    sessions: Vec<Arc<Session>>,
    keys: Vec<Arc<KvEntry>>,
    history: Vec<HistoryRecord>,
    is_trash_off: bool,
    prepared_queries: Vec<Arc<PreparedQuery>>,
    autopilot: Option<Arc<AutopilotEntry>>,
    acl_tokens: Vec<AclTokenRow>,
    acl_policies: Vec<Arc<AclPolicy>>,
    acl_roles: Vec<AclRoleRow>,
    acl_bootstrap_index: u64,
    auth_methods: Vec<Arc<AuthMethod>>,
    binding_rules: Vec<Arc<BindingRule>>,
    authority: Option<Arc<Authority>>,
    unused: Vec<(u8, Bytes)>,
}

impl Export {
    pub fn new(view: &Store) -> Self {
        let all_keys = Topic::KvPrefix(String::new());
        let topics = [
            Topic::Catalog,
            Topic::Coordinates,
            Topic::Sessions,
            all_keys,
            Topic::KvHistory,
            Topic::PreparedQueries,
            Topic::Autopilot,
            Topic::Acl,
            Topic::Ca,
        ];
        let authority = view.authority().1.cloned();
        // If the state has a CA, leave out the CA records that were kept from a restored archive, since that CA has
        // replaced them.
        let is_current = |(kind, value): &&(u8, Bytes)| match *kind {
            _ if authority.is_none() => true,
            kind::TABLE_INDEX => {
                !matches!(decode_record(*kind, value), Ok(Record::TableIndex(it)) if CA_TABLES.contains(&&*it.key))
            }
            kind => !kind::CA.contains(&kind),
        };
        Self {
            last_index: topics.iter().map(|topic| view.index_of(topic)).fold(0, u64::max),
            nodes: view.node_dump(),
            coordinates: view.coordinates(),
            sessions: view.sessions(),
            keys: view.kv_entries(""),
            // The index record of the key history is left out, since a restore gives every answer a new index anyway.
            history: view.history_records().filter(|record| !matches!(record, HistoryRecord::Index(_))).collect(),
            is_trash_off: view.is_trash_off(),
            prepared_queries: view.prepared_queries(),
            autopilot: view.autopilot(),
            acl_tokens: view.acl_tokens(None, None),
            acl_policies: view.acl_policies(),
            acl_roles: view.acl_roles(None),
            acl_bootstrap_index: view.acl_bootstrap_index(),
            auth_methods: view.auth_methods(),
            binding_rules: view.binding_rules(""),
            unused: view.unused_records().filter(is_current).cloned().collect(),
            authority,
        }
    }

    /// The index of the last change.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// Writes `state.bin`. Repeated calls write the same bytes.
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
        for batch in self.coordinates.chunks(1) {
            out.write(&Record::Other(kind::COORDINATES, agent_codec::encode(batch).into()))?;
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
        for record in &self.history {
            out.write(&Record::History(agent_codec::encode(&record).into()))?;
        }
        if self.is_trash_off {
            let key = TRASH_OFF_KEY.to_owned().into();
            out.write(&Record::Tombstone(KvPair { key, modify_index: 1, ..KvPair::default() }))?;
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
        let methods = self.auth_methods.iter().map(|method| Record::AuthMethod((**method).clone()));
        let rules = self.binding_rules.iter().map(|rule| Record::BindingRule((**rule).clone()));
        let ca = self.authority.as_deref().into_iter().flat_map(ca::records);
        // The table indexes come last, because Consul changes them while it restores the other records.
        for record in methods.chain(rules).chain(ca).chain(unused(false)).chain(unused(true)) {
            out.write(&record)?;
        }
        let has_acls = !self.acl_policies.is_empty() || !self.acl_tokens.is_empty();
        let mut tables = TABLES.to_vec();
        if has_acls {
            tables.extend(ACL_TABLES);
        }
        if self.authority.is_some() {
            tables.extend(CA_TABLES);
        }
        for table in tables {
            out.write(&Record::TableIndex(TableIndex { key: table.to_owned(), value: self.last_index }))?;
        }
        if self.acl_bootstrap_index > 0 {
            let key = access_control::BOOTSTRAP_INDEX.to_owned();
            out.write(&Record::TableIndex(TableIndex { key, value: self.acl_bootstrap_index }))?;
        }
        Ok(())
    }
}
