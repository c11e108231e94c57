//! Requests and responses about earlier states of keys: their history, a backup, and a restore from either.
//!
//! None of these types can be serialized, so no recording has them: values may be secrets.

use std::sync::Arc;

use shared_api::kv_history::{History, View};
use shared_cluster::change_request::key_argument;

use super::backup::{Backup, Entries, Section};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub name: String,
    /// Whether all keys that begin with the name are selected, instead of only the key with that name.
    pub is_prefix: bool,
}

impl Selection {
    pub fn key(name: &str) -> Self {
        Self { name: name.to_owned(), is_prefix: false }
    }

    pub fn prefix(name: &str) -> Self {
        Self { name: name.to_owned(), is_prefix: true }
    }

    pub fn contains(&self, key: &str) -> bool {
        if self.is_prefix { key.starts_with(&self.name) } else { key == self.name }
    }

    /// The folder above. The root is its own parent.
    pub fn parent(&self) -> Self {
        let inner = self.name.strip_suffix('/').unwrap_or(&self.name);
        Self::prefix(inner.rfind('/').map_or("", |at| &inner[..=at]))
    }

    /// The selection as the last arguments of a `kv` command line.
    pub fn arguments(&self) -> String {
        let recurse = if self.is_prefix { " -recurse" } else { "" };
        format!("{recurse} {}", key_argument(&self.name))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    History {
        keys: Selection,
        view: View,
    },
    /// Reads the cluster's side of the comparison with a backup.
    Live {
        section: Section,
        folder: String,
    },
}

/// The state to restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Version {
        key: String,
        to_index: u64,
    },
    /// The state at `to_index` of the smallest folder that contains all keys of a bulk write.
    Write {
        write: BulkWrite,
        to_index: u64,
    },
    Folder {
        prefix: String,
        to_index: u64,
    },
    Backup {
        backup: Arc<Backup>,
        keys: Selection,
    },
}

/// A write of several keys, as the history of `folder` lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BulkWrite {
    pub folder: String,
    pub index: u64,
    pub last_key: String,
    pub keys: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    History(History),
    Live(Entries),
    /// The query has failed. The text is the reason, for the operator.
    Failed(String),
}
