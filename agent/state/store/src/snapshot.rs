//! The snapshot format: a header, records that each follow their length, and their count.
//!
//! Records are written as the tables are iterated, so a large state needs no second copy. The header has the format of
//! the state. The caller protects the file (checksum, atomic rename).

use std::borrow::Cow::{self, Borrowed};
use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use shared_api::ca::Authority;
use shared_api::coordinate::CoordinateEntry;
use shared_api::login::{AuthMethod, BindingRule};
use uuid::Uuid;

use super::catalog::{Catalog, NodeRow, ServiceRow};
use super::history::{HistoryRecord, Ledger, TrashRecord};
use super::kv::{Kv, Tombstone};
use super::modify_index::{NodeIndexes, ServiceIndexes, TableIndexes};
use super::name::{Name, fold};
use super::node_checks::NodeChecks;
use super::past_deletions::PastDeletions;
use super::record::{
    AclPolicy, AclRole, AclToken, AutopilotEntry, Check, KvEntry, Node, PreparedQuery, Service, Session,
};
use super::staged::{Progress, Restored, Staged};
use super::write_results::{Detail, LastWrite};
use super::{FORMAT, Format, LoadError, Store};

/// The first state format whose snapshots may include [`PastDeletions`]. Servers that read this format but do not know
/// that field skip it.
const PAST_DELETIONS_FORMAT: Format = Format(6);

const MAGIC: [u8; 8] = *b"QRTSTORE";

/// Maximum length of a record. Far above the limit of a value, because earlier versions allowed longer ones.
const RECORD_LEN_MAX: usize = 1 << 30;

/// How the records of a state contradict each other or their file.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    #[error("unknown file header")]
    Header,
    #[error("{present} of {written} records are present")]
    Count { present: u64, written: u64 },
    #[error("a record at the wrong place")]
    Misplaced,
    #[error("indexes of an unknown service: {0}")]
    IndexesWithoutService(String),
    #[error("a service on an unknown node: {0}")]
    ServiceWithoutNode(String),
    #[error("a check on an unknown node: {0}")]
    CheckWithoutNode(String),
}

/// Why one record cannot be read. The texts are predicates, which follow the word "record" in the full error.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error("has a length of {0} bytes")]
    Length(usize),
    #[error("does not decode: {0}")]
    Decode(agent_codec::DecodeError),
}

impl From<RecordError> for LoadError {
    fn from(fault: RecordError) -> Self {
        Self::Record { position: None, fault }
    }
}

