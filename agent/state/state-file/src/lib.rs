//! PURE: the file `state.bin` of an archive: a map with the last index, then records of one byte for the kind and one
//! MessagePack value.
//!
//! [`StateReader`] first finds the end of each value, whatever its type, and decodes only the records that this version
//! uses. The others stay bytes, which [`StateWriter`] writes back. Nothing here knows the store, so the console reads
//! a backup without compiling it.

mod history;

use std::io::{self, BufRead, BufReader, Read, Write};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shared_api::acl::{Policy, Role, Token};
use shared_api::ca::{Configuration, ProviderState, Root};
use shared_api::catalog::Registration;
use shared_api::encoding::ByteString;
use shared_api::kv::KvPair;
use shared_api::login::{AuthMethod, BindingRule};
use shared_api::operator::AutopilotConfiguration;
use shared_api::prepared_query::PreparedQuery;
use shared_api::session::Session;

/// The size limit of a record, which is enough because a record holds at most one KV value.
const RECORD_BYTES_MAX: usize = 64 << 20;
/// The deepest nesting of lists and maps. Consul's own records have 8 levels.
const DEPTH_MAX: usize = 64;
/// The size of the buffer around the stream. Records are small, and each call of gzip and of the checksums has a cost
/// of its own.
const BUFFER_BYTES: usize = 64 << 10;

/// The key of the tombstones whose values hold the history of keys. Consul refuses an archive with an unknown kind of
/// record, but accepts and discards the value of a tombstone.
const HISTORY_KEY: &str = "quorate/kv-history";

/// Consul's numbers of the records that this version uses.
pub mod kind {
    pub const REGISTRATION: u8 = 0;
    pub const KEY: u8 = 2;
    pub const SESSION: u8 = 3;
    pub const TOMBSTONE: u8 = 5;
    pub const PREPARED_QUERY: u8 = 7;
    pub const AUTOPILOT: u8 = 9;
    pub const TABLE_INDEX: u8 = 16;
    pub const COORDINATES: u8 = 6;
    /// The record with the chunks of large Raft writes that were incomplete when the snapshot was taken.
    pub const UNFINISHED_WRITES: u8 = 29;
    pub const ACL_TOKEN: u8 = 17;
    pub const ACL_POLICY: u8 = 19;
    pub const ACL_ROLE: u8 = 23;
    pub const BINDING_RULE: u8 = 25;
    pub const AUTH_METHOD: u8 = 27;
    /// The kinds of ACL records that may have the legacy form of Consul before 1.4.
    pub const ACCESS_CONTROL: [u8; 4] = [4, 11, ACL_TOKEN, ACL_POLICY];
    pub const CA_ROOT: u8 = 13;
    pub const CA_KEY: u8 = 14;
    pub const CA_CONFIG: u8 = 15;
    pub const CA: [u8; 3] = [CA_ROOT, CA_KEY, CA_CONFIG];
    /// Intentions and config entries.
    pub const SERVICE_MESH: [u8; 2] = [12, 22];
}

#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    Registration(Box<Registration>),
    Key(KvPair<ByteString>),
    Session(Session),
    /// A deleted key: only its name and its modify index are set.
    Tombstone(KvPair<ByteString>),
    /// A record of the history of keys, valid and still encoded.
    History(Bytes),
    PreparedQuery(Box<PreparedQuery>),
    Autopilot(AutopilotConfiguration),
    TableIndex(TableIndex),
    AclToken(Box<Token>),
    AclPolicy(Policy),
    AclRole(Role),
    AuthMethod(AuthMethod),
    BindingRule(BindingRule),
    CaRoot(Box<Root>),
    CaKey(ProviderState),
    CaConfig(Configuration),
    /// A record of a kind that this version does not use, with its encoded value.
    Other(u8, Bytes),
}

impl Record {
    /// Returns the key's name if this record is a KV entry; `None` for any other record, including a tombstone.
    pub fn key(&self) -> Option<String> {
        let Self::Key(entry) = self else { return None };
        Some(String::from_utf8_lossy(&entry.key.0).into_owned())
    }
}

/// Consul's names of the kinds.
#[rustfmt::skip]
const TYPE_NAMES: [(u8, &str); 29] = [
    (0, "Register"), (2, "KVS"), (3, "Session"), (4, "ACL"), (5, "Tombstone"), (6, "CoordinateBatchUpdate"),
    (7, "PreparedQuery"), (9, "Autopilot"), (11, "ACLBootstrap"), (12, "Intention"), (13, "ConnectCA"),
    (14, "ConnectCAProviderState"), (15, "ConnectCAConfig"), (16, "Index"), (17, "ACLToken"), (19, "ACLPolicy"),
    (22, "ConfigEntry"), (23, "ACLRole"), (25, "ACLBindingRule"), (27, "ACLAuthMethod"), (29, "ChunkingState"),
    (30, "FederationState"), (31, "SystemMetadata"), (32, "ServiceVirtualIP"), (33, "FreeVirtualIP"), (35, "Peering"),
    (38, "PeeringTrustBundle"), (40, "PeeringSecret"), (42, "Resource"),
];

