//! The latest status changes of checks with their times: when did a check fail, does it flap?
//!
//! Not part of the state: snapshots do not have them, and servers that started at different times know different ones.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use imbl::Vector;
use shared_api::changes::{HealthChange, HealthChanges, WINDOW_US};
use shared_lists::check_output;
use shared_time::WallTime;

use super::catalog::Catalog;
use super::list::{CheckAge, CheckAges, CheckHistory};
use super::name::{Name, fold};
use super::record::Check;

/// The most status changes that are kept. The oldest are dropped first.
const CHANGES_MAX: usize = 4_096;
/// The period in which changes are counted, in microseconds.
const RECENT: i64 = 10 * 60 * 1_000_000;
/// The bytes that are kept of a check's output.
const OUTPUT_BYTES_MAX: usize = 256;

#[derive(Clone, Debug)]
struct StatusChange {
    /// The time of the log entry in microseconds.
    at: i64,
    node: Name,
    /// The check's ID in lower case.
    check: Name,
    /// `None` if the check got its first status, which is no flap.
    transition: Option<Arc<HealthChange>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct StatusChanges {
    /// The time of the entry that is being applied.
    pub(super) now: i64,
    /// The time after which all status changes are known. `None` before the first entry.
    complete_since: Option<i64>,
    changes: Vector<StatusChange>,
}

impl PartialEq for StatusChanges {
    /// Always equal: the status changes are no part of the state, and equal states may know different ones.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl StatusChanges {
    /// Sets the time of the log entry that is about to be applied.
    pub(super) fn advance(&mut self, now: i64) {
        self.now = now;
        self.complete_since.get_or_insert(now);
    }

    /// Records a change of a check's status, and does nothing if it still is `old`. `old` is `None` for a new check.
    pub(super) fn record(&mut self, node: &Name, id: &Name, old: Option<&str>, check: &Check) {
        if old == Some(check.fields.status_text()) {
            return;
        }
        if self.changes.len() == CHANGES_MAX {
            self.complete_since = self.changes.pop_front().map(|dropped| dropped.at);
        }
        let transition = old.map(|old| Arc::new(transition(self.now, old, check)));
        self.changes.push_back(StatusChange {
            at: self.now,
            node: Arc::clone(node),
            check: Arc::clone(id),
            transition,
        });
    }

    /// The changes of the hour before `now`, which is the time of the state.
    pub(super) fn last_hour(&self, now: i64) -> HealthChanges {
        let start = now.saturating_sub(WINDOW_US);
        let recent = self.changes.iter().filter(|change| change.at >= start);
        HealthChanges {
            since: WallTime::from_micros(self.complete_since.unwrap_or(now).max(start)),
            changes: recent.filter_map(|change| change.transition.clone()).collect(),
        }
    }

    /// The last change of each visible check of the catalog. `now` is the time of the state.
    pub(super) fn ages(&self, catalog: &Catalog, now: i64, is_visible: &dyn Fn(&Check) -> bool) -> CheckAges {
        let mut seen = HashSet::new();
        let latest = self.changes.iter().rev().filter(|change| seen.insert((&*change.node, &*change.check)));
        let age = |change: &StatusChange| {
            let check = catalog.nodes.get(&*change.node)?.checks.get(&change.check)?;
            is_visible(check).then(|| CheckAge {
                node: check.node.clone(),
                check_id: check.fields.id.clone(),
                status: check.fields.status_text().to_owned(),
                time: WallTime::from_micros(change.at),
            })
        };
        let since = WallTime::from_micros(self.complete_since.unwrap_or(now));
        CheckAges { since, checks: latest.filter_map(age).collect() }
    }

    /// The known status changes of these checks.
    pub(super) fn histories<'a>(&self, checks: impl Iterator<Item = &'a Arc<Check>>) -> Vec<CheckHistory> {
        let checks: Vec<_> = checks.collect();
        let nodes: HashSet<String> = checks.iter().map(|check| fold(&check.node)).collect();
        // For each node and check: the time of its last status change, and the number of its recent changes.
        let mut by_check: HashMap<(&str, &str), (i64, u32)> = HashMap::new();
        for change in self.changes.iter().rev().filter(|change| nodes.contains(&*change.node)) {
            let (_, recent) = by_check.entry((&change.node, &change.check)).or_insert((change.at, 0));
            *recent += u32::from(change.transition.is_some() && self.now - change.at <= RECENT);
        }
        let history = |check: &Arc<Check>| {
            let (changed_at, recent) = *by_check.get(&(&*fold(&check.node), &*fold(&check.fields.id)))?;
            Some(CheckHistory { node: check.node.clone(), check: check.fields.id.clone(), changed_at, recent })
        };
        checks.into_iter().filter_map(history).collect()
    }
}

fn transition(at: i64, old: &str, check: &Check) -> HealthChange {
    // A URL that was cut could no longer be recognised.
    let output = check_output::masked(check.fields.output.lines().next().unwrap_or_default());
    HealthChange {
        time: WallTime::from_micros(at),
        node: check.node.clone(),
        check_id: check.fields.id.clone(),
        service_name: check.service_name.clone(),
        from: old.to_owned(),
        status: check.fields.status_text().to_owned(),
        output: output[..output.floor_char_boundary(OUTPUT_BYTES_MAX)].to_owned(),
    }
}
