//! PURE: decides whether a write that has waited may still enter the log.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_runtime::arrival::Arrival;
use agent_store::Store;
use agent_store::command::{Command, EncodedCommand, KvCommand, Outcome};
use agent_store::footprint::Extent;
use shared_time::WallTime;

use super::log_clock::{LogClock, Now};
use super::recent::RecentWrites;
use crate::types::{LogId, consul_index_of};

/// Writes that arrive within this time of each other are concurrent, and apply in any order. Programs wait longer before
/// they give up, and the estimates of arrivals are more exact.
pub(super) const CONCURRENT_WITHIN: Duration = Duration::from_millis(100);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Propose,
    /// The verdict depends on entries that are not applied yet.
    Wait,
    /// The write is not proposed, and has this outcome.
    Answer(Outcome),
    Refuse,
}

/// An applied entry with a command.
pub(crate) struct Applied {
    pub(crate) term: u64,
    pub(crate) at: WallTime,
    /// The time for which the write had waited when it was proposed.
    pub(crate) waited: Duration,
    /// Empty unless the command has a caller, and has written.
    pub(crate) written: Vec<Extent>,
    pub(crate) is_blind: bool,
}

#[derive(Default)]
pub(super) struct Order {
    pub(super) clock: LogClock,
    pub(super) recent: RecentWrites,
    /// The callers' writes that this server has proposed and that have no outcome yet, by a rising number.
    pub(super) in_flight: BTreeMap<u64, (Arrival, EncodedCommand)>,
    pub(super) last_applied: Option<LogId>,
}

impl Order {
    pub(super) fn record(&mut self, entry: Applied, now: Now) {
        let arrival = self.clock.convert(entry.term, entry.at, now).earlier_by(entry.waited);
        // An overwrite makes an earlier write succeed without effect. That is linearizable only if it was acknowledged
        // after the earlier one began, which only the clock of the server that has proposed it can prove.
        let is_overwrite = entry.is_blind && self.clock.has_led(entry.term);
        for extent in entry.written {
            self.recent.insert(extent, arrival, is_overwrite);
        }
    }

    /// Judges a write at the leader of `term`. `store` has all entries that were recorded.
    pub(super) fn judge(&self, command: &Command, arrival: Arrival, term: u64, store: &Store) -> Verdict {
        let extents = store.footprint(command);
        if extents.is_empty() {
            return Verdict::Propose;
        }
        let has_earlier_terms = self.last_applied.is_some_and(|id| id.leader_id.term >= term);
        if !has_earlier_terms {
            return Verdict::Wait;
        }
        let is_later = |other: Arrival| other.since(arrival) > CONCURRENT_WITHIN;
        let latest: Vec<_> = extents.iter().map(|extent| self.recent.latest(extent)).collect();
        if command.is_blind() && latest.iter().all(|latest| latest.overwrite.is_some_and(is_later)) {
            return Verdict::Answer(store.outcome_if_replaced(command));
        }
        if latest.iter().any(|latest| latest.write.is_some_and(is_later)) {
            return self.judge_overtaken(command, store);
        }
        let later_in_flight = self.in_flight.values().filter(|(other, _)| is_later(*other));
        let mut contested = later_in_flight.flat_map(|(_, other)| store.claims(other));
        let is_contested = contested.any(|other| extents.iter().any(|extent| extent.overlaps(&other)));
        if is_contested { Verdict::Wait } else { Verdict::Propose }
    }

    fn judge_overtaken(&self, command: &Command, store: &Store) -> Verdict {
        let next_index = consul_index_of(self.last_applied.as_ref()) + 1;
        match store.outcome_without_change(next_index, command) {
            Some(outcome) => Verdict::Answer(outcome),
            // A contender tries again after `false`, as after a lock delay, and would give up at an error.
            None if matches!(command.bare(), Command::Kv(KvCommand::Lock(_))) => Verdict::Answer(Outcome::Cas(false)),
            None => Verdict::Refuse,
        }
    }
}
