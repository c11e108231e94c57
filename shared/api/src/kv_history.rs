//! The history of keys, which Consul lacks. `assets/docs/history.md` has the parameters.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_time::WallTime;

use crate::encoding::{binary, is_default, nanoseconds};
use crate::trash::{Missing, Report};

/// The paths of the history endpoints. A key or a prefix is appended to each.
pub const HISTORY_PATH: &str = "/v1/kv-history/";
pub const PURGE_PATH: &str = "/v1/kv-purge/";
pub const RESTORE_PATH: &str = "/v1/kv-restore/";

/// The most that a server's trash takes of its disk: the size of the largest state that can be restored.
pub const TRASH_BYTES_MAX: u64 = 4 << 30;

/// The size limit of the list of changes in a restore's plan, because the plan must fit into one message.
const LISTED_BYTES_MAX: usize = 8 << 20;
/// The bytes that each listed change counts toward `LISTED_BYTES_MAX`, in addition to its key.
const ROW_BYTES: usize = 32;

/// A page of versions, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct History {
    /// The prefixes that record any of the selected keys. Empty: the history is off for them.
    pub prefixes: Vec<Prefix>,
    /// `None` if the servers keep no recursive deletes.
    pub trash: Option<TrashStatus>,
    pub versions: Vec<Version>,
    /// The number of rows on all pages together.
    pub total: usize,
    /// The number of deletions in the last day that no server that has answered has a record of. They may be of any keys.
    #[serde(skip_serializing_if = "is_default")]
    pub unknown_deletions: u64,
}

impl History {
    /// The part of `folder` that a restore to the moment before `version` concerns: the folder that it has deleted, or
    /// else the largest part that one history records.
    pub fn recorded_part<'a>(&'a self, folder: &'a str, version: &'a Version) -> &'a str {
        if version.in_trash || version.dropped {
            return version.folder.as_deref().filter(|deleted| deleted.len() > folder.len()).unwrap_or(folder);
        }
        let prefixes = self.prefixes.iter().map(|it| it.prefix.as_str());
        let widest = prefixes.filter(|prefix| version.key.starts_with(prefix)).min();
        widest.filter(|prefix| prefix.len() > folder.len()).unwrap_or(folder)
    }
}

/// The trash, in which the servers keep deleted folders for a day. The figures are those of one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TrashStatus {
    pub max_bytes: u64,
    /// `None` if the token may not read the trash.
    pub contents: Option<TrashContents>,
    /// The trash also keeps what a transaction with [`crate::trash::PLAN`] deletes.
    #[serde(skip_serializing_if = "is_default")]
    pub keeps_plans: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TrashContents {
    pub deletions: u64,
    pub bytes: u64,
}

/// A prefix whose history is on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Prefix {
    pub prefix: String,
    pub limits: Limits,
    pub versions: u64,
    pub bytes: u64,
    /// The history has every change after this index and time.
    pub since_index: u64,
    pub since_time: WallTime,
}

/// The limits of a history. They apply to all keys of its prefix together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Limits {
    pub versions: u64,
    /// The longest time for which a version is kept, in nanoseconds.
    #[serde(with = "nanoseconds")]
    pub age: i64,
    pub bytes: u64,
}

impl Limits {
    pub const DEFAULT: Self = Self { versions: 100_000, age: 30 * 24 * 3_600 * 1_000_000_000, bytes: 128 << 20 };
    /// The highest limit of versions that can be set. It is bounded because a read of the history scans the versions.
    pub const VERSIONS_MAX: u64 = 1_000_000;
    /// The highest limit of bytes that can be set: a quarter of the largest state that can be restored.
    pub const BYTES_MAX: u64 = 1 << 30;
}

/// A key as a write left it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Version {
    pub key: String,
    pub index: u64,
    /// The time of the write. `None` for [`Operation::Earlier`].
    pub time: Option<WallTime>,
    pub operation: Operation,
    #[serde(with = "binary")]
    pub value: Bytes,
    pub flags: u64,
    pub deleted: bool,
    /// The value was erased from the history by a purge.
    pub purged: bool,
    /// The author of the write. `None` without ACLs, and for the servers' own writes.
    pub author: Option<Author>,
    /// The number of keys that the row stands for. It is above 1 only in [`View::Writes`].
    pub keys: usize,
    /// The trash has the keys that this write has deleted recursively.
    #[serde(skip_serializing_if = "is_default")]
    pub in_trash: bool,
    /// In [`View::Writes`], the prefix of a deletion that the trash knows.
    #[serde(skip_serializing_if = "is_default")]
    pub folder: Option<String>,
    /// No server that has answered keeps all keys of that deletion.
    #[serde(skip_serializing_if = "is_default")]
    pub dropped: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Author {
    #[serde(rename = "AccessorID")]
    pub accessor_id: String,
    pub description: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    /// The write was not recorded; the history or the trash knows only its result.
    #[default]
    Earlier,
    Set,
    Cas,
    Delete,
    DeleteTree,
    Lock,
    Unlock,
    SessionEnd,
    Restore,
}

/// Selects which rows a [`History`] has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum View {
    #[default]
    Versions,
    /// One row for each write, with its last key.
    Writes,
    /// The last deletion of each key that does not exist.
    Deleted,
}

/// The changes of a restore, made or to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestorePlan {
    /// The index of this preview. A restore that sends it as `?cas=` is refused if a selected key has changed since.
    pub preview_index: u64,
    pub created: usize,
    pub updated: usize,
    pub deleted: usize,
    /// The changes, ordered by key. A very long list is truncated, but the counts cover all changes.
    pub changes: Vec<PlannedChange>,
    /// No history knows the moment, so the restore only creates the keys that recursive deletes have removed.
    #[serde(skip_serializing_if = "is_default")]
    pub from_trash: bool,
    /// The keys of the trash that exist again, and stay as they are.
    #[serde(skip_serializing_if = "is_default")]
    pub existing: usize,
    #[serde(skip_serializing_if = "is_default")]
    pub trash: Option<Box<Report>>,
}

impl RestorePlan {
    /// The plan with these changes, which are ordered by key.
    pub fn new<'a>(preview_index: u64, changes: impl Iterator<Item = (Action, &'a str)>) -> Self {
        let mut plan = Self { preview_index, ..Self::default() };
        let mut bytes = 0;
        for (action, key) in changes {
            match action {
                Action::Create => plan.created += 1,
                Action::Update => plan.updated += 1,
                Action::Delete => plan.deleted += 1,
            }
            bytes += ROW_BYTES + key.len();
            if bytes <= LISTED_BYTES_MAX {
                plan.changes.push(PlannedChange { key: key.to_owned(), action });
            }
        }
        plan
    }

    /// Says what a restore from the trash lacks, unless it is whole.
    pub fn missing(&self) -> Option<&Missing> {
        self.trash.as_ref()?.missing.as_ref()
    }

    pub fn total(&self) -> usize {
        self.created + self.updated + self.deleted
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PlannedChange {
    pub key: String,
    pub action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Create,
    Update,
    Delete,
}

impl fmt::Display for Operation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}

impl fmt::Display for View {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}
