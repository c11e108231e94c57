//! Raft role of each server over time, as drawn by the timeline.
//!
//! Filled from elections and member changes. Unobserved periods stay unknown.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use shared_events::MemberStatus;
use shared_time::WallTime;

use crate::raft::{Leader, ObservedRaft};
use crate::server::{ServerRole, ServerRow};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    Leader,
    Follower,
    Candidate,
    /// Alive, without a known leader.
    NoLeader,
    /// Alive, but without contact with the leader that the others have.
    CutOff,
    Down,
    /// Not observed: no agent in reach knew.
    Unknown,
}

impl Phase {
    /// The present phase of a server. `None` if its row tells nothing new, so that the last phase goes on.
    pub fn of(row: &ServerRow, raft: &ObservedRaft) -> Option<Self> {
        Some(match row.role {
            // A server that has left counts as down whatever its role, because it may respond until the moment it
            // leaves.
            _ if row.status == Some(MemberStatus::Left) => Self::Down,
            ServerRole::Leader => Self::Leader,
            ServerRole::Follower | ServerRole::Learner if raft.has_leader() => Self::Follower,
            ServerRole::Candidate => Self::Candidate,
            ServerRole::CutOff => Self::CutOff,
            ServerRole::Silent => Self::Down,
            ServerRole::Down if row.status != Some(MemberStatus::Leaving) => Self::Down,
            ServerRole::Unknown if matches!(raft.leader, Leader::Unseen { .. }) => Self::Unknown,
            ServerRole::Down | ServerRole::Unknown => return None,
            _ => Self::NoLeader,
        })
    }
}

/// A phase that lasts from `at` until the node's next interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interval {
    pub at: WallTime,
    pub phase: Phase,
}

/// The moment at which a server became leader. A leader that reappears after an unobserved period does not count as a
/// new win.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Win {
    pub at: WallTime,
    pub node: String,
    /// The term that was won. `None` if the report is from a Consul client, which names a leader without its term.
    pub term: Option<u64>,
}

/// Two reports of one win, one of them without the term, are at most this far apart.
const SAME_WIN_US: u64 = 10_000_000;

/// Minimum and maximum time displayed without zoom.
const LEAST_US: u64 = 60_000_000;
const MOST_US: u64 = 24 * 3_600_000_000;
/// Zoom levels, shortest first.
const SPANS_US: [u64; 10] = [
    100_000,
    1_000_000,
    10_000_000,
    LEAST_US,
    5 * 60_000_000,
    20 * 60_000_000,
    3_600_000_000,
    6 * 3_600_000_000,
    12 * 3_600_000_000,
    MOST_US,
];

/// Displayed part of the timeline; `None` shows all of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span(Option<u64>);

impl Span {
    /// Zooms one level in or out. `all` is the length of the whole timeline.
    pub fn zoom(&mut self, closer: bool, all: u64) {
        let now = self.us(all);
        let next =
            if closer { SPANS_US.iter().rev().find(|us| **us < now) } else { SPANS_US.iter().find(|us| **us > now) };
        self.0 = next.copied().or(self.0).filter(|us| *us < all);
    }

    pub fn us(self, all: u64) -> u64 {
        self.0.map_or(all, |us| us.min(all))
    }

    pub fn is_all(self) -> bool {
        self.0.is_none()
    }
}

/// A server notices that it has lost its leader at most this long after the leader has noticed that the server is
/// silent.
const SILENCE_US: u64 = 1_500_000;
/// The most rows that are kept. A new server takes the row of the one that departed first.
const NODES_MAX: usize = 32;
const STRETCHES_MAX: usize = 500;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    rows: BTreeMap<String, Vec<Interval>>,
    /// Nodes that are no servers any more. The last interval of such a row counts as the time of the departure.
    #[serde(default)]
    departed: BTreeSet<String>,
    /// Time when each term's leader was elected.
    pub terms: BTreeMap<u64, WallTime>,
    /// The periods in which no write succeeded. The key is the end of a period, and the value its start.
    outages: BTreeMap<WallTime, WallTime>,
    /// The won elections, oldest first.
    wins: Vec<Win>,
}

impl Timeline {
    pub fn nodes(&self) -> impl Iterator<Item = (&str, &[Interval])> {
        self.rows.iter().map(|(node, row)| (node.as_str(), row.as_slice()))
    }

