//! PURE: tells from the changes and rates that Quorate's servers keep which kinds of records are worth watching for
//! some seconds. If the servers keep none, all are.

use std::time::Duration;

use shared_api::changes::{Action, Change, Kind, RecentChanges};
use shared_api::top::Top;
use shared_diagnosis::Record;
use shared_time::WallTime;

/// The changes of this period are counted.
const PERIOD: Duration = Duration::from_secs(5);
/// With fewer additions in [`PERIOD`], a kind grows too slowly for any rule.
const ADDITIONS_MIN: usize = 3;
/// The rate of a caller from which its writes are watched. It is well below what a rule reports, because the servers
/// average over more seconds than the doctor watches.
const WRITES_PER_SECOND_MIN: f64 = 0.25;

#[derive(Clone, Copy)]
pub(crate) struct Activity<'a> {
    /// The heaviest callers, if all servers have listed theirs.
    pub(crate) top: Option<&'a Top>,
    pub(crate) recent: Option<&'a RecentChanges>,
    pub(crate) now: WallTime,
}

impl Activity<'_> {
    /// Whether records of this kind may be increasing. `Record::Node` stands for the whole catalog.
    pub(super) fn may_grow(self, record: Record) -> bool {
        let kinds: &[Kind] = match record {
            Record::Session => return self.has_writer(&["/v1/session/create", "Session."]),
            Record::Query => return self.has_writer(&["/v1/query", "PreparedQuery."]),
            Record::Key => &[Kind::Key],
            Record::Token => &[Kind::Token],
            Record::Policy => &[Kind::Policy],
            Record::Role => &[Kind::Role],
            _ => &[Kind::Node, Kind::Service, Kind::Check],
        };
        let is_addition = |change: &&Change| {
            let age = Duration::from_micros(self.now.micros_since(change.time));
            age <= PERIOD && change.action != Action::Deleted && kinds.contains(&change.object.kind)
        };
        self.recent.is_none_or(|recent| recent.changes.iter().filter(is_addition).count() >= ADDITIONS_MIN)
    }

    /// Whether an instance or a check may be changing again and again.
    pub(super) fn may_churn(self) -> bool {
        self.has_writer(&["/v1/catalog/", "/v1/agent/service/", "Catalog.", "/v1/txn", "Txn."])
    }

    /// Whether a caller writes often by an operation that has one of these texts in its name.
    fn has_writer(self, operations: &[&str]) -> bool {
        let Some(top) = self.top else { return true };
        let writers = top.rows.iter().filter(|row| row.is_write);
        let listed: f64 = writers.clone().map(|row| row.rate.requests_per_second).sum();
        let named = writers.filter(|row| operations.iter().any(|part| row.operation.contains(part)));
        let rate: f64 = named.map(|row| row.rate.requests_per_second).sum();
        // The writers that the list has no room for may be of any kind.
        rate + (top.writes.requests_per_second - listed).max(0.0) >= WRITES_PER_SECOND_MIN
    }
}

#[cfg(test)]
mod tests {
    use shared_api::changes::Object;
    use shared_api::top::{Caller, Rate};

    use super::*;

    const KINDS: [Record; 4] = [Record::Node, Record::Key, Record::Session, Record::Token];

    fn growing(top: Option<&Top>, recent: Option<&RecentChanges>) -> Vec<Record> {
        let activity = Activity { top, recent, now: WallTime::from_micros(60_000_000) };
        KINDS.into_iter().filter(|record| activity.may_grow(*record)).collect()
    }

    #[test]
    fn only_the_kinds_that_are_being_written_are_watched() {
        let rate = |requests_per_second| Rate { requests_per_second, bytes_per_second: 0.0 };
        let sessions = |total| {
            let operation = "PUT /v1/session/create".to_owned();
            let row = Caller { is_write: true, operation, rate: rate(2.0), ..Caller::default() };
            Top { writes: rate(total), rows: vec![row], ..Top::default() }
        };
        let keys = |second: i64| {
            let change = Change::new(Object::key("a"), Action::Written, 1, WallTime::from_micros(second * 1_000_000));
            RecentChanges { changes: vec![change; ADDITIONS_MIN], ..RecentChanges::default() }
        };
        assert_eq!(growing(None, None), KINDS);
        assert_eq!(growing(Some(&Top::default()), Some(&keys(50))), []);
        assert_eq!(growing(Some(&sessions(2.0)), Some(&keys(58))), [Record::Key, Record::Session]);
        let may_churn = |top| Activity { top: Some(&top), recent: None, now: WallTime::default() }.may_churn();
        assert_eq!([sessions(2.0), sessions(3.0)].map(may_churn), [false, true]);
    }
}
