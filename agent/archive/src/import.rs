//! Converts the state of an archive into the pieces of a restore.
//!
//! [`convert`] runs twice: first to check every record before anything changes, then to send the pieces. Coordinates
//! and tombstones are left out, because agents measure the former and a restore raises all indexes anyway.

use std::collections::{BTreeMap, HashSet};
use std::io::Read;
use std::time::Duration;

use agent_store::command::{
    AutopilotFields, CheckFields, CheckStatus, NodeFields, PreparedQueryFields, QueriedService, QueryTemplate,
    ServiceCheck, ServiceFields, SessionBehavior, SessionFields,
};
use agent_store::query::{AutopilotEntry, Check, KvEntry, Node, PreparedQuery, Service, Session};
use agent_store::restore::PieceWriter;
use bytes::Bytes;
use uuid::Uuid;

use super::record::{self, KeyEntry, Registration, TableIndex, to_uuid};
use super::state_file::{Record, StateError, StateReader, kind};
use super::{access_control, settings};

/// A piece ends with the record that makes it longer than this.
const PIECE_BYTES: usize = 1 << 20;

/// The contents of an archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The size of `state.bin`, from which the archive was read.
    pub size: u64,
    pub last_index: u64,
    /// Sessions by ID. A lock of another session is released, since nothing would ever end it.
    sessions: HashSet<Uuid>,
    pub unused: Unused,
    /// The number of tokens, policies and roles. Only servers of format 3 read them.
    pub access_control: u64,
}

/// The numbers of records that this version keeps for Consul and does not use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unused {
    /// Authentication methods with their rules and tokens, and tokens and policies of Consul before 1.4.
    pub access_control: u64,
    /// Tokens, policies and roles in a cluster whose access control is off.
    pub switched_off: u64,
    /// Config entries, intentions and certificates.
    pub service_mesh: u64,
    /// Keys whose names are no UTF-8 text.
    pub keys: u64,
}

impl Unused {
    /// The consequences for the operator.
    pub fn warning(&self) -> Option<String> {
        let mut parts = Vec::new();
        if self.access_control > 0 {
            parts.push(format!(
                "this version does not use authentication methods, nor tokens and policies of Consul before 1.4 ({} \
                 records): their clients are refused",
                self.access_control
            ));
        }
        if self.switched_off > 0 {
            parts.push(format!(
                "ACLs are disabled, so the tokens, policies and roles of the snapshot ({}) have no effect",
                self.switched_off
            ));
        }
        if self.service_mesh > 0 {
            parts.push(format!("it does not use the settings of the service mesh ({} records)", self.service_mesh));
        }
        if self.keys > 0 {
            parts.push(format!("it does not show keys whose names are not UTF-8 ({})", self.keys));
        }
        if parts.is_empty() {
            return None;
        }
        Some(format!("{}. The next snapshot will contain them again.", parts.join("; ")))
    }
}

/// Reads the state, and calls `send` with each piece, whose number counts from 0. `known` has the contents as the
/// first run returned them.
pub fn convert(
    input: impl Read,
    known: &Contents,
    mut send: impl FnMut(Bytes) -> Result<(), StateError>,
) -> Result<Contents, StateError> {
    let mut input = Counted { input, length: 0 };
    let mut reader = StateReader::new(&mut input)?;
    let contents = Contents { last_index: reader.last_index(), ..Contents::default() };
    let mut import = Import { known, contents, nodes: HashSet::new(), pieces: PieceWriter::default() };
    while let Some(record) = reader.next_record()? {
        import.add(record, reader.value()).map_err(|reason| reader.error(reason))?;
        if import.pieces.length() > PIECE_BYTES {
            send(import.pieces.take())?;
        }
    }
    if import.pieces.length() > 0 {
        send(import.pieces.take())?;
    }
    let contents = import.contents;
    Ok(Contents { size: input.length, ..contents })
}

struct Counted<R> {
    input: R,
    length: u64,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        let read = self.input.read(into)?;
        self.length += read as u64;
        Ok(read)
    }
}

struct Import<'a> {
    known: &'a Contents,
    contents: Contents,
    /// The nodes so far. Each is in several records.
    nodes: HashSet<String>,
    pieces: PieceWriter,
}

