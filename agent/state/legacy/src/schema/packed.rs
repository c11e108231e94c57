//! The records that gained fields which had no position, and where the positional format keeps those.
//!
//! - A service: in the tagged address `"\0"`, with `proxy`, `connect` and `kind` as its address and flags as its port.
//! - A check: its definition follows its kind, after a NUL.
//! - A key: its session is in a record of its own.

use std::collections::BTreeMap;

use agent_codec::is_default;
use bytes::Bytes;
use serde::Deserialize;
use uuid::Uuid;

use super::Texts;
use super::record::CheckStatus;

const ADDED_FIELDS: &str = "\0";
const EMPTY_TAGS: u16 = 1;
const EMPTY_META: u16 = 2;

type Addresses = BTreeMap<String, (String, u16)>;

#[derive(Deserialize)]
struct PositionalService {
    id: String,
    name: String,
    tags: Vec<String>,
    address: String,
    tagged_addresses: Addresses,
    meta: Texts,
    port: u16,
    weights: (u32, u32),
    enable_tag_override: bool,
}

#[derive(Deserialize)]
struct PositionalCheck {
    id: String,
    name: String,
    status: CheckStatus,
    notes: String,
    output: String,
    service_id: String,
    kind: String,
}

frozen! {
    #[serde(from = "PositionalService")]
    pub(crate) struct ServiceFields {
        id: String, name: String, tags: Vec<String>, address: String, tagged_addresses: Addresses, meta: Texts,
        port: u16, weights: (u32, u32),
        #[serde(skip_serializing_if = "is_default")] options: Options,
        #[serde(skip_serializing_if = "is_default")] kind: String,
        #[serde(skip_serializing_if = "is_default")] proxy: String,
        #[serde(skip_serializing_if = "is_default")] connect: String,
        #[serde(skip_serializing_if = "is_default")] has_empty_tags: bool,
        #[serde(skip_serializing_if = "is_default")] has_empty_meta: bool,
    }
    #[derive(Default, PartialEq)]
    struct Options { enable_tag_override: bool }

    #[serde(from = "PositionalCheck")]
    pub(crate) struct CheckFields {
        id: String, name: String, status: CheckStatus, notes: String, output: String, service_id: String, kind: String,
        #[serde(skip_serializing_if = "is_default")] definition: String,
    }

    pub(crate) struct KvEntry {
        pub(crate) key: String, value: Bytes, flags: u64, lock_index: u64, create_index: u64, modify_index: u64,
        #[serde(skip_deserializing, skip_serializing_if = "is_default")] pub(crate) session: Option<Uuid>,
    }
}

/// Whether the name of a tagged address consists only of NULs. The positional format stores such a name with one more
/// NUL, because a single NUL names the entry that holds the added fields.
fn is_reserved(name: &str) -> bool {
    name.starts_with('\0') && name.bytes().all(|byte| byte == 0)
}

impl From<PositionalService> for ServiceFields {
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

impl From<PositionalCheck> for CheckFields {
    fn from(PositionalCheck { id, name, status, notes, output, service_id, kind }: PositionalCheck) -> Self {
        let (kind, definition) = kind.split_once('\0').unwrap_or((&kind, ""));
        Self { id, name, status, notes, output, service_id, kind: kind.to_owned(), definition: definition.to_owned() }
    }
}
