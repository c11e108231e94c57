//! The records of `state.bin`, with the names and types of Consul's structs. Sessions and prepared queries are
//! those of `shared_api`.
//!
//! Go tells an absent list or map (nil) from an empty one, so those are options. Missing fields have Go's zero value,
//! unknown ones are ignored.

use std::collections::BTreeMap;

use agent_store::command::Secret;
use bytes::Bytes;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use shared_api::service_options::{InService, ServiceOptions};
use uuid::Uuid;

pub type Texts = Option<BTreeMap<String, String>>;

/// A node, alone or with one of its services or checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Registration {
    pub address: String,
    pub check: Option<Check>,
    pub checks: Option<Vec<Check>>,
    pub create_index: u64,
    pub datacenter: String,
    #[serde(rename = "ID")]
    pub id: String,
    pub modify_index: u64,
    pub node: String,
    pub node_meta: Texts,
    pub service: Option<Service>,
    pub skip_node_update: bool,
    pub tagged_addresses: Texts,
    pub token: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Service {
    pub address: String,
    /// Settings of the service mesh, as are `proxy` and `kind`.
    pub connect: Value,
    pub create_index: u64,
    #[serde(flatten, with = "InService")]
    pub options: ServiceOptions,
    #[serde(rename = "ID")]
    pub id: String,
    pub kind: String,
    pub locally_registered_as_sidecar: bool,
    pub meta: Texts,
    pub modify_index: u64,
    pub port: i64,
    pub proxy: Value,
    pub service: String,
    pub tagged_addresses: Option<BTreeMap<String, ServiceAddress>>,
    pub tags: Option<Vec<String>>,
    pub weights: Option<Weights>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceAddress {
    pub address: String,
    pub port: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Weights {
    pub passing: i64,
    pub warning: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Check {
    #[serde(rename = "CheckID")]
    pub check_id: String,
    pub create_index: u64,
    /// For clients that run the check. Durations are in nanoseconds.
    pub definition: Value,
    pub modify_index: u64,
    pub name: String,
    pub node: String,
    pub notes: String,
    /// Scripts print any bytes.
    #[serde(deserialize_with = "replace_invalid_utf8")]
    pub output: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service_name: String,
    pub service_tags: Option<Vec<String>>,
    pub status: String,
    #[serde(rename = "Type")]
    pub kind: String,
}

/// A key, or the tombstone of a deleted one, of which only key and modify index are set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeyEntry {
    pub create_index: u64,
    pub flags: u64,
    pub key: Key,
    pub lock_index: u64,
    pub modify_index: u64,
    pub session: String,
    /// None for an empty value, as Consul writes it.
    pub value: Option<Bytes>,
}

/// The name of a key, which is a text in most cases and may be any bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Key(pub Bytes);

/// Durations are in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Autopilot {
    pub cleanup_dead_servers: bool,
    pub create_index: u64,
    pub disable_upgrade_migration: bool,
    pub last_contact_threshold: i64,
    pub max_trailing_logs: u64,
    pub min_quorum: u64,
    pub modify_index: u64,
    pub redundancy_zone_tag: String,
    pub server_stabilization_time: i64,
    pub upgrade_version_tag: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AclToken {
    #[serde(rename = "AccessorID")]
    pub accessor_id: String,
    pub auth_method: String,
    pub create_index: u64,
    pub create_time: Bytes,
    pub description: String,
    #[serde(rename = "ExpirationTTL")]
    pub expiration_ttl: i64,
    pub expiration_time: Option<Bytes>,
    #[serde(deserialize_with = "null_as_default")]
    pub hash: Bytes,
    pub local: bool,
    pub modify_index: u64,
    pub node_identities: Option<Vec<NodeIdentity>>,
    pub policies: Option<Vec<AclLink>>,
    pub roles: Option<Vec<AclLink>>,
    pub rules: String,
    #[serde(rename = "SecretID")]
    pub secret_id: Secret,
    pub service_identities: Option<Vec<ServiceIdentity>>,
    #[serde(rename = "Type")]
    pub kind: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AclPolicy {
    pub create_index: u64,
    pub datacenters: Option<Vec<String>>,
    pub description: String,
    #[serde(deserialize_with = "null_as_default")]
    pub hash: Bytes,
    #[serde(rename = "ID")]
    pub id: String,
    pub modify_index: u64,
    pub name: String,
    pub rules: String,
    /// 0 is the present syntax, 1 that of before Consul 1.4.
    pub syntax: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AclRole {
    pub create_index: u64,
    pub description: String,
    #[serde(deserialize_with = "null_as_default")]
    pub hash: Bytes,
    #[serde(rename = "ID")]
    pub id: String,
    pub modify_index: u64,
    pub name: String,
    pub node_identities: Option<Vec<NodeIdentity>>,
    pub policies: Option<Vec<AclLink>>,
    pub service_identities: Option<Vec<ServiceIdentity>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AclLink {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Name")]
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceIdentity {
    pub datacenters: Option<Vec<String>>,
    pub service_name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeIdentity {
    pub datacenter: String,
    pub node_name: String,
}

/// The last index at which a table changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TableIndex {
    pub key: String,
    pub value: u64,
}

pub(super) fn to_uuid(text: &str, what: &str) -> Result<Uuid, String> {
    Uuid::try_parse(text).map_err(|_| format!("the {what} ID {text:?} is not a UUID"))
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match std::str::from_utf8(&self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => serializer.serialize_bytes(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(AnyBytes).map(|bytes| Self(bytes.into()))
    }
}

/// A hash is nil until a server has made it.
fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

fn replace_invalid_utf8<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let bytes = deserializer.deserialize_bytes(AnyBytes)?;
    Ok(String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}

/// Accepts strings and bytes alike, which are one type in the old specification of MessagePack.
struct AnyBytes;

impl Visitor<'_> for AnyBytes {
    type Value = Vec<u8>;

    fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("a string")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Vec<u8>, E> {
        Ok(text.into())
    }

    fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.into())
    }
}