impl Import<'_> {
    fn add(&mut self, record: Record, value: &[u8]) -> Result<(), String> {
        match record {
            Record::Registration(registration) => self.register(*registration)?,
            Record::Key(entry) => self.add_key(entry, value)?,
            Record::Session(session) => {
                let session = to_session(session)?;
                self.see(session.create_index, session.modify_index);
                self.contents.sessions.insert(session.fields.id);
                self.pieces.session(&session);
            }
            Record::PreparedQuery(query) => {
                let query = to_prepared_query(*query)?;
                self.see(query.create_index, query.modify_index);
                self.pieces.prepared_query(&query);
            }
            Record::Autopilot(autopilot) => self.pieces.autopilot(&to_autopilot(autopilot)),
            Record::TableIndex(index)
                if index.key == access_control::BOOTSTRAP_INDEX && self.contents.access_control > 0 =>
            {
                self.pieces.acl_indexes(index.value);
            }
            Record::TableIndex(index) if is_used(&index) => {}
            Record::AclToken(token) if token.is_used() => {
                let token = access_control::to_token(*token)?;
                self.see_access_control(token.create_index, token.modify_index);
                self.pieces.acl_token(&token);
            }
            Record::AclPolicy(policy) if policy.is_used() => {
                let policy = access_control::to_policy(policy)?;
                self.see_access_control(policy.create_index, policy.modify_index);
                self.pieces.acl_policy(&policy);
            }
            Record::AclRole(role) => {
                let role = access_control::to_role(role)?;
                self.see_access_control(role.create_index, role.modify_index);
                self.pieces.acl_role(&role);
            }
            Record::AclToken(_) => self.keep(kind::ACL_TOKEN, value),
            Record::AclPolicy(_) => self.keep(kind::ACL_POLICY, value),
            Record::TableIndex(_) => self.keep(kind::TABLE_INDEX, value),
            Record::Tombstone(_) | Record::Other(kind::COORDINATES | kind::UNFINISHED_WRITES, _) => {}
            Record::Other(kind, _) => self.keep(kind, value),
        }
        Ok(())
    }

    /// Later entries of the log must have higher indexes than these.
    fn see(&mut self, create_index: u64, modify_index: u64) {
        self.contents.last_index = self.contents.last_index.max(create_index).max(modify_index);
    }

    fn see_access_control(&mut self, create_index: u64, modify_index: u64) {
        self.contents.access_control += 1;
        self.see(create_index, modify_index);
    }

    fn keep(&mut self, kind: u8, value: &[u8]) {
        let unused = &mut self.contents.unused;
        match kind {
            kind::KEY => unused.keys += 1,
            kind if kind::ACCESS_CONTROL.contains(&kind) => unused.access_control += 1,
            kind if kind::SERVICE_MESH.contains(&kind) => unused.service_mesh += 1,
            _ => {}
        }
        self.pieces.unused(kind, &Bytes::copy_from_slice(value));
    }

    fn add_key(&mut self, entry: KeyEntry, value: &[u8]) -> Result<(), String> {
        self.see(entry.create_index, entry.modify_index);
        let Some(mut entry) = to_key(entry)? else {
            self.keep(kind::KEY, value);
            return Ok(());
        };
        entry.session = entry.session.filter(|session| self.known.sessions.contains(session));
        self.pieces.key(&entry);
        Ok(())
    }

    fn register(&mut self, registration: Registration) -> Result<(), String> {
        let Registration { node: name, create_index, modify_index, .. } = registration;
        self.see(create_index, modify_index);
        if name.is_empty() {
            return Err("a node has no name".to_owned());
        }
        if self.nodes.insert(name.to_lowercase()) {
            let fields = NodeFields {
                name: name.clone(),
                id: registration.id,
                address: registration.address,
                datacenter: registration.datacenter,
                tagged_addresses: registration.tagged_addresses.unwrap_or_default(),
                meta: registration.node_meta.unwrap_or_default(),
            };
            self.pieces.node(&Node { fields, create_index, modify_index });
        }
        if let Some(service) = registration.service {
            let service = to_service(service, &name)?;
            self.see(service.create_index, service.modify_index);
            self.pieces.service(&service);
        }
        for check in registration.check.into_iter().chain(registration.checks.into_iter().flatten()) {
            self.see(check.create_index, check.modify_index);
            self.pieces.check(&to_check(check, &name));
        }
        Ok(())
    }
}

/// Whether the index belongs to a table of this version.
fn is_used(index: &TableIndex) -> bool {
    let names = [
        "acl-policies",
        "acl-roles",
        "acl-token-bootstrap",
        "acl-tokens",
        "checks",
        "coordinates",
        "kvs",
        "nodes",
        "prepared-queries",
        "services",
        "sessions",
        "tombstones",
    ];
    names.contains(&&*index.key) || index.key.starts_with("service.") || index.key.starts_with("service_kind.")
}

fn to_optional_uuid(text: &str, what: &str) -> Result<Option<Uuid>, String> {
    if text.is_empty() { Ok(None) } else { to_uuid(text, what).map(Some) }
}

/// A number in a range that Consul does not check everywhere.
fn to_number<N: TryFrom<i64>>(number: i64, what: &str, of: &str) -> Result<N, String> {
    N::try_from(number).map_err(|_| format!("the {what} {number} of {of} is out of range: register it again"))
}