/// One record of a snapshot. When it is written, it borrows from the tables.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Record<'a> {
    /// The latest time of an entry, in microseconds.
    Time(i64),
    Tables(Cow<'a, TableIndexes>),
    Node(Cow<'a, Node>, NodeIndexes),
    Service(Cow<'a, Service>),
    /// The indexes of a service by its folded name. Follows the services.
    ServiceIndexes(Cow<'a, str>, ServiceIndexes),
    Check(Cow<'a, Check>),
    KvIndexes {
        index: u64,
        /// The highest index of the dropped tombstones.
        dropped_index: u64,
        /// The marks of dropped tombstones. They are no part of a digest.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        past_deletions: Option<PastDeletions>,
    },
    Kv(Cow<'a, KvEntry>),
    /// A deleted key. The tombstones follow the keys, oldest first.
    Tombstone {
        key: Cow<'a, str>,
        index: u64,
        at: i64,
    },
    End {
        records: u64,
    },
    Autopilot(Cow<'a, AutopilotEntry>),
    // The following records were added in format 2.
    /// The index of the table of sessions.
    SessionIndex(u64),
    Session(Cow<'a, Session>),
    /// A key that cannot be locked until this log time, in microseconds.
    LockDelay {
        key: Cow<'a, str>,
        until: i64,
    },
    /// The index of the table of prepared queries.
    PreparedQueryIndex(u64),
    PreparedQuery(Cow<'a, PreparedQuery>),
    Restored(Restored),
    /// A record of a restored archive: Consul's number for its kind, and its bytes.
    Unused(u8, Bytes),
    /// An unfinished restore. The records that follow are those of the staged state.
    Staged(Progress),
    // The following records were added in format 3.
    AclIndexes {
        /// The index of the last change of any ACL table.
        index: u64,
        /// The index of the last ACL bootstrap.
        bootstrap_index: u64,
    },
    AclPolicy(Cow<'a, AclPolicy>),
    AclRole(Cow<'a, AclRole>),
    AclToken(Cow<'a, AclToken>),
    // The following records were added in format 4.
    AuthMethod(Cow<'a, AuthMethod>),
    BindingRule(Cow<'a, BindingRule>),
    /// The built-in CA, with the index of its last change.
    Ca(u64, Cow<'a, Authority>),
    // The following records were added in format 5.
    History(HistoryRecord),
    // The following records were added in format 6.
    ClusterId(Uuid),
    // The following records were added in format 7.
    Writer(u64, LastWrite),
    /// The detailed outcome of a recent write. It is no part of a digest.
    WriteOutcome(Cow<'a, Detail>),
    /// The index of the table of coordinates.
    CoordinateIndex(u64),
    Coordinate(Cow<'a, CoordinateEntry>),
    // The following records were added in format 8.
    Trash(TrashRecord),
    // The following records were added in format 9.
    Ledger(Arc<Ledger>),
}

#[derive(Default)]
struct Records<W> {
    out: W,
    count: u64,
    buffer: Vec<u8>,
}

impl<W: Write> Records<W> {
    fn write(&mut self, record: &Record<'_>) -> io::Result<()> {
        self.buffer.clear();
        agent_codec::append(record, &mut self.buffer);
        let len = u32::try_from(self.buffer.len()).map_err(io::Error::other)?;
        self.out.write_all(&len.to_le_bytes())?;
        self.out.write_all(&self.buffer)?;
        self.count += 1;
        Ok(())
    }
}

pub(super) fn dump(store: &Store, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(&MAGIC)?;
    let format = u16::try_from(store.format.0).map_err(io::Error::other)?;
    out.write_all(&format.to_le_bytes())?;
    let mut records = Records { out, count: 0, buffer: Vec::new() };
    for_each_record(store, &mut |record| records.write(record))?;
    let count = records.count;
    records.write(&Record::End { records: count })?;
    records.out.flush()
}

type Sink<'a, E> = dyn FnMut(&Record<'_>) -> Result<(), E> + 'a;

/// Calls `write` for each record of a snapshot, except the final `End` record.
pub(super) fn for_each_record<E>(store: &Store, write: &mut Sink<'_, E>) -> Result<(), E> {
    dump_tables(store, write)?;
    let Some(staged) = &store.staged else { return Ok(()) };
    write(&Record::Staged(staged.progress))?;
    dump_tables(&staged.store, write)
}

fn dump_tables<E>(store: &Store, write: &mut Sink<'_, E>) -> Result<(), E> {
    // The pattern has no `..`, so that a new table does not compile until it is in snapshots and digests.
    let Store {
        time,
        catalog,
        kv,
        autopilot,
        sessions,
        prepared_queries,
        acl,
        ca,
        restored,
        unused,
        staged: _,
        format,
        cluster_id,
        write_results,
    } = store;
    write(&Record::Time(*time))?;
    write(&Record::Tables(Borrowed(&catalog.indexes)))?;
    for row in catalog.nodes.values() {
        write(&Record::Node(Borrowed(&row.node), row.indexes))?;
        for service in row.services.values() {
            write(&Record::Service(Borrowed(service)))?;
        }
        for check in row.checks.values() {
            write(&Record::Check(Borrowed(check)))?;
        }
    }
    for (name, row) in &catalog.services {
        write(&Record::ServiceIndexes(Borrowed(name), row.indexes))?;
    }
    if catalog.coordinates.index > 0 {
        write(&Record::CoordinateIndex(catalog.coordinates.index))?;
    }
    for entry in catalog.coordinates.by_node.values() {
        write(&Record::Coordinate(Borrowed(entry)))?;
    }
    let (index, dropped_index) = kv.indexes();
    let has_past_deletions = *format >= PAST_DELETIONS_FORMAT && !kv.past_deletions.is_anywhere(dropped_index);
    let past_deletions = has_past_deletions.then(|| kv.past_deletions.clone());
    write(&Record::KvIndexes { index, dropped_index, past_deletions })?;
    for entry in kv.entries() {
        write(&Record::Kv(Borrowed(entry)))?;
    }
    for Tombstone { key, index, at } in kv.tombstones() {
        write(&Record::Tombstone { key: Borrowed(key), index: *index, at: *at })?;
    }
    if let Some(entry) = autopilot.entry() {
        write(&Record::Autopilot(Borrowed(entry)))?;
    }
    if *format >= Format(2) {
        write(&Record::SessionIndex(sessions.index()))?;
        for session in sessions.all() {
            write(&Record::Session(Borrowed(session)))?;
        }
        for (key, until) in kv.delays.iter() {
            write(&Record::LockDelay { key: Borrowed(key), until })?;
        }
        write(&Record::PreparedQueryIndex(prepared_queries.index()))?;
        for query in prepared_queries.all() {
            write(&Record::PreparedQuery(Borrowed(query)))?;
        }
    }
    if *restored != Restored::default() {
        write(&Record::Restored(*restored))?;
    }
    for (kind, value) in unused {
        write(&Record::Unused(*kind, value.clone()))?;
    }
    if *format >= Format(3) {
        acl.records().try_for_each(|record| write(&record))?;
    }
    kv.history.former_trash.records().try_for_each(|record| write(&Record::Trash(record)))?;
    if let Some(ledger) = &kv.history.ledger {
        write(&Record::Ledger(Arc::clone(ledger)))?;
    }
    if let Some((index, authority)) = ca {
        write(&Record::Ca(*index, Borrowed(authority)))?;
    }
    if let Some(id) = cluster_id {
        write(&Record::ClusterId(*id))?;
    }
    write_results.writers().try_for_each(|(writer, last)| write(&Record::Writer(writer, last)))?;
    write_results.saved_details().try_for_each(|detail| write(&Record::WriteOutcome(Borrowed(detail))))?;
    store.history_records().try_for_each(|record| write(&Record::History(record)))
}

/// Reads the header of a snapshot. Returns whether its records have the old positional encoding, and the state's
/// format.
fn read_header(mut input: impl Read) -> Result<(bool, u16), LoadError> {
    let mut magic = [0; MAGIC.len()];
    input.read_exact(&mut magic)?;
    if magic != MAGIC && magic != agent_legacy::state::MAGIC {
        return Err(LoadError::Damaged(Damage::Header));
    }
    let mut format = [0; 2];
    input.read_exact(&mut format)?;
    let format = u16::from_le_bytes(format);
    if !(1..=FORMAT).contains(&u32::from(format)) {
        return Err(LoadError::Format(format));
    }
    Ok((magic != MAGIC, format))
}

pub(super) fn load(mut input: &mut dyn Read) -> Result<Store, LoadError> {
    let (is_positional, format) = read_header(&mut input)?;
    let mut buffer = Vec::new();
    if !is_positional {
        return load_records(format, || read_record(&mut input, &mut buffer));
    }
    input.read_to_end(&mut buffer)?;
    let mut records = upgrade(&buffer)?;
    load_records(format, || records.next().ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?)
}

fn load_records(format: u16, mut next: impl FnMut() -> Result<Record<'static>, LoadError>) -> Result<Store, LoadError> {
    let format = Format(format.into());
    let mut store = Store { format, ..Store::default() };
    let mut staged: Option<Staged> = None;
    let mut count = 0;
    loop {
        let record = next().map_err(|error| match error {
            LoadError::Record { fault, .. } => LoadError::Record { position: Some(count), fault },
            error => error,
        })?;
        match record {
            Record::End { records } if records == count => {
                store.staged = staged.map(Box::new);
                return Ok(store);
            }
            Record::End { records } => {
                return Err(LoadError::Damaged(Damage::Count { present: count, written: records }));
            }
            Record::Staged(progress) => staged = Some(Staged { progress, store: Store { format, ..Store::default() } }),
            record => {
                staged
                    .as_mut()
                    .map_or(&mut store, |staged| &mut staged.store)
                    .put(record)
                    .map_err(LoadError::Damaged)?;
            }
        }
        count += 1;
    }
}

/// Reads a record with its length.
pub(super) fn read_record(mut input: impl Read, buffer: &mut Vec<u8>) -> Result<Record<'static>, LoadError> {
    let mut len = [0; 4];
    input.read_exact(&mut len)?;
    let len = u32::from_le_bytes(len) as usize;
    if len > RECORD_LEN_MAX {
        return Err(RecordError::Length(len).into());
    }
    // The buffer grows as bytes arrive, so that a damaged length allocates nothing.
    buffer.clear();
    if input.take(len as u64).read_to_end(buffer)? < len {
        return Err(LoadError::Io(io::ErrorKind::UnexpectedEof.into()));
    }
    decode(buffer)
}

/// Reads the positional records of an earlier version.
pub(super) fn upgrade(records: &[u8]) -> Result<impl Iterator<Item = Result<Record<'static>, LoadError>>, LoadError> {
    Ok(agent_legacy::state::upgrade(records)?.map(|bytes| decode(&bytes?)))
}

fn decode(bytes: &[u8]) -> Result<Record<'static>, LoadError> {
    agent_codec::decode(bytes).map_err(|error| RecordError::Decode(error).into())
}

impl Store {
    pub(super) fn put(&mut self, record: Record<'_>) -> Result<(), Damage> {
        match record {
            Record::Time(time) => self.time = time,
            Record::Tables(indexes) => self.catalog.indexes = indexes.into_owned(),
            Record::Node(node, indexes) => self.catalog.load_node(node.into_owned(), indexes),
            Record::Service(service) => self.catalog.load_service(service.into_owned())?,
            Record::ServiceIndexes(name, indexes) => match self.catalog.services.get_mut(&*name) {
                Some(row) => Arc::make_mut(row).indexes = indexes,
                None => return Err(Damage::IndexesWithoutService(name.into_owned())),
            },
            Record::Check(check) => self.catalog.load_check(check.into_owned())?,
            Record::KvIndexes { index, dropped_index, past_deletions } => {
                self.kv.load_indexes(index, dropped_index, past_deletions);
            }
            Record::Kv(entry) => self.kv.insert(entry.into_owned()),
            Record::Tombstone { key, index, at } => {
                Kv::add_tombstone(&mut self.kv, Tombstone { key: key.into(), index, at })
            }
            Record::Autopilot(entry) => self.autopilot.load(entry.into_owned()),
            Record::SessionIndex(index) => self.sessions.load_index(index),
            Record::Session(session) => self.sessions.insert(Arc::new(session.into_owned())),
            Record::LockDelay { key, until } => self.kv.delays.insert(key.into(), until),
            Record::PreparedQueryIndex(index) => self.prepared_queries.load_index(index),
            Record::PreparedQuery(query) => self.prepared_queries.insert(Arc::new(query.into_owned())),
            Record::Restored(restored) => self.restored = restored,
            Record::Unused(kind, value) => self.unused.push_back((kind, value)),
            Record::AclIndexes { index, bootstrap_index } => self.acl.load_indexes(index, bootstrap_index),
            Record::AclPolicy(policy) => self.acl.insert_policy(Arc::new(policy.into_owned())),
            Record::AclRole(role) => self.acl.insert_role(Arc::new(role.into_owned())),
            Record::AclToken(token) => self.acl.insert_token(Arc::new(token.into_owned())),
            Record::AuthMethod(method) => self.acl.insert_method(Arc::new(method.into_owned())),
            Record::BindingRule(rule) => self.acl.insert_rule(Arc::new(rule.into_owned())),
            Record::Ca(index, authority) => self.ca = Some((index, Arc::new(authority.into_owned()))),
            Record::History(record) => self.kv.history.load(record)?,
            Record::Trash(record) => self.kv.history.former_trash.load(record)?,
            Record::Ledger(ledger) => self.kv.history.ledger = Some(ledger),
            Record::ClusterId(id) => self.cluster_id = Some(id),
            Record::Writer(writer, last) => self.write_results.insert_writer(writer, last),
            Record::WriteOutcome(detail) => self.write_results.insert_detail(detail.into_owned()),
            Record::CoordinateIndex(index) => self.catalog.coordinates.index = index,
            Record::Coordinate(entry) => self.catalog.coordinates.insert(entry.into_owned()),
            Record::End { .. } | Record::Staged(_) => return Err(Damage::Misplaced),
        }
        Ok(())
    }
}

impl Catalog {
    fn load_node(&mut self, node: Node, indexes: NodeIndexes) {
        let name: Name = fold(&node.fields.name).into();
        if !node.fields.id.is_empty() {
            self.node_ids.insert(fold(&node.fields.id).into(), Arc::clone(&name));
        }
        self.derived.replace_node(&name, None, Some(&node));
        let row = NodeRow { node: Arc::new(node), services: OrdMap::new(), checks: NodeChecks::default(), indexes };
        self.nodes.insert(name, Arc::new(row));
    }

    fn load_service(&mut self, service: Service) -> Result<(), Damage> {
        let node: Name = fold(&service.node).into();
        let id: Name = fold(&service.fields.id).into();
        let name: Name = fold(&service.fields.name).into();
        let row = self.nodes.get_mut(&*node).ok_or_else(|| Damage::ServiceWithoutNode(node.to_string()))?;
        self.derived.replace_service(&node, &id, row.services.get(&*id).map(Arc::as_ref), Some(&service));
        let service = Arc::new(service);
        Arc::make_mut(row).services.insert(Arc::clone(&id), Arc::clone(&service));
        if !self.services.contains_key(&*name) {
            self.services.insert(Arc::clone(&name), Arc::new(ServiceRow::default()));
        }
        if let Some(row) = self.services.get_mut(&*name) {
            Arc::make_mut(row).instances.insert((node, id), service);
        }
        Ok(())
    }

    fn load_check(&mut self, check: Check) -> Result<(), Damage> {
        let node: Name = fold(&check.node).into();
        let id: Name = fold(&check.fields.id).into();
        let row = self.nodes.get_mut(&*node).ok_or_else(|| Damage::CheckWithoutNode(node.to_string()))?;
        self.derived.replace_check(&node, &id, row.checks.get(&id).map(Arc::as_ref), Some(&check));
        Arc::make_mut(row).checks.insert(id, Arc::new(check));
        Ok(())
    }
}

/// Collects records of a state for the pieces of a restore. A node precedes its services, and these their checks.
#[derive(Default)]
pub struct PieceWriter(Records<Vec<u8>>);

impl PieceWriter {
    /// The size of the piece so far.
    pub fn length(&self) -> usize {
        self.0.out.len()
    }

    /// Returns the piece and begins the next one.
    pub fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.0.out).into()
    }

    pub fn node(&mut self, node: &Node) {
        self.write(&Record::Node(Borrowed(node), NodeIndexes::default()));
    }

    pub fn service(&mut self, service: &Service) {
        self.write(&Record::Service(Borrowed(service)));
    }

    pub fn check(&mut self, check: &Check) {
        self.write(&Record::Check(Borrowed(check)));
    }

    pub fn coordinate(&mut self, entry: &CoordinateEntry) {
        self.write(&Record::Coordinate(Borrowed(entry)));
    }

    pub fn key(&mut self, entry: &KvEntry) {
        self.write(&Record::Kv(Borrowed(entry)));
    }

    pub fn history(&mut self, record: HistoryRecord) {
        self.write(&Record::History(record));
    }

    pub fn trash_off(&mut self) {
        self.write(&Record::Trash(TrashRecord::off()));
    }

    pub fn session(&mut self, session: &Session) {
        self.write(&Record::Session(Borrowed(session)));
    }

    pub fn prepared_query(&mut self, query: &PreparedQuery) {
        self.write(&Record::PreparedQuery(Borrowed(query)));
    }

    pub fn autopilot(&mut self, entry: &AutopilotEntry) {
        self.write(&Record::Autopilot(Borrowed(entry)));
    }

    /// Adds the index of the last ACL bootstrap.
    pub fn acl_indexes(&mut self, bootstrap_index: u64) {
        self.write(&Record::AclIndexes { index: bootstrap_index, bootstrap_index });
    }

    pub fn acl_policy(&mut self, policy: &AclPolicy) {
        self.write(&Record::AclPolicy(Borrowed(policy)));
    }

    pub fn acl_role(&mut self, role: &AclRole) {
        self.write(&Record::AclRole(Borrowed(role)));
    }

    pub fn acl_token(&mut self, token: &AclToken) {
        self.write(&Record::AclToken(Borrowed(token)));
    }

    pub fn auth_method(&mut self, method: &AuthMethod) {
        self.write(&Record::AuthMethod(Borrowed(method)));
    }

    pub fn binding_rule(&mut self, rule: &BindingRule) {
        self.write(&Record::BindingRule(Borrowed(rule)));
    }

    /// Adds a record of Consul that this version does not use.
    pub fn unused(&mut self, kind: u8, value: &Bytes) {
        self.write(&Record::Unused(kind, value.clone()));
    }

    fn write(&mut self, record: &Record<'_>) {
        self.0.write(record).expect("memory accepts every byte, and no record has 4 GiB");
    }
}
