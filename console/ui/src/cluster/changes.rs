//! The known changes, and how complete they are.

use std::collections::HashSet;
use std::sync::Arc;

use shared_api::changes::{Change, ChangeKey, ChangeLog, WINDOW_US};
use shared_cluster::handovers::{self, LockHistories};
use shared_time::WallTime;

use super::gaps::Coverage;
use crate::messages::changes::{Origin, Report};
use crate::table::table_state::TableState;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Changes {
    log: ChangeLog,
    /// The changes of `log`, newest first.
    pub(crate) rows: Vec<Change>,
    pub(crate) locks: Arc<LockHistories>,
    pub(crate) table: TableState<ChangeKey>,
    /// The last report, without its changes.
    pub(crate) coverage: Option<Report>,
    /// The last response of the servers' list.
    last_read: Option<Coverage>,
}

impl Changes {
    /// Notes a response, and returns the start of the time before it of which the servers have lost the changes.
    pub(crate) fn find_gap(&mut self, report: &Report, now: WallTime) -> Option<WallTime> {
        let is_of_servers = matches!(report.origin, Origin::Servers { .. });
        let read = is_of_servers.then_some(Coverage { since: report.recent.since, read_at: now });
        let earlier = std::mem::replace(&mut self.last_read, read)?;
        read?.gap_after(earlier)
    }

    /// Returns the changes that the report has added or repeated.
    pub(crate) fn apply(&mut self, mut report: Report, now: WallTime) -> impl Iterator<Item = &Change> {
        let reported: HashSet<ChangeKey> = report.recent.changes.iter().map(Change::key).collect();
        let count = report.recent.changes.len();
        let is_whole = report.origin == Origin::Servers { is_first: true };
        if is_whole {
            self.log = ChangeLog::default();
        }
        // Do not expire changes that the servers still list. Their `since` follows their own clock, which may differ
        // from the console's.
        let start = match report.origin {
            Origin::Servers { .. } => report.recent.since.min(hour_before(now)),
            Origin::Comparison { .. } => hour_before(now),
        };
        let has_expired = self.rows.last().is_some_and(|oldest| oldest.time < start);
        let is_outdated = is_whole || has_expired || !report.recent.changes.is_empty();
        for change in std::mem::take(&mut report.recent.changes) {
            match report.origin {
                Origin::Servers { .. } => self.log.replace(change),
                Origin::Comparison { .. } => self.log.record(change),
            }
        }
        if is_outdated {
            self.rows = self.log.after(0);
            self.rows.retain(|change| change.time >= start);
            self.rows.sort_by_key(|change| change.time);
            self.locks = handovers::histories(&self.rows).into();
            self.rows.reverse();
            self.table.invalidate();
        }
        let recent = &mut report.recent;
        recent.since = recent.since.max(start);
        recent.dropped_until = recent.dropped_until.max(self.log.dropped_until()).filter(|until| *until > start);
        let locks_start = self.log.locks_dropped_until().map_or(start, |until| until.max(start));
        recent.locks_since = recent.locks_since.map(|since| since.max(locks_start));
        self.coverage = Some(report);
        self.rows.iter().filter(move |change| reported.contains(&change.key())).take(count)
    }

    /// The changes whose last repetition was at or before a time.
    pub(crate) fn until(&self, time: WallTime) -> impl Iterator<Item = &Change> {
        self.rows.iter().filter(move |change| change.time <= time)
    }

    /// The time from which the changes are known.
    pub(crate) fn since(&self) -> Option<WallTime> {
        Some(self.coverage.as_ref()?.recent.since)
    }

    /// The time from which the changes of locks are known.
    pub(crate) fn locks_since(&self) -> Option<WallTime> {
        self.coverage.as_ref()?.recent.locks_since
    }

    pub(crate) fn is_compared(&self) -> bool {
        matches!(self.coverage, Some(Report { origin: Origin::Comparison { .. }, .. }))
    }
}

fn hour_before(now: WallTime) -> WallTime {
    WallTime::from_micros(now.micros() - WINDOW_US)
}