pub fn to_service(service: record::Service, node: &str) -> Result<Service, String> {
    let of = format!("service {:?} on node {node:?}", service.id);
    let mut tagged_addresses = BTreeMap::new();
    for (tag, at) in service.tagged_addresses.unwrap_or_default() {
        tagged_addresses.insert(tag, (at.address, to_number(at.port, "port", &of)?));
    }
    let weights = service.weights.unwrap_or(record::Weights { passing: 1, warning: 1 });
    let fields = ServiceFields {
        has_empty_tags: service.tags.as_ref().is_some_and(Vec::is_empty),
        has_empty_meta: service.meta.as_ref().is_some_and(BTreeMap::is_empty),
        id: service.id,
        name: service.service,
        tags: service.tags.unwrap_or_default(),
        address: service.address,
        tagged_addresses,
        meta: service.meta.unwrap_or_default(),
        port: to_number(service.port, "port", &of)?,
        weights: (to_number(weights.passing, "weight", &of)?, to_number(weights.warning, "weight", &of)?),
        options: service.options,
        kind: service.kind,
        proxy: settings::proxy(&service.proxy),
        connect: settings::connect(&service.connect),
    };
    let (create_index, modify_index) = (service.create_index, service.modify_index);
    Ok(Service { node: node.to_owned(), fields, create_index, modify_index })
}

pub fn to_check(check: record::Check, node: &str) -> Check {
    let status = match &*check.status {
        "passing" => CheckStatus::Passing,
        "warning" => CheckStatus::Warning,
        _ => CheckStatus::Critical,
    };
    let fields = CheckFields {
        id: check.check_id,
        name: check.name,
        status,
        notes: check.notes,
        output: check.output,
        service_id: check.service_id,
        kind: check.kind.replace('\0', ""),
        definition: settings::check_definition(&check.definition),
    };
    Check {
        node: node.to_owned(),
        fields,
        service_name: check.service_name,
        service_tags: check.service_tags.unwrap_or_default(),
        create_index: check.create_index,
        modify_index: check.modify_index,
    }
}

/// None: the name of the key is not UTF-8.
pub fn to_key(entry: KeyEntry) -> Result<Option<KvEntry>, String> {
    let Ok(key) = String::from_utf8(entry.key.0.into()) else { return Ok(None) };
    Ok(Some(KvEntry {
        key,
        value: entry.value.unwrap_or_default(),
        flags: entry.flags,
        lock_index: entry.lock_index,
        create_index: entry.create_index,
        modify_index: entry.modify_index,
        session: to_optional_uuid(&entry.session, "session")?,
    }))
}

pub fn to_session(session: shared_api::session::Session) -> Result<Session, String> {
    let check = |check: shared_api::session::ServiceCheck| ServiceCheck { id: check.id, namespace: check.namespace };
    let fields = SessionFields {
        id: to_uuid(&session.id, "session")?,
        name: session.name,
        node: session.node,
        lock_delay: to_duration(session.lock_delay),
        behavior: if session.behavior == "delete" { SessionBehavior::Delete } else { SessionBehavior::Release },
        ttl: session.ttl,
        node_checks: session.node_checks,
        service_checks: session.service_checks.map(|checks| checks.into_iter().map(check).collect()),
        checks: Some(session.checks).filter(|checks| !checks.is_empty()),
    };
    Ok(Session { fields, create_index: session.create_index, modify_index: session.modify_index })
}

pub fn to_prepared_query(query: shared_api::prepared_query::PreparedQuery) -> Result<PreparedQuery, String> {
    let (template, service) = (query.template, query.service);
    let fields = PreparedQueryFields {
        id: to_uuid(&query.id, "prepared query")?,
        name: query.name,
        session: to_optional_uuid(&query.session, "session")?,
        token: query.token,
        template: QueryTemplate {
            kind: template.kind,
            regexp: template.regexp,
            remove_empty_tags: template.remove_empty_tags,
        },
        service: QueriedService {
            service: service.service,
            nearest_n: service.failover.nearest_n,
            datacenters: service.failover.datacenters,
            only_passing: service.only_passing,
            ignore_check_ids: service.ignore_check_ids,
            near: service.near,
            tags: service.tags,
            node_meta: service.node_meta,
            service_meta: service.service_meta,
            connect: service.connect,
        },
        dns_ttl: query.dns.ttl,
    };
    Ok(PreparedQuery { fields, create_index: query.create_index, modify_index: query.modify_index })
}

pub fn to_autopilot(autopilot: record::Autopilot) -> AutopilotEntry {
    let fields = AutopilotFields {
        cleanup_dead_servers: autopilot.cleanup_dead_servers,
        last_contact_threshold: to_duration(autopilot.last_contact_threshold),
        max_trailing_logs: autopilot.max_trailing_logs,
        min_quorum: autopilot.min_quorum,
        server_stabilization_time: to_duration(autopilot.server_stabilization_time),
        redundancy_zone_tag: autopilot.redundancy_zone_tag,
        disable_upgrade_migration: autopilot.disable_upgrade_migration,
        upgrade_version_tag: autopilot.upgrade_version_tag,
    };
    AutopilotEntry { fields, create_index: autopilot.create_index, modify_index: autopilot.modify_index }
}

/// Nanoseconds as Go has them.
fn to_duration(nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}
