//! PURE: the contents of commands as Consul's records.

use agent_archive::record::{self, Key, KeyEntry};
use agent_archive::{from_check, from_service};
use agent_store::command::{CheckFields, KvCommand, ServiceFields};
use agent_store::query::{Check, Service};
use bytes::Bytes;

pub(super) fn to_service(fields: &ServiceFields) -> record::Service {
    from_service(&Service { node: String::new(), fields: fields.clone(), create_index: 0, modify_index: 0 })
}

/// The server adds the name and the tags of the check's service.
pub(super) fn to_check(node: &str, fields: &CheckFields) -> record::Check {
    from_check(&Check {
        node: node.to_owned(),
        fields: fields.clone(),
        service_name: String::new(),
        service_tags: Vec::new(),
        create_index: 0,
        modify_index: 0,
    })
}

/// Consul's name of an operation, and the key as its arguments have it.
pub(super) fn key_operation(command: &KvCommand) -> (&'static str, KeyEntry) {
    let entry = |key: &str| KeyEntry { key: Key(Bytes::copy_from_slice(key.as_bytes())), ..KeyEntry::default() };
    let with = |key: &str, value: &Bytes, flags: u64| KeyEntry { value: Some(value.clone()), flags, ..entry(key) };
    match command {
        KvCommand::Set { key, value, flags } => ("set", with(key, value, *flags)),
        KvCommand::Cas { key, value, flags, index } => {
            ("cas", KeyEntry { modify_index: *index, ..with(key, value, *flags) })
        }
        KvCommand::Delete { key } => ("delete", entry(key)),
        KvCommand::DeleteCas { key, index } => ("delete-cas", KeyEntry { modify_index: *index, ..entry(key) }),
        KvCommand::DeleteTree { prefix } => ("delete-tree", entry(prefix)),
        KvCommand::Lock(fields) | KvCommand::Unlock(fields) => {
            let op = if matches!(command, KvCommand::Lock(_)) { "lock" } else { "unlock" };
            let session = fields.session.to_string();
            (op, KeyEntry { session, ..with(&fields.key, &fields.value, fields.flags) })
        }
    }
}