    /// The rows without those of the servers that departed before `start`.
    pub fn nodes_since(&self, start: WallTime) -> impl Iterator<Item = (&str, &[Interval])> {
        self.nodes().filter(move |(node, _)| self.departure(node).is_none_or(|at| at >= start))
    }

    /// The rows of the last day, by name. If there are more than `count_max`, the earliest departures are left out.
    pub fn recent_nodes(&self, now: WallTime, count_max: usize) -> Vec<(&str, &[Interval])> {
        let start = WallTime::from_micros(now.micros().saturating_sub_unsigned(MOST_US));
        let mut rows: Vec<_> = self.nodes_since(start).collect();
        rows.sort_by_key(|(node, _)| self.departure(node).map(Reverse));
        rows.truncate(count_max);
        rows.sort_by_key(|(node, _)| *node);
        rows
    }

    /// The number of rows of the last day.
    pub fn recent_count(&self, now: WallTime) -> usize {
        self.recent_nodes(now, NODES_MAX).len()
    }

    /// Updates the set of departed nodes from the current servers. A node has departed if it is not among them, or has
    /// left.
    pub fn set_servers(&mut self, servers: &[ServerRow]) {
        // An empty list means that the servers are unknown, not that all have departed.
        if servers.is_empty() {
            return;
        }
        let has_left = |server: &ServerRow| !server.in_raft && server.status == Some(MemberStatus::Left);
        let is_current = |node: &String| servers.iter().any(|it| !has_left(it) && (it.node == *node || it.id == *node));
        let nodes = self.rows.keys().chain(servers.iter().map(|server| &server.node));
        self.departed = nodes.filter(|node| !is_current(node)).cloned().collect();
    }

    fn departure(&self, node: &str) -> Option<WallTime> {
        let last = self.rows.get(node)?.last()?;
        self.departed.contains(node).then_some(last.at)
    }

    fn current_nodes(&self) -> Vec<String> {
        self.rows.keys().filter(|node| !self.departed.contains(*node)).cloned().collect()
    }

