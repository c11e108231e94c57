//! The objects that plans change: their names, contents and stored versions.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_i18n::t;

use crate::document::ObjectType;

/// The objects that exist, as far as they were read.
pub type State = BTreeMap<Name, Stored>;

/// The kinds of objects in the order of their dependencies: an object may refer to those of earlier kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    Key,
    Policy,
    Role,
    BindingRule,
    PreparedQuery,
    /// An object of any type, with its ID for a name. A plan can only delete it, and no undo restores it.
    ById(ObjectType),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Name {
    pub kind: Kind,
    /// The object's name, which is unique within its kind.
    pub text: String,
}

/// The content of an object. Its `Debug` output omits the data, which may be a secret.
#[derive(Clone, PartialEq, Eq)]
pub enum Content {
    /// The value of a key.
    Value { bytes: Bytes, flags: u64 },
    /// An object of any other kind, without the fields that the servers assign. Equal documents need no step.
    Document(serde_json::Value),
    /// An earlier value of a key, which the servers take from their history. This variant occurs only as wanted
    /// content, never in a stored version.
    Recorded,
}

/// A version of an object in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    pub content: Content,
    /// The `ModifyIndex`.
    pub index: u64,
    /// The ID by which the API addresses the object. Empty for a key.
    pub id: String,
    /// Whether a session holds the lock of the key.
    pub is_locked: bool,
}

impl Kind {
    pub fn word(self) -> &'static str {
        self.object_type().map_or(t!("key"), ObjectType::word)
    }

    pub fn plural(self) -> &'static str {
        self.object_type().map_or(t!("keys"), ObjectType::plural)
    }

    /// The type of the objects, or `None` for keys.
    pub fn object_type(self) -> Option<ObjectType> {
        match self {
            Self::Key => None,
            Self::Policy => Some(ObjectType::Policy),
            Self::Role => Some(ObjectType::Role),
            Self::BindingRule => Some(ObjectType::BindingRule),
            Self::PreparedQuery => Some(ObjectType::Query),
            Self::ById(object) => Some(object),
        }
    }
}

impl Name {
    pub fn by_id(object: ObjectType, id: impl Into<String>) -> Self {
        Self { kind: Kind::ById(object), text: id.into() }
    }

    pub fn key(text: impl Into<String>) -> Self {
        Self { kind: Kind::Key, text: text.into() }
    }
}

impl Stored {
    /// A version without ID and lock.
    pub fn new(content: Content, index: u64) -> Self {
        Self { content, index, id: String::new(), is_locked: false }
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value { bytes, flags } => write!(f, "<{} bytes, flags {flags}>", bytes.len()),
            Self::Document(_) => f.write_str("<document>"),
            Self::Recorded => f.write_str("<recorded>"),
        }
    }
}

/// Whether a URL with this name reaches the key. An agent redirects an empty, `.` or `..` segment.
pub fn has_plain_path(key: &str) -> bool {
    key.strip_suffix('/').unwrap_or(key).split('/').all(|part| !matches!(part, "" | "." | ".."))
}
