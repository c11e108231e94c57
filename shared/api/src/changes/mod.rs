//! `/v1/changes`: the objects that changed in the last hour. Quorate's own. A change has no value of a key,
//! and no secret of a token.

mod difference;
mod health;
mod lock;
mod log;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

pub use self::difference::{Difference, FieldChange};
pub use self::health::{ChecksByNode, HealthChange, HealthChanges};
pub use self::lock::{LockAction, LockChange};
pub use self::log::{ChangeLog, WINDOW_US};
use crate::kv_history::Author;

/// The description of a token is cut to this length.
const NAME_CHARS_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RecentChanges {
    /// The index to send as `after` in the next request.
    pub index: u64,
    /// Changes before this time may be missing.
    pub since: WallTime,
    /// The time of the newest change that was dropped for lack of room.
    pub dropped_until: Option<WallTime>,
    /// Changes of locks before this time may be missing. `None` if they are not told from other writes, as in 0.7.0.
    pub locks_since: Option<WallTime>,
    /// The token may not see all changes.
    pub filtered: bool,
    /// The changes, oldest first.
    pub changes: Vec<Change>,
}

/// One action on one object, or the writes of a key that one author writes constantly. Index and time are then those of
/// the last write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Change {
    pub object: Arc<Object>,
    pub action: Action,
    pub index: u64,
    pub time: WallTime,
    pub count: u64,
    pub first_time: WallTime,
    pub author: Option<Arc<Author>>,
    /// Empty, except from servers of 0.7.0: they fold all repetitions, and name the latest other authors here.
    pub earlier_authors: Vec<Arc<Author>>,
    /// Set if the key was locked or unlocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<Arc<LockChange>>,
    /// Set for the update of a service, policy or role, if both of its versions are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub difference: Option<Arc<Difference>>,
}

impl Change {
    pub fn new(object: Object, action: Action, index: u64, time: WallTime) -> Self {
        let object = Arc::new(object);
        Self {
            object,
            action,
            index,
            time,
            count: 1,
            first_time: time,
            author: None,
            earlier_authors: Vec::new(),
            lock: None,
            difference: None,
        }
    }

    pub fn key(&self) -> ChangeKey {
        (Arc::clone(&self.object), self.action, self.index)
    }

    /// Whether this entry stands for `earlier` too: it is the same, or has folded it.
    pub fn covers(&self, earlier: &Self) -> bool {
        let is_alike = self.object == earlier.object && self.action == earlier.action && self.author == earlier.author;
        let has_same_effect = self.lock == earlier.lock && self.difference == earlier.difference;
        let is_folded = self.lock.is_none() && self.count > earlier.count && self.index > earlier.index;
        is_alike
            && has_same_effect
            && self.first_time <= earlier.first_time
            && (self.index == earlier.index || is_folded)
    }

    /// The authors of the change and of its repetitions, newest first.
    pub fn authors(&self) -> impl Iterator<Item = &Arc<Author>> {
        self.author.iter().chain(&self.earlier_authors)
    }
}

/// Identifies a change: its object, its action and its index.
pub type ChangeKey = (Arc<Object>, Action, u64);

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Object {
    pub kind: Kind,
    /// The key, the name of a node, the accessor of a token, or the ID of anything else.
    #[serde(rename = "ID")]
    pub id: String,
    /// The service of an instance or check, the description of a token, or the name of a policy or role.
    pub name: String,
    /// The node that the object belongs to. Empty for objects outside the catalog.
    pub node: String,
}

impl Object {
    pub fn key(key: &str) -> Self {
        Self { kind: Kind::Key, id: key.to_owned(), name: String::new(), node: String::new() }
    }

    pub fn node(node: &str) -> Self {
        Self::on_node(Kind::Node, node, node, "")
    }

    pub fn on_node(kind: Kind, node: &str, id: &str, service: &str) -> Self {
        Self { kind, id: id.to_owned(), name: service.to_owned(), node: node.to_owned() }
    }

    pub fn of_acl(kind: Kind, id: String, name: &str) -> Self {
        Self { kind, id, name: name.chars().take(NAME_CHARS_MAX).collect(), node: String::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Node,
    /// An instance of a service.
    Service,
    Check,
    Key,
    Token,
    Policy,
    Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Created,
    Updated,
    /// A key was created or updated.
    Written,
    Deleted,
}
