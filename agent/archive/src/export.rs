//! Converts the state to the records of an archive, in the order in which Consul writes them.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use agent_store::query::{
    AclPolicy, AclRoleRow, AclTokenRow, AutopilotEntry, Check, KvEntry, Node, NodeHealth, PreparedQuery, Service,
    Session,
};
use agent_store::{Store, Topic};
use bytes::Bytes;

use super::record::{self, Key, KeyEntry, Registration, TableIndex, Texts};
use super::state_file::{Record, StateWriter, kind};
use super::{access_control, settings};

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
            out.write(&registration(node, None, None))?;
            for service in services {
                out.write(&registration(node, Some(from_service(service)), None))?;
            }
            for check in checks {
                out.write(&registration(node, None, Some(from_check(check))))?;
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
            out.write(&Record::Key(from_key(entry)))?;
        }
        for query in &self.prepared_queries {
            out.write(&Record::PreparedQuery(Box::new((&**query).into())))?;
        }
        if let Some(entry) = &self.autopilot {
            out.write(&Record::Autopilot(from_autopilot(entry)))?;
        }
        for token in &self.acl_tokens {
            out.write(&Record::AclToken(Box::new(access_control::from_token(token))))?;
        }
        for policy in &self.acl_policies {
            out.write(&Record::AclPolicy(access_control::from_policy(policy)))?;
        }
        for role in &self.acl_roles {
            out.write(&Record::AclRole(access_control::from_role(role)))?;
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

fn registration(node: &Node, service: Option<record::Service>, check: Option<record::Check>) -> Record {
    let fields = &node.fields;
    Record::Registration(Box::new(Registration {
        address: fields.address.clone(),
        check,
        create_index: node.create_index,
        datacenter: fields.datacenter.clone(),
        id: fields.id.clone(),
        modify_index: node.modify_index,
        node: fields.name.clone(),
        node_meta: none_if_empty(&fields.meta),
        service,
        tagged_addresses: none_if_empty(&fields.tagged_addresses),
        ..Registration::default()
    }))
}

fn none_if_empty(texts: &BTreeMap<String, String>) -> Texts {
    (!texts.is_empty()).then(|| texts.clone())
}

pub fn from_service(service: &Service) -> record::Service {
    let fields = &service.fields;
    let address = |(tag, (address, port)): (&String, &(String, u16))| {
        (tag.clone(), record::ServiceAddress { address: address.clone(), port: i64::from(*port) })
    };
    record::Service {
        address: fields.address.clone(),
        connect: settings::to_archived(&fields.connect),
        create_index: service.create_index,
        options: fields.options.clone(),
        id: fields.id.clone(),
        kind: fields.kind.clone(),
        locally_registered_as_sidecar: false,
        meta: if fields.has_empty_meta { Some(BTreeMap::new()) } else { none_if_empty(&fields.meta) },
        modify_index: service.modify_index,
        port: i64::from(fields.port),
        proxy: settings::to_archived(&fields.proxy),
        service: fields.name.clone(),
        // Consul: agents register an empty map, not none.
        tagged_addresses: Some(fields.tagged_addresses.iter().map(address).collect()),
        tags: (fields.has_empty_tags || !fields.tags.is_empty()).then(|| fields.tags.clone()),
        weights: Some(record::Weights { passing: fields.weights.0.into(), warning: fields.weights.1.into() }),
    }
}

pub fn from_check(check: &Check) -> record::Check {
    let fields = &check.fields;
    record::Check {
        check_id: fields.id.clone(),
        create_index: check.create_index,
        definition: settings::to_archived(&fields.definition),
        modify_index: check.modify_index,
        name: fields.name.clone(),
        node: check.node.clone(),
        notes: fields.notes.clone(),
        output: fields.output.clone(),
        service_id: fields.service_id.clone(),
        service_name: check.service_name.clone(),
        service_tags: (!check.service_tags.is_empty()).then(|| check.service_tags.clone()),
        status: fields.status.as_str().to_owned(),
        kind: fields.kind.clone(),
    }
}

pub fn from_key(entry: &KvEntry) -> KeyEntry {
    KeyEntry {
        create_index: entry.create_index,
        flags: entry.flags,
        key: Key(Bytes::copy_from_slice(entry.key.as_bytes())),
        lock_index: entry.lock_index,
        modify_index: entry.modify_index,
        session: entry.session.map(|session| session.to_string()).unwrap_or_default(),
        value: (!entry.value.is_empty()).then(|| entry.value.clone()),
    }
}

pub fn from_autopilot(entry: &AutopilotEntry) -> record::Autopilot {
    let fields = &entry.fields;
    record::Autopilot {
        cleanup_dead_servers: fields.cleanup_dead_servers,
        create_index: entry.create_index,
        disable_upgrade_migration: fields.disable_upgrade_migration,
        last_contact_threshold: nanos(fields.last_contact_threshold),
        max_trailing_logs: fields.max_trailing_logs,
        min_quorum: fields.min_quorum,
        modify_index: entry.modify_index,
        redundancy_zone_tag: fields.redundancy_zone_tag.clone(),
        server_stabilization_time: nanos(fields.server_stabilization_time),
        upgrade_version_tag: fields.upgrade_version_tag.clone(),
    }
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}
