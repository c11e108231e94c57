//! The records that gained fields which had no position, and where the positional format keeps those.
//!
//! - A service: in the tagged address `"\0"`, with `proxy`, `connect` and `kind` as its address and flags as its port.
//! - A check: its definition follows its kind, after a NUL.
//! - A key: its session is beside it, in a place that depends on the message.

use std::collections::BTreeMap;

use agent_codec::is_default;
use bytes::Bytes;
use uuid::Uuid;

use super::Texts;
use super::record::CheckStatus;
use crate::translate::Dual;

pub(crate) type ServiceFields = Dual<PositionalService, TaggedService>;
pub(crate) type CheckFields = Dual<PositionalCheck, TaggedCheck>;
pub(crate) type KvEntry = Dual<PositionalKey, TaggedKey>;
/// A key in the result of a transaction.
pub(crate) type KvResult = Dual<KeyAndSession, TaggedKey>;

const ADDED_FIELDS: &str = "\0";
const EMPTY_TAGS: u16 = 1;
const EMPTY_META: u16 = 2;

type Addresses = BTreeMap<String, (String, u16)>;

frozen! {
    pub(crate) struct PositionalService {
        id: String, name: String, tags: Vec<String>, address: String, tagged_addresses: Addresses, meta: Texts,
        port: u16, weights: (u32, u32), enable_tag_override: bool,
    }
    pub(crate) struct TaggedService {
        id: String, name: String, tags: Vec<String>, address: String, tagged_addresses: Addresses, meta: Texts,
        port: u16, weights: (u32, u32),
        #[serde(default, skip_serializing_if = "is_default")] options: Options,
        #[serde(default, skip_serializing_if = "is_default")] kind: String,
        #[serde(default, skip_serializing_if = "is_default")] proxy: String,
        #[serde(default, skip_serializing_if = "is_default")] connect: String,
        #[serde(default, skip_serializing_if = "is_default")] has_empty_tags: bool,
        #[serde(default, skip_serializing_if = "is_default")] has_empty_meta: bool,
    }
    #[derive(Default, PartialEq)]
    struct Options { #[serde(default)] enable_tag_override: bool }

    pub(crate) struct PositionalCheck {
        id: String, name: String, status: CheckStatus, notes: String, output: String, service_id: String, kind: String,
    }
    pub(crate) struct TaggedCheck {
        id: String, name: String, status: CheckStatus, notes: String, output: String, service_id: String, kind: String,
        #[serde(default, skip_serializing_if = "is_default")] definition: String,
    }

    pub(crate) struct PositionalKey {
        key: String, value: Bytes, flags: u64, lock_index: u64, create_index: u64, modify_index: u64,
        #[serde(skip)] session: Option<Uuid>,
    }
    pub(crate) struct KeyAndSession(PositionalKey, Option<Uuid>);
    pub(crate) struct TaggedKey {
        key: String, value: Bytes, flags: u64, lock_index: u64, create_index: u64, modify_index: u64,
        #[serde(default, skip_serializing_if = "is_default")] session: Option<Uuid>,
    }
}

/// Whether the name of a tagged address consists only of NULs. The positional format stores such a name with one more
/// NUL, because a single NUL names the entry that holds the added fields.
fn is_reserved(name: &str) -> bool {
    name.starts_with('\0') && name.bytes().all(|byte| byte == 0)
}

impl From<PositionalService> for TaggedService {
    fn from(service: PositionalService) -> Self {
        let PositionalService { id, name, tags, address, mut tagged_addresses, meta, port, weights, .. } = service;
        let (text, flags) = tagged_addresses.remove(ADDED_FIELDS).unwrap_or_default();
        let mut parts = text.splitn(3, '\0').map(str::to_owned);
        let mut next = || parts.next().unwrap_or_default();
        let proxy = next();
        let connect = next();
        let kind = next();
        let unescape = |name: String| if is_reserved(&name) { name[1..].to_owned() } else { name };
        Self {
            id,
            name,
            tags,
            address,
            tagged_addresses: tagged_addresses.into_iter().map(|(name, at)| (unescape(name), at)).collect(),
            meta,
            port,
            weights,
            options: Options { enable_tag_override: service.enable_tag_override },
            kind,
            proxy,
            connect,
            has_empty_tags: flags & EMPTY_TAGS != 0,
            has_empty_meta: flags & EMPTY_META != 0,
        }
    }
}

impl From<TaggedService> for PositionalService {
    fn from(service: TaggedService) -> Self {
        let TaggedService { id, name, tags, address, meta, port, weights, .. } = service;
        let TaggedService { options: Options { enable_tag_override }, kind, proxy, connect, .. } = service;
        let escape = |name: String| if is_reserved(&name) { name + "\0" } else { name };
        let mut tagged_addresses: Addresses =
            service.tagged_addresses.into_iter().map(|(name, at)| (escape(name), at)).collect();
        let flags = (u16::from(service.has_empty_tags) * EMPTY_TAGS) | (u16::from(service.has_empty_meta) * EMPTY_META);
        if flags != 0 || !kind.is_empty() || !proxy.is_empty() || !connect.is_empty() {
            // NUL is a safe separator: `proxy` and `connect` are JSON, which cannot contain it, and `kind` comes last.
            tagged_addresses.insert(ADDED_FIELDS.to_owned(), (format!("{proxy}\0{connect}\0{kind}"), flags));
        }
        Self { id, name, tags, address, tagged_addresses, meta, port, weights, enable_tag_override }
    }
}

impl From<PositionalCheck> for TaggedCheck {
    fn from(PositionalCheck { id, name, status, notes, output, service_id, kind }: PositionalCheck) -> Self {
        let (kind, definition) = kind.split_once('\0').unwrap_or((&kind, ""));
        Self { id, name, status, notes, output, service_id, kind: kind.to_owned(), definition: definition.to_owned() }
    }
}

impl From<TaggedCheck> for PositionalCheck {
    fn from(TaggedCheck { id, name, status, notes, output, service_id, kind, definition }: TaggedCheck) -> Self {
        let kind = if definition.is_empty() { kind } else { format!("{kind}\0{definition}") };
        Self { id, name, status, notes, output, service_id, kind }
    }
}

impl From<PositionalKey> for TaggedKey {
    fn from(entry: PositionalKey) -> Self {
        let PositionalKey { key, value, flags, lock_index, create_index, modify_index, session } = entry;
        Self { key, value, flags, lock_index, create_index, modify_index, session }
    }
}

impl From<TaggedKey> for PositionalKey {
    fn from(TaggedKey { key, value, flags, lock_index, create_index, modify_index, session }: TaggedKey) -> Self {
        Self { key, value, flags, lock_index, create_index, modify_index, session }
    }
}

impl From<KeyAndSession> for TaggedKey {
    fn from(KeyAndSession(entry, session): KeyAndSession) -> Self {
        Self { session, ..entry.into() }
    }
}

impl From<TaggedKey> for KeyAndSession {
    fn from(entry: TaggedKey) -> Self {
        let session = entry.session;
        Self(entry.into(), session)
    }
}

impl KvEntry {
    /// Returns the key's name, and the session that holds its lock for the caller to read or set.
    pub(crate) fn lock(&mut self) -> (&str, &mut Option<Uuid>) {
        match self {
            Self::Positional(PositionalKey { key, session, .. }) | Self::Tagged(TaggedKey { key, session, .. }) => {
                (key, session)
            }
        }
    }
}
