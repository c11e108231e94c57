//! Converts the state of an archive into the pieces of a restore.
//!
//! [`convert`] runs twice: first to check every record before anything changes, then to send the pieces. Tombstones
//! and the coordinates of members are left out, because a restore raises all indexes anyway and agents measure the latter.

use std::collections::HashSet;
use std::io::Read;

use agent_state_file::{Record, RecordError, StateError, StateReader, TableIndex, kind};
use agent_store::history::HistoryRecord;
use agent_store::query::{AclPolicy, Check, KvEntry, Node, PreparedQuery, Service, Session};
use agent_store::{InvalidRecord, PieceWriter, SERF_HEALTH};
use bytes::Bytes;
use shared_api::catalog::Registration;
use shared_api::coordinate::CoordinateEntry;
use shared_api::encoding::ByteString;
use shared_api::health::HealthCheck;
use shared_api::kv::KvPair;
use uuid::Uuid;

use super::access_control;
use super::export::TRASH_OFF_KEY;

/// The size of a piece of a restore. A piece ends with the record that takes it beyond this size.
const PIECE_BYTES: usize = 1 << 20;

/// The contents of an archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The size of `state.bin`, from which the archive was read.
    pub size: u64,
    pub last_index: u64,
    /// The IDs of the sessions in the archive. A lock held by any other session is released on import, since nothing
    /// would ever end that session.
    sessions: HashSet<Uuid>,
    pub unused: Unused,
    /// The number of ACL records in the archive.
    pub access_control: u64,
    pub is_trash_off: bool,
}

/// The numbers of records that this version keeps for Consul and does not use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unused {
    /// The number of legacy tokens and policies, from Consul before 1.4.
    pub access_control: u64,
    /// The number of tokens, policies and roles that have no effect because ACLs are disabled in this cluster.
    pub switched_off: u64,
    /// Config entries and intentions.
    pub service_mesh: u64,
    /// Keys whose names are no UTF-8 text.
    pub keys: u64,
    /// Nodes, services and checks that were imported from other clusters, and prepared queries that name them.
    pub of_peers: u64,
}

