//! Reads of the key-value table.

use std::sync::Arc;

use agent_rpc::msgpack::StructWriter;
use agent_store::query::KvEntry;
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::ReadFilter;
use shared_api::encoding::ByteString;
use shared_api::kv::KvPair;

use super::{ConsulMethod, Read, retained};
use crate::requests::consul::{ReplyError, reply};
use crate::requests::permission::{Permission, reads_key};
use crate::requests::{Error, Reply};

/// Reads one key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KvGet {
    pub key: String,
}

impl Read for KvGet {
    type Reply = Option<Arc<KvEntry>>;
    const METHOD: &'static str = "KVS.Get";

    fn permission(&self) -> Permission<'_> {
        Permission::Key(&self.key)
    }

    fn topic(&self) -> Topic {
        Topic::KvKey(self.key.clone())
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.kv_entry(&self.key)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).filter(|entry| reads_key(token, &entry.key)))
    }
}

impl ConsulMethod for KvGet {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Key", &self.key)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        Ok(decode_entries(body)?.map(|entries| entries.into_iter().next()))
    }
}

/// The keys under a prefix, with their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KvList {
    #[serde(rename = "Key")]
    pub prefix: String,
}

impl Read for KvList {
    type Reply = Vec<Arc<KvEntry>>;
    const METHOD: &'static str = "KVS.List";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::KeyPrefix(&self.prefix)
    }

    fn topic(&self) -> Topic {
        Topic::KvPrefix(self.prefix.clone())
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.kv_entries(&self.prefix)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(retained(self.run(store), |entry| reads_key(token, &entry.key)))
    }
}

impl ConsulMethod for KvList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Key", &self.prefix)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_entries(body)
    }
}

/// The distinct keys under a prefix, each cut after the first separator behind the prefix.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KvKeys {
    pub prefix: String,
    /// Consul's RPC spells this field `Seperator`.
    #[serde(rename = "Seperator")]
    pub separator: String,
}

impl Read for KvKeys {
    type Reply = Vec<String>;
    const METHOD: &'static str = "KVS.ListKeys";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::KeyPrefix(&self.prefix)
    }

    fn topic(&self) -> Topic {
        Topic::KvPrefix(self.prefix.clone())
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.kv_keys(&self.prefix, &self.separator)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(store.readable_kv_keys(&self.prefix, &self.separator, token))
    }
}

impl ConsulMethod for KvKeys {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Prefix", &self.prefix).field("Seperator", &self.separator)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        let keys = reply::field::<Vec<ByteString>>(body, "Keys")?;
        Ok(keys.map(|keys| keys.into_iter().filter_map(|key| String::from_utf8(key.0).ok()).collect()))
    }
}

/// Decodes the keys in a reply of a HashiCorp server, and leaves out those whose names are not UTF-8.
fn decode_entries(body: &[u8]) -> Result<Reply<Vec<Arc<KvEntry>>>, ReplyError> {
    let convert = |pair: KvPair<ByteString>| pair.into_text().map(KvEntry::try_from).transpose();
    Ok(reply::rows(body, "Entries", convert)?.map(|entries| entries.into_iter().flatten().map(Arc::new).collect()))
}
