//! The latest status changes of checks with their times: when did a check fail, does it flap?
//!
//! Not part of the state: snapshots do not have them, and servers that started at different times know different ones.

use std::collections::HashMap;
use std::sync::Arc;

use imbl::Vector;

use super::list::CheckHistory;
use super::name::{Name, fold};
use super::record::{Check, CheckStatus};

/// Changes kept. The oldest are dropped first.
const CHANGES_MAX: usize = 4_096;
/// The period in which changes are counted, in microseconds.
const RECENT: i64 = 10 * 60 * 1_000_000;

#[derive(Clone, Debug)]
struct StatusChange {
    /// The time of the log entry in microseconds.
    at: i64,
    node: Name,
    /// The folded ID.
    check: Name,
}

#[derive(Clone, Debug, Default)]
pub(super) struct StatusChanges {
    /// The time of the entry that is being applied.
    pub(super) now: i64,
    changes: Vector<StatusChange>,
}

impl PartialEq for StatusChanges {
    /// Equal states may have different histories.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl StatusChanges {
    /// Records the new status of a check, unless it is the old one.
    pub(super) fn record(&mut self, node: &Name, check: &Name, old: CheckStatus, new: CheckStatus) {
        if old == new {
            return;
        }
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back(StatusChange { at: self.now, node: Arc::clone(node), check: Arc::clone(check) });
    }

    /// The known status changes of these checks.
    pub(super) fn histories<'a>(&self, checks: impl Iterator<Item = &'a Arc<Check>>) -> Vec<CheckHistory> {
        if self.changes.is_empty() {
            return Vec::new();
        }
        // The time of the last change, and the number of recent ones.
        let mut by_check: HashMap<(&str, &str), (i64, u32)> = HashMap::with_capacity(self.changes.len());
        for change in self.changes.iter().rev() {
            let (_, recent) = by_check.entry((&change.node, &change.check)).or_insert((change.at, 0));
            *recent += u32::from(self.now - change.at <= RECENT);
        }
        let history = |check: &Arc<Check>| {
            let (changed_at, recent) = *by_check.get(&(&*fold(&check.node), &*fold(&check.fields.id)))?;
            Some(CheckHistory { node: check.node.clone(), check: check.fields.id.clone(), changed_at, recent })
        };
        checks.filter_map(history).collect()
    }
}