/// The last index at which a table changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TableIndex {
    pub key: String,
    pub value: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Decode(#[from] agent_codec::DecodeError),
    /// The receiver of the state refuses the record.
    #[error(transparent)]
    Invalid(Box<dyn std::error::Error + Send + Sync>),
}

/// Why `state.bin` is invalid. The text names the record.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("record {number} (kind {kind}): {reason}")]
    Record { number: u64, kind: u8, reason: RecordError },
    #[error("its first value: {0}")]
    Header(RecordError),
    /// The receiver of the records has cancelled the restore.
    #[error("the restore was cancelled")]
    Cancelled,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Header {
    last_index: u64,
}

pub struct StateReader<R> {
    input: BufReader<R>,
    last_index: u64,
    /// The number of records so far.
    number: u64,
    kind: u8,
    value: Vec<u8>,
}

impl<R: Read> StateReader<R> {
    pub fn new(input: R) -> Result<Self, StateError> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
        let mut value = Vec::new();
        read_value(&mut input, &mut value).map_err(|error| StateError::Header(error.into()))?;
        let header: Header = decode(&value).map_err(StateError::Header)?;
        Ok(Self { input, last_index: header.last_index, number: 0, kind: 0, value })
    }

    /// The index of the last write.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// The encoded value of the last record.
    pub fn value(&self) -> &[u8] {
        &self.value
    }

    /// The name of the last record's kind.
    pub fn type_name(&self) -> String {
        let known = TYPE_NAMES.iter().find(|(kind, _)| *kind == self.kind);
        known.map_or_else(|| format!("Unknown({})", self.kind), |(_, name)| (*name).to_owned())
    }

    /// An error about the last record.
    pub fn error(&self, reason: impl Into<RecordError>) -> StateError {
        StateError::Record { number: self.number, kind: self.kind, reason: reason.into() }
    }

    /// Reads the next record. None at the end.
    pub fn next_record(&mut self) -> Result<Option<Record>, StateError> {
        let mut kind = Vec::new();
        self.number += 1;
        self.input.by_ref().take(1).read_to_end(&mut kind).map_err(|failure| self.error(failure))?;
        let Some(kind) = kind.first() else { return Ok(None) };
        self.kind = *kind;
        self.value.clear();
        read_value(&mut self.input, &mut self.value).map_err(|failure| self.error(failure))?;
        decode_record(self.kind, &self.value).map(Some).map_err(|reason| self.error(reason))
    }
}

pub fn decode_record(kind: u8, value: &[u8]) -> Result<Record, RecordError> {
    Ok(match kind {
        kind::REGISTRATION => Record::Registration(decode(value)?),
        kind::KEY => Record::Key(decode(value)?),
        kind::SESSION => Record::Session(decode(value)?),
        kind::TOMBSTONE => tombstone_or_history(decode(value)?)?,
        kind::PREPARED_QUERY => Record::PreparedQuery(decode(value)?),
        kind::AUTOPILOT => Record::Autopilot(decode(value)?),
        kind::TABLE_INDEX => Record::TableIndex(decode(value)?),
        kind::ACL_TOKEN => Record::AclToken(decode(value)?),
        kind::ACL_POLICY => Record::AclPolicy(decode(value)?),
        kind::ACL_ROLE => Record::AclRole(decode(value)?),
        kind::AUTH_METHOD => Record::AuthMethod(decode(value)?),
        kind::BINDING_RULE => Record::BindingRule(decode(value)?),
        kind::CA_ROOT => Record::CaRoot(decode(value)?),
        kind::CA_KEY => Record::CaKey(decode(value)?),
        kind::CA_CONFIG => Record::CaConfig(decode(value)?),
        other => Record::Other(other, Bytes::copy_from_slice(value)),
    })
}