    /// Makes room for the row of a new node by removing the row that departed first, and returns whether there is room.
    /// No row is removed for a node that has itself departed.
    fn make_room_for(&mut self, node: &str) -> bool {
        if self.rows.len() >= NODES_MAX && !self.departed.contains(node) {
            let departures = self.rows.keys().filter_map(|other| Some((self.departure(other)?, other)));
            if let Some(earliest) = departures.min().map(|(_, other)| other.clone()) {
                self.rows.remove(&earliest);
            }
        }
        self.rows.len() < NODES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Start of the oldest interval.
    pub fn start(&self) -> Option<WallTime> {
        self.rows.values().filter_map(|row| row.first()).map(|stretch| stretch.at).min()
    }

    /// Length of the whole timeline: at least a minute, at most a day.
    pub fn span_us(&self, now: WallTime) -> u64 {
        self.start().map_or(0, |begins| now.micros_since(begins)).clamp(LEAST_US, MOST_US)
    }

    /// Phase of a node at a moment.
    pub fn at(&self, node: &str, moment: WallTime) -> Option<Phase> {
        phase_at(self.rows.get(node)?, moment)
    }

    /// Starts a phase. Calls may be out of order, since records of the past arrive late.
    pub fn record(&mut self, node: &str, at: WallTime, phase: Phase) {
        self.enter(node, at, phase, false);
    }

    /// Replaces all that was recorded about a node from this time on.
    pub fn correct(&mut self, node: &str, since: WallTime, phase: Phase) {
        if let Some(row) = self.rows.get_mut(node) {
            row.retain(|stretch| stretch.at < since);
        }
        self.record(node, since, phase);
    }

    /// Records that a node is cut off from the leader. If its silence since `since` has just been recorded as a
    /// failure, that interval is corrected. Returns false if the node was already known to be cut off.
    pub fn record_cut_off(&mut self, node: &str, since: WallTime, now: WallTime) -> bool {
        let row = self.rows.get(node).map_or(&[][..], Vec::as_slice);
        let is_apart = |stretch: &&Interval| !matches!(stretch.phase, Phase::Leader | Phase::Follower);
        let apart = || row.iter().rev().take_while(is_apart);
        let is_new = apart().all(|stretch| stretch.phase != Phase::CutOff);
        let is_recent = |stretch: &&Interval| stretch.at >= since && now.micros_since(stretch.at) < SILENCE_US;
        match row.last().filter(is_recent).filter(|stretch| stretch.phase == Phase::Down) {
            Some(&Interval { at, .. }) => self.correct(node, at, Phase::CutOff),
            None => self.record(node, now, Phase::CutOff),
        }
        is_new
    }

    /// Whether a node was cut off at some time of the `ms` before `end`.
    pub fn was_cut_off(&self, node: &str, end: WallTime, ms: u64) -> bool {
        let is_within = |stretch: &&Interval| stretch.at <= end && end.micros_since(stretch.at) / 1_000 <= ms;
        self.rows.get(node).into_iter().flatten().filter(is_within).any(|stretch| stretch.phase == Phase::CutOff)
    }

    /// Moves the intervals of a server ID to its node name.
    pub fn rename(&mut self, id: &str, name: &str) {
        self.wins.iter_mut().filter(|win| win.node == id).for_each(|win| name.clone_into(&mut win.node));
        self.wins.dedup_by(|a, b| a.term.is_some() && a.term == b.term && a.node == b.node);
        for stretch in self.rows.remove(id).unwrap_or_default() {
            self.record(name, stretch.at, stretch.phase);
        }
    }

    /// Starts a phase of a node. With `again`, a new interval starts even if the phase stays the same.
    fn enter(&mut self, node: &str, at: WallTime, phase: Phase, again: bool) {
        if !self.rows.contains_key(node) {
            if node.is_empty() || !self.make_room_for(node) {
                return;
            }
            self.rows.insert(node.to_owned(), Vec::new());
        }
        let Some(row) = self.rows.get_mut(node) else { return };
        let index = row.partition_point(|stretch| stretch.at <= at);
        if index > 0 && row[index - 1].phase == phase && !again {
            return;
        }
        if index > 0 && row[index - 1].at == at {
            row[index - 1].phase = phase;
        } else {
            row.insert(index, Interval { at, phase });
        }
        // Adjacent intervals with the same phase are merged into the earlier one, except for those of a re-elected
        // leader.
        let terms = &self.terms;
        row.dedup_by(|later, earlier| {
            let is_election = later.phase == Phase::Leader && terms.values().any(|won| *won == later.at);
            later.phase == earlier.phase && !is_election
        });
        if row.len() > STRETCHES_MAX {
            row.remove(0);
        }
    }

    /// Records that `leader` won `term` (0 if unknown) at `at`. Candidates and nodes without a leader become
    /// followers. The previous leader becomes a follower only in a `history` record; live, it may have failed, so
    /// it must report itself.
    pub fn record_leader(&mut self, leader: &str, term: u64, at: WallTime, history: bool) {
        if term > 0 {
            self.terms.entry(term).or_insert(at);
            self.record_win(leader, Some(term), at);
        }
        while self.terms.len() > STRETCHES_MAX {
            self.terms.pop_first();
        }
        let others: Vec<String> = self.rows.keys().filter(|node| *node != leader).cloned().collect();
        for node in others {
            match self.at(&node, at) {
                Some(Phase::NoLeader | Phase::Candidate) if history || !self.led_before(&node, at) => {
                    self.record(&node, at, Phase::Follower)
                }
                Some(Phase::Leader) => self.record(&node, at, if history { Phase::Follower } else { Phase::NoLeader }),
                _ => {}
            }
        }
        // A re-elected leader starts a new interval, because it did not lead in between.
        let is_new = term > 0 && self.terms.get(&term) == Some(&at);
        self.enter(leader, at, Phase::Leader, is_new);
    }

    /// Records a win, unless another report of it came first.
    pub fn record_win(&mut self, node: &str, term: Option<u64>, at: WallTime) {
        if node.is_empty() || term.is_some() && self.wins.iter().any(|win| win.term == term && win.node == node) {
            return;
        }
        if let Some(last) = self.wins.last_mut().filter(|last| last.node == node)
            && (term.is_none() || last.term.is_none())
            && last.at.micros().abs_diff(at.micros()) < SAME_WIN_US
        {
            last.term = last.term.or(term);
            return;
        }
        self.wins.insert(self.wins.partition_point(|win| win.at <= at), Win { at, node: node.to_owned(), term });
        if self.wins.len() > STRETCHES_MAX {
            self.wins.remove(0);
        }
    }

    /// The won elections, oldest first.
    pub fn wins(&self) -> &[Win] {
        &self.wins
    }

    /// Whether the node was the leader before its current phase as candidate or without leader.
    fn led_before(&self, node: &str, moment: WallTime) -> bool {
        let Some(row) = self.rows.get(node) else { return false };
        let mut before = row[..row.partition_point(|stretch| stretch.at <= moment)].iter().rev();
        before
            .find(|stretch| !matches!(stretch.phase, Phase::NoLeader | Phase::Candidate))
            .is_some_and(|s| s.phase == Phase::Leader)
    }

    /// Records that no write succeeded for `ms` before `end`. Several servers can report one outage; the first report
    /// is kept.
    pub fn record_outage(&mut self, end: WallTime, ms: u64) {
        let us = i64::try_from(ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
        let start = WallTime::from_micros(end.micros().saturating_sub(us));
        if self.outages.iter().any(|(known_end, known_start)| *known_start <= end && start <= *known_end) {
            return;
        }
        self.outages.insert(end, start);
        while self.outages.len() > STRETCHES_MAX {
            self.outages.pop_first();
        }
    }

    /// Start and end of each period in which no write succeeded, oldest first.
    pub fn outages(&self) -> impl Iterator<Item = (WallTime, WallTime)> + '_ {
        self.outages.iter().map(|(end, start)| (*start, *end))
    }

    /// Marks all current servers as unobserved from now on.
    pub fn record_unknown(&mut self, at: WallTime) {
        for node in self.current_nodes() {
            self.record(&node, at, Phase::Unknown);
        }
    }

    /// Records that the cluster has no leader, for all current servers that are not known to be down.
    pub fn record_leaderless(&mut self, at: WallTime) {
        for node in self.current_nodes() {
            if matches!(self.at(&node, at), Some(Phase::Leader | Phase::Follower | Phase::CutOff | Phase::Unknown)) {
                self.record(&node, at, Phase::NoLeader);
            }
        }
    }

    /// Keeps only these nodes and forgets all terms.
    pub fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.rows.retain(|node, _| is_kept(node));
        self.terms.clear();
        self.wins.clear();
        self.outages.clear();
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Phase at a moment; `None` before the first interval.
pub fn phase_at(row: &[Interval], moment: WallTime) -> Option<Phase> {
    let index = row.partition_point(|stretch| stretch.at <= moment);
    index.checked_sub(1).map(|at| row[at].phase)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn t(s: i64) -> WallTime {
        WallTime::from_micros(s * 1_000_000)
    }

    #[test]
    fn zooming_out_shows_the_whole_timeline_again() {
        let mut span = Span::default();
        let all = 400_000_000;
        let mut seen = Vec::new();
        for closer in [true, true, true, true, true, true, false, false, false, false, false, false] {
            span.zoom(closer, all);
            seen.push(span.us(all) / 100_000);
        }
        assert_eq!(seen, [3_000, 600, 100, 10, 1, 1, 10, 100, 600, 3_000, 4_000, 4_000]);
        assert!(span.is_all());
    }

    #[test]
    fn records_may_arrive_out_of_order() {
        let mut line = Timeline::default();
        line.record_leader("two", 5, t(100), false);
        line.record("two", t(10), Phase::Follower);
        assert_eq!(line.at("two", t(5)), None);
        assert_eq!(line.at("two", t(50)), Some(Phase::Follower));
        assert_eq!(line.at("two", t(100)), Some(Phase::Leader));
    }

    #[test]
    fn intervals_move_from_server_id_to_node_name() {
        let mut line = Timeline::default();
        line.record("one", t(5), Phase::Follower);
        line.record_leader("9ffb7126", 1, t(3), false);
        line.record("9ffb7126", t(9), Phase::Down);
        line.rename("9ffb7126", "one");
        assert_eq!(line.nodes().map(|(node, _)| node).collect::<Vec<_>>(), ["one"]);
        assert_eq!(line.at("one", t(4)), Some(Phase::Leader));
        assert_eq!(line.at("one", t(10)), Some(Phase::Down));
    }

    #[test]
    fn a_new_leader_ends_the_interval_of_the_old_one() {
        let mut line = Timeline::default();
        line.record("one", t(1), Phase::Follower);
        line.record_leader("one", 1, t(2), false);
        line.record("two", t(2), Phase::Follower);
        line.record_leaderless(t(10));
        line.record("two", t(11), Phase::Candidate);
        line.record_leader("two", 2, t(12), false);
        let phases = [("one", 5), ("one", 10), ("one", 12), ("two", 11), ("two", 12)]
            .map(|(node, at)| line.at(node, t(at)).expect("known"));
        assert_eq!(phases, [Phase::Leader, Phase::NoLeader, Phase::NoLeader, Phase::Candidate, Phase::Leader]);
    }

    #[test]
    fn a_reelected_leader_starts_a_new_interval() {
        let mut line = Timeline::default();
        for (term, at) in [(1, 10), (1, 10), (2, 20)] {
            line.record_leader("one", term, t(at), false);
        }
        line.record("one", t(30), Phase::Leader);
        assert_eq!(line.nodes().next().map(|(_, row)| row.len()), Some(2));
    }

    #[test]
    fn unobserved_time_is_unknown() {
        let mut line = Timeline::default();
        line.record_leader("one", 1, t(10), false);
        line.record_unknown(t(20));
        assert_eq!(line.at("one", t(25)), Some(Phase::Unknown));
        line.record("one", t(30), Phase::Leader);
        assert_eq!((line.at("one", t(25)), line.at("one", t(30))), (Some(Phase::Unknown), Some(Phase::Leader)));
    }

    #[test]
    fn repeated_phases_are_one_interval() {
        let mut line = Timeline::default();
        line.record("one", t(1), Phase::Follower);
        line.record("one", t(2), Phase::Follower);
        assert_eq!(line.nodes().next().map(|(_, row)| row.len()), Some(1));
    }

    fn servers(names: &[&str]) -> Vec<ServerRow> {
        names.iter().map(|name| ServerRow { node: (*name).to_owned(), in_raft: true, ..ServerRow::default() }).collect()
    }

    /// Beside the server `z`, one server after the other joins at a full hour and departs a minute later.
    fn replaced_servers(count: i64) -> Timeline {
        let mut line = Timeline::default();
        line.record("z", t(0), Phase::Follower);
        for number in 0..count {
            let name = format!("s{number:03}");
            line.set_servers(&servers(&[&name, "z"]));
            line.record(&name, t(number * 3_600), Phase::Follower);
            line.record(&name, t(number * 3_600 + 60), Phase::Down);
        }
        line.set_servers(&servers(&["z"]));
        line
    }

    #[test]
    fn a_new_server_takes_the_row_of_the_one_that_departed_first() {
        let line = replaced_servers(100);
        let has_row = ["z", "s099", "s069", "s068"].map(|node| line.at(node, t(400_000)).is_some());
        assert_eq!(has_row, [true, true, true, false]);
    }

    #[test]
    fn a_server_that_is_listed_as_left_takes_no_row_of_a_full_timeline() {
        let mut line = replaced_servers(100);
        let mut listed = servers(&["z"]);
        listed.push(ServerRow { node: "s000".into(), status: Some(MemberStatus::Left), ..ServerRow::default() });
        line.set_servers(&listed);
        line.record("s000", t(400_000), Phase::Down);
        assert_eq!(line.at("s000", t(400_000)), None);
    }

    #[test]
    fn departed_servers_are_shown_for_a_day_and_give_way_to_current_ones() {
        let line = replaced_servers(3);
        for (now, count_max, expected) in [
            (10_000, 9, "s000 s001 s002 z"),
            (10_000, 2, "s002 z"),
            (10_000, 1, "z"),
            (87_000, 9, "s001 s002 z"),
            (400_000, 9, "z"),
        ] {
            let names: Vec<&str> = line.recent_nodes(t(now), count_max).into_iter().map(|(node, _)| node).collect();
            assert_eq!(names.join(" "), expected, "{now} {count_max}");
        }
    }

    #[test]
    fn a_departed_server_stays_down_through_a_lost_connection_and_an_election() {
        let mut line = replaced_servers(1);
        line.record_unknown(t(100));
        line.record_leaderless(t(101));
        line.record_leader("z", 2, t(102), false);
        assert_eq!(line.at("s000", t(103)), Some(Phase::Down));
    }
}
