//! The contents of a backup. Keys, services and tokens are all named values, so one list and one diff serve them.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use shared_api::acl::Token;
use shared_api::catalog::NodeService;
use shared_api::kv::KvPair;
use shared_time::WallTime;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Backup {
    pub path: String,
    pub file_name: String,
    pub index: u64,
    pub time: Option<WallTime>,
    /// The datacenter of the backup; empty if no node in it names one.
    pub datacenter: String,
    pub keys: Entries,
    pub services: Entries,
    pub tokens: Entries,
    /// The number of keys that were left out because their names are not UTF-8.
    pub keys_omitted: usize,
}

impl Backup {
    pub fn entries(&self, section: Section) -> &Entries {
        match section {
            Section::Keys => &self.keys,
            Section::Services => &self.services,
            Section::Tokens => &self.tokens,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Section {
    #[default]
    Keys,
    Services,
    Tokens,
}

pub type Entries = BTreeMap<String, Entry>;

pub fn with_prefix<'a>(entries: &'a Entries, prefix: &'a str) -> impl Iterator<Item = (&'a String, &'a Entry)> {
    let from = entries.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.take_while(move |(name, _)| name.starts_with(prefix))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    pub value: Bytes,
    pub flags: u64,
    pub modify_index: u64,
    pub is_locked: bool,
    /// The description of the entry, which only tokens have.
    pub description: String,
}

impl Entry {
    pub fn of_key(pair: KvPair) -> (String, Self) {
        let KvPair { key, value, flags, modify_index, session, .. } = pair;
        (key, Self { value, flags, modify_index, is_locked: session.is_some(), description: String::new() })
    }

    /// The name and the entry of a service instance. The name has the service as its folder.
    pub fn of_instance(node: &str, node_address: &str, service: &NodeService) -> (String, Self) {
        let address = if service.address.is_empty() { node_address } else { &service.address };
        let mut lines = vec![format!("address {address}"), format!("port {}", service.port)];
        lines.extend(service.tags.iter().flatten().map(|tag| format!("tag {tag}")));
        lines.extend(service.meta.iter().flatten().map(|(name, value)| format!("meta {name}={value}")));
        (format!("{}/{node} {}", service.service, service.id), Self::of_lines(&lines))
    }

    /// The name and the entry of a token, without its secret.
    pub fn of_token(token: &Token) -> (String, Self) {
        let mut lines = vec![format!("description {}", token.description)];
        lines.extend(token.policies.iter().map(|it| format!("policy {}", it.name)));
        lines.extend(token.roles.iter().map(|it| format!("role {}", it.name)));
        lines.extend(token.service_identities.iter().map(|it| format!("service {}", it.service)));
        lines.extend(token.node_identities.iter().map(|it| format!("node {}", it.node)));
        lines.extend(token.templated_policies.iter().map(|it| format!("template {}", it.label())));
        lines.sort_unstable();
        (token.accessor_id.clone(), Self { description: token.description.clone(), ..Self::of_lines(&lines) })
    }

    pub fn has_content_of(&self, other: &Self) -> bool {
        self.value == other.value && self.flags == other.flags
    }

    fn of_lines(lines: &[String]) -> Self {
        Self { value: lines.join("\n").into(), ..Self::default() }
    }
}