fn tombstone_or_history(tombstone: KvPair<ByteString>) -> Result<Record, agent_codec::DecodeError> {
    let has_history = tombstone.key.0 == HISTORY_KEY.as_bytes() && !tombstone.value.is_empty();
    if !has_history {
        return Ok(Record::Tombstone(tombstone));
    }
    agent_codec::decode::<history::HistoryRecord>(&tombstone.value)?;
    Ok(Record::History(tombstone.value))
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, RecordError> {
    Ok(agent_codec::decode(value)?)
}

/// Appends the bytes of one value to `out`. Memory grows as bytes arrive, so that a forged length allocates nothing.
fn read_value(input: &mut impl BufRead, out: &mut Vec<u8>) -> io::Result<()> {
    // For each list or map that is open, the number of values that remain to be read.
    let mut open = vec![1_u64];
    while let Some(missing) = open.last_mut() {
        if *missing == 0 {
            open.pop();
            continue;
        }
        *missing -= 1;
        let marker = u8::try_from(take(input, 1, out)?).map_err(io::Error::other)?;
        let mut content = 0;
        let mut items = 0;
        match marker {
            0x80..=0x8f => items = 2 * u64::from(marker & 0x0f),
            0x90..=0x9f => items = u64::from(marker & 0x0f),
            0xa0..=0xbf => content = u64::from(marker & 0x1f),
            0xc4 | 0xd9 => content = take(input, 1, out)?,
            0xc5 | 0xda => content = take(input, 2, out)?,
            0xc6 | 0xdb => content = take(input, 4, out)?,
            0xcc | 0xd0 => content = 1,
            0xcd | 0xd1 => content = 2,
            0xca | 0xce | 0xd2 => content = 4,
            0xcb | 0xcf | 0xd3 => content = 8,
            0xdc => items = take(input, 2, out)?,
            0xdd => items = take(input, 4, out)?,
            0xde => items = 2 * take(input, 2, out)?,
            0xdf => items = 2 * take(input, 4, out)?,
            0x00..=0x7f | 0xe0..=0xff | 0xc0 | 0xc2 | 0xc3 => {}
            // Extensions, which Consul never writes.
            0xc1 | 0xc7..=0xc9 | 0xd4..=0xd8 => {
                return Err(io::Error::new(io::ErrorKind::InvalidData, format!("unknown type {marker:#04x}")));
            }
        }
        copy(input, content, out)?;
        if items > 0 {
            open.push(items);
        }
        if open.len() > DEPTH_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "lists and maps are nested too deeply"));
        }
    }
    Ok(())
}

/// Copies a big-endian number of `width` bytes and returns it.
fn take(input: &mut impl BufRead, width: u64, out: &mut Vec<u8>) -> io::Result<u64> {
    let start = out.len();
    copy(input, width, out)?;
    Ok(out[start..].iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn copy(input: &mut impl BufRead, count: u64, out: &mut Vec<u8>) -> io::Result<()> {
    if out.len() as u64 + count > RECORD_BYTES_MAX as u64 {
        let text = format!("longer than {} MiB", RECORD_BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    let end = out.len() + count as usize;
    while out.len() < end {
        let buffered = input.fill_buf()?;
        let len = buffered.len().min(end - out.len());
        if len == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it ends too early"));
        }
        out.extend_from_slice(&buffered[..len]);
        input.consume(len);
    }
    Ok(())
}

pub struct StateWriter<W> {
    out: W,
    buffer: Vec<u8>,
}

impl<W: Write> StateWriter<W> {
    pub fn new(out: W, last_index: u64) -> io::Result<Self> {
        let mut writer = Self { out, buffer: Vec::new() };
        writer.encode(&Header { last_index })?;
        Ok(writer)
    }

    pub fn write(&mut self, record: &Record) -> io::Result<()> {
        match record {
            Record::Registration(registration) => self.put(kind::REGISTRATION, registration),
            Record::Key(entry) => self.put(kind::KEY, entry),
            Record::Session(session) => self.put(kind::SESSION, session),
            Record::Tombstone(entry) => self.put(kind::TOMBSTONE, entry),
            Record::History(record) => {
                let key = ByteString::from(HISTORY_KEY.to_owned());
                let value = record.clone();
                self.put(kind::TOMBSTONE, &KvPair { key, value, modify_index: 1, ..KvPair::default() })
            }
            Record::PreparedQuery(query) => self.put(kind::PREPARED_QUERY, query),
            Record::Autopilot(autopilot) => self.put(kind::AUTOPILOT, autopilot),
            Record::TableIndex(index) => self.put(kind::TABLE_INDEX, index),
            Record::AclToken(token) => self.put(kind::ACL_TOKEN, token),
            Record::AclPolicy(policy) => self.put(kind::ACL_POLICY, policy),
            Record::AclRole(role) => self.put(kind::ACL_ROLE, role),
            Record::AuthMethod(method) => self.put(kind::AUTH_METHOD, method),
            Record::BindingRule(rule) => self.put(kind::BINDING_RULE, rule),
            Record::CaRoot(root) => self.put(kind::CA_ROOT, root),
            Record::CaKey(key) => self.put(kind::CA_KEY, key),
            Record::CaConfig(config) => self.put(kind::CA_CONFIG, config),
            Record::Other(kind, value) => {
                self.out.write_all(&[*kind])?;
                self.out.write_all(value)
            }
        }
    }

    fn put(&mut self, kind: u8, value: &impl Serialize) -> io::Result<()> {
        self.buffer.push(kind);
        self.encode(value)
    }

    fn encode(&mut self, value: &impl Serialize) -> io::Result<()> {
        agent_codec::append(value, &mut self.buffer);
        self.out.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}
