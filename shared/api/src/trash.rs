//! The trash, which Consul lacks: what each server keeps, and which deletions a restore has undone or lacked.

use std::fmt;

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

/// The parameter of `/v1/txn` with the ID of a plan, whose deletions the trash keeps as one.
pub const PLAN: &str = "plan";

/// The files that one server keeps for undo.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServerTrash {
    pub node: String,
    /// The reason why the server has not answered. The other fields are then unknown.
    pub error: Option<String>,
    pub deletions: u64,
    pub bytes: u64,
    pub max_bytes: u64,
    /// The number of deletions whose keys the server had no room for.
    pub dropped_deletions: u64,
    /// The paths of the snapshots of replaced states.
    pub states: Vec<String>,
    /// The replaced states that the server had no room for since its start.
    pub dropped_states: Vec<String>,
}

/// The deletions of the selected keys, by their part in a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Report {
    pub undone: Deletions,
    /// The deletions that a restore without an index or a time has not chosen.
    pub others: Deletions,
    /// `None` if the restore is whole.
    pub missing: Option<Missing>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Missing {
    /// The deletions whose keys no server has.
    pub dropped: Deletions,
    /// The number of deletions of which no server knows even the prefix.
    pub unknown: u64,
    /// The index of the last of those.
    pub unknown_until: u64,
    /// The servers that have not answered, each with the reason.
    pub unreachable: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Deletions {
    pub total: usize,
    pub keys: u64,
    /// Up to [`Self::LISTED_MAX`] of them, the newest first.
    pub newest: Vec<Deletion>,
}

/// A recursive delete, a transaction with several, or all deletions of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Deletion {
    pub index: u64,
    pub time: WallTime,
    pub folder: String,
    /// The number of selected keys; of all its keys if they were dropped.
    pub keys: u64,
}

impl Deletions {
    pub const LISTED_MAX: usize = 10;

    /// One line for each listed deletion, and one for the rest.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        let rest = self.total.saturating_sub(self.newest.len());
        self.newest.iter().map(ToString::to_string).chain((rest > 0).then(|| format!("and {rest} earlier")))
    }
}

impl FromIterator<Deletion> for Deletions {
    fn from_iter<I: IntoIterator<Item = Deletion>>(newest_first: I) -> Self {
        let mut all = Self::default();
        for deletion in newest_first {
            all.total += 1;
            all.keys += deletion.keys;
            if all.newest.len() < Self::LISTED_MAX {
                all.newest.push(deletion);
            }
        }
        all
    }
}

impl fmt::Display for Deletion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { index, time, folder, keys } = self;
        let folder = if folder.is_empty() { "/" } else { folder };
        let noun = if *keys == 1 { "key" } else { "keys" };
        write!(out, "{folder:?} with {keys} {noun}, deleted at index {index} ({time})")
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { dropped, unknown, unknown_until, unreachable } = self;
        if dropped.total > 0 {
            let lines = Vec::from_iter(dropped.lines()).join("; ");
            write!(out, "the trash has dropped deleted keys ({} in all): {lines}; ", dropped.keys)?;
        }
        if *unknown > 0 {
            write!(out, "it lacks deletions up to index {unknown_until} ({unknown} in all), perhaps of these keys; ")?;
        }
        if unreachable.is_empty() {
            write!(out, "open a backup for them")
        } else {
            write!(out, "try again once these servers answer, or open a backup: {}", unreachable.join("; "))
        }
    }
}
