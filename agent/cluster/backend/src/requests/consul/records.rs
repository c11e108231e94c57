//! PURE: nodes, checks and keys in the form that Consul's writes and transactions give them.

use agent_store::command::{CheckFields, KvCommand, LockFields, NodeFields};
use agent_store::query::{Check, Node};
use bytes::Bytes;
use shared_api::catalog as api;
use shared_api::health::HealthCheck;
use shared_api::kv::KvPair;

pub(crate) fn to_node(fields: &NodeFields) -> api::Node {
    (&Node { fields: fields.clone(), ..Node::default() }).into()
}

/// Converts a check to Consul's form. The server adds the name and the tags of the check's service.
pub(crate) fn to_check(node: &str, fields: &CheckFields) -> HealthCheck {
    (&Check { node: node.to_owned(), fields: fields.clone(), ..Check::default() }).into()
}

pub(crate) fn named(key: &str) -> KvPair {
    KvPair { key: key.to_owned(), ..KvPair::default() }
}

/// Consul's name of an operation, and the key as its arguments have it.
pub(crate) fn key_operation(command: &KvCommand) -> (&'static str, KvPair) {
    let with = |key: &str, value: &Bytes, flags: u64| KvPair { value: value.clone(), flags, ..named(key) };
    let held = |lock: &LockFields| KvPair {
        session: Some(lock.session.to_string()),
        ..with(&lock.key, &lock.value, lock.flags)
    };
    match command {
        KvCommand::Set { key, value, flags } => ("set", with(key, value, *flags)),
        KvCommand::Cas { key, value, flags, index } => {
            ("cas", KvPair { modify_index: *index, ..with(key, value, *flags) })
        }
        KvCommand::Delete { key } => ("delete", named(key)),
        KvCommand::DeleteCas { key, index } => ("delete-cas", KvPair { modify_index: *index, ..named(key) }),
        KvCommand::DeleteTree { prefix } => ("delete-tree", named(prefix)),
        KvCommand::Lock(lock) => ("lock", held(lock)),
        KvCommand::Unlock(lock) => ("unlock", held(lock)),
    }
}