impl Unused {
    /// A warning for the operator about the records that have no effect. `None` if there is nothing to say.
    pub fn warning(&self) -> Option<String> {
        let mut parts = Vec::new();
        if self.access_control > 0 {
            parts.push(format!(
                "this version does not use tokens and policies of Consul before 1.4 ({} records): their clients are refused",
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
        if self.of_peers > 0 {
            parts.push(format!(
                "it does not show the nodes and services of peered clusters, nor prepared queries with a peer or failover targets ({} records)",
                self.of_peers
            ));
        }
        if parts.is_empty() {
            return None;
        }
        Some(format!("{}. The next snapshot will contain them again.", parts.join("; ")))
    }
}

/// Reads the `state.bin` of an archive, and calls `send` with each piece of the restore, in order. In the second run,
/// `known` must be the contents that the first run returned.
pub fn convert(
    mut input: impl Read,
    known: &Contents,
    mut send: impl FnMut(Bytes) -> Result<(), StateError>,
) -> Result<Contents, StateError> {
    import(&mut input, known, &mut send, &mut |_, _| {})
}

/// Reads the `state.bin` of an archive as a restore would, but discards the pieces. Calls `visit` with each record, the
/// name of its type and its size.
pub fn survey(input: &mut dyn Read, visit: &mut dyn FnMut(&Record, String, usize)) -> Result<Contents, StateError> {
    import(input, &Contents::default(), &mut |_| Ok(()), &mut |record, reader| {
        visit(record, reader.type_name(), 1 + reader.value().len());
    })
}

type Visitor<'a> = dyn FnMut(&Record, &StateReader<&mut dyn Read>) + 'a;

fn import(
    input: &mut dyn Read,
    known: &Contents,
    send: &mut dyn FnMut(Bytes) -> Result<(), StateError>,
    visit: &mut Visitor<'_>,
) -> Result<Contents, StateError> {
    let mut input = Counted { input, length: 0 };
    let mut reader = StateReader::<&mut dyn Read>::new(&mut input)?;
    let contents = Contents { last_index: reader.last_index(), ..Contents::default() };
    let mut import =
        Import { known, contents, nodes: HashSet::new(), members: HashSet::new(), pieces: PieceWriter::default() };
    while let Some(record) = reader.next_record()? {
        visit(&record, &reader);
        import.add(record, reader.value()).map_err(|refusal| reader.error(RecordError::Invalid(refusal.into())))?;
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

/// Why the store cannot take a record.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(transparent)]
    Decode(#[from] agent_codec::DecodeError),
    #[error(transparent)]
    Invalid(#[from] InvalidRecord),
    #[error("a node has no name")]
    UnnamedNode,
}

struct Import<'a> {
    known: &'a Contents,
    contents: Contents,
    /// The names of the nodes added so far. Each node occurs in several records.
    nodes: HashSet<String>,
    /// The names of the nodes that have an agent.
    members: HashSet<String>,
    pieces: PieceWriter,
}

impl Import<'_> {
    fn add(&mut self, record: Record, value: &[u8]) -> Result<(), Refusal> {
        match record {
            Record::Registration(registration) if !registration.peer_name.is_empty() => {
                self.keep(kind::REGISTRATION, value)
            }
            Record::Registration(registration) => self.register(*registration)?,
            Record::Key(entry) => self.add_key(entry, value)?,
            Record::History(encoded) => self.pieces.history(agent_codec::decode::<HistoryRecord>(&encoded)?),
            Record::Session(session) => {
                let session = Session::try_from(session)?;
                self.see(session.create_index, session.modify_index);
                self.contents.sessions.insert(session.fields.id);
                self.pieces.session(&session);
            }
            Record::PreparedQuery(query) if query.service.needs_peering() => self.keep(kind::PREPARED_QUERY, value),
            Record::PreparedQuery(query) => {
                let query = PreparedQuery::try_from(*query)?;
                self.see(query.create_index, query.modify_index);
                self.pieces.prepared_query(&query);
            }
            Record::Autopilot(autopilot) => self.pieces.autopilot(&autopilot.into()),
            Record::TableIndex(index)
                if index.key == access_control::BOOTSTRAP_INDEX && self.contents.access_control > 0 =>
            {
                self.pieces.acl_indexes(index.value);
            }
            Record::TableIndex(index) if is_used(&index) => {}
            Record::AclToken(token) if access_control::is_known_kind(&token) => {
                let token = access_control::to_token(*token)?;
                self.see_access_control(token.create_index, token.modify_index);
                self.pieces.acl_token(&token);
            }
            Record::AclPolicy(policy) if access_control::has_present_syntax(&policy) => {
                let policy = AclPolicy::try_from(policy)?;
                self.see_access_control(policy.create_index, policy.modify_index);
                self.pieces.acl_policy(&policy);
            }
            Record::AclRole(role) => {
                let role = access_control::to_role(role)?;
                self.see_access_control(role.create_index, role.modify_index);
                self.pieces.acl_role(&role);
            }
            Record::AuthMethod(method) => {
                self.see_access_control(method.create_index, method.modify_index);
                self.pieces.auth_method(&method);
            }
            Record::BindingRule(rule) => {
                self.see_access_control(rule.create_index, rule.modify_index);
                self.pieces.binding_rule(&rule);
            }
            Record::CaRoot(_) => self.keep(kind::CA_ROOT, value),
            Record::CaKey(_) => self.keep(kind::CA_KEY, value),
            Record::CaConfig(_) => self.keep(kind::CA_CONFIG, value),
            Record::AclToken(_) => self.keep(kind::ACL_TOKEN, value),
            Record::AclPolicy(_) => self.keep(kind::ACL_POLICY, value),
            Record::TableIndex(_) => self.keep(kind::TABLE_INDEX, value),
            Record::Other(kind::COORDINATES, _) => self.add_coordinates(value),
            Record::Tombstone(entry) if entry.key.0 == TRASH_OFF_KEY.as_bytes() && entry.modify_index == 1 => {
                self.contents.is_trash_off = true;
                self.pieces.trash_off();
            }
            Record::Tombstone(_) | Record::Other(kind::UNFINISHED_WRITES, _) => {}
            Record::Other(kind, _) => self.keep(kind, value),
        }
        Ok(())
    }

    /// Notes the indexes of a record, since later entries of the log must have higher ones.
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
            kind::REGISTRATION | kind::PREPARED_QUERY => unused.of_peers += 1,
            kind if kind::ACCESS_CONTROL.contains(&kind) => unused.access_control += 1,
            kind if kind::SERVICE_MESH.contains(&kind) => unused.service_mesh += 1,
            _ => {}
        }
        self.pieces.unused(kind, &Bytes::copy_from_slice(value));
    }

    fn add_key(&mut self, entry: KvPair<ByteString>, value: &[u8]) -> Result<(), Refusal> {
        self.see(entry.create_index, entry.modify_index);
        let Some(entry) = entry.into_text() else {
            self.keep(kind::KEY, value);
            return Ok(());
        };
        let mut entry = KvEntry::try_from(entry)?;
        entry.session = entry.session.filter(|session| self.known.sessions.contains(session));
        self.pieces.key(&entry);
        Ok(())
    }

    /// Adds the coordinates of external nodes. Consul: they follow the nodes, and invalid ones are skipped.
    fn add_coordinates(&mut self, value: &[u8]) {
        for entry in agent_codec::decode::<Vec<CoordinateEntry>>(value).unwrap_or_default() {
            let node = entry.node.to_lowercase();
            let is_external = self.nodes.contains(&node) && !self.members.contains(&node);
            if is_external && entry.segment.is_empty() {
                self.pieces.coordinate(&entry);
            }
        }
    }

    fn register(&mut self, registration: Registration) -> Result<(), Refusal> {
        self.see(registration.create_index, registration.modify_index);
        let name = &registration.node;
        if name.is_empty() {
            return Err(Refusal::UnnamedNode);
        }
        if self.nodes.insert(name.to_lowercase()) {
            self.pieces.node(&Node::from(registration.to_node()));
        }
        if let Some(service) = registration.service {
            let service = Service::from_consul(service, name)?;
            self.see(service.create_index, service.modify_index);
            self.pieces.service(&service);
        }
        for check in registration.check.into_iter().chain(registration.checks.into_iter().flatten()) {
            self.see(check.create_index, check.modify_index);
            let check = Check::from(HealthCheck { node: name.clone(), ..check });
            if check.fields.id == SERF_HEALTH {
                self.members.insert(name.to_lowercase());
            }
            self.pieces.check(&check);
        }
        Ok(())
    }
}

/// Whether a table index in the archive belongs to a table that this version has too.
fn is_used(index: &TableIndex) -> bool {
    let names = [
        "acl-auth-methods",
        "acl-binding-rules",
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
    // Consul 1.13 put the prefix `peer.~:` before the names of the local catalog's indexes.
    index.key.starts_with("peer.~:")
        || names.contains(&&*index.key)
        || index.key.starts_with("service.")
        || index.key.starts_with("service_kind.")
}
