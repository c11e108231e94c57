//! Raft as observed from this console: the current state, and what the console remembers of earlier ones, such as
//! elections, outages and samples.

pub mod leader_contact;
pub mod leader_view;
pub mod raft_metrics;

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};

use shared_cluster::election::{OutageDuration, Outcome};
use shared_cluster::quorum::LostVoters;
use shared_cluster::raft::{Leader, LeaderInfo, ObservedRaft, Peer};
use shared_cluster::timeline::Timeline;
use shared_time::WallTime;

use self::leader_contact::LeaderContact;
use self::raft_metrics::{AutopilotLimits, ContactSamples, LogSyncTimes};
use super::elections::Elections;
use crate::table::table_state::TableState;

/// A period in which no agent in reach had an acknowledged leader.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LeaderlessPeriod {
    /// The leader before this period.
    pub leader: Option<LeaderInfo>,
    /// The last contact with that leader, if observed.
    pub since: Option<WallTime>,
    pub noticed: WallTime,
    pub ended: Option<WallTime>,
    /// Whether the cluster is known to have no leader now. `was_certain` says that this was known at some time of the
    /// period.
    pub is_certain: bool,
    pub was_certain: bool,
    /// Whether, for some of the period, the console could not have seen a leader.
    pub was_isolated: bool,
}

impl LeaderlessPeriod {
    pub fn start(&self) -> WallTime {
        self.since.unwrap_or(self.noticed)
    }

    pub fn was_led_by(&self, leader: &LeaderInfo) -> bool {
        self.leader.as_ref().is_some_and(|before| before.is_same_server(leader))
    }
}

/// How much later than its voters the new leader may report its election.
const REPORT_DELAY_US: i64 = 1_000_000;
const SAMPLES_MAX: usize = 120;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Raft {
    /// The current state. `Raft` dereferences to it.
    pub observed: ObservedRaft,
    /// The notice that the cluster has fewer voters because dead servers were removed. It stays until the cluster has
    /// as many voters again, or the operator dismisses it.
    pub lost_voters: Option<LostVoters>,
    /// Whether the Raft configuration is taken from the leader's side of a partition, because the active agent is not
    /// on that side.
    pub is_configured_remotely: bool,
    /// The current period without a leader. It stays open after a leader is known, until the term shows whether that is
    /// the old leader.
    pub leaderless: Option<LeaderlessPeriod>,
    pub elections: Elections,
    pub timeline: Timeline,
    /// Last period in which no write succeeded, from the last contact with the old leader to the first commit of the
    /// new one.
    pub last_outage: Option<OutageDuration>,
    /// The last term whose leader was written to the event log.
    pub last_logged_leader_term: Option<u64>,
    /// Start of the period in which no agent was connected. Cleared by the next
    /// report on the leader.
    pub unobserved_since: Option<WallTime>,
    /// The start and the end of the period in which the active agent was restarted. It ends when a leader is known
    /// again. Durations that the agent reports for this period may be too short.
    pub restart_window: Option<(WallTime, Option<WallTime>)>,
    /// Contact of HashiCorp's servers with their leader.
    pub leader_contact: LeaderContact,
    /// Commit index by second, oldest first.
    pub commits: VecDeque<(WallTime, u64)>,
    pub contacts: ContactSamples,
    /// Sync times of the active agent.
    pub sync_times: Option<LogSyncTimes>,
    pub autopilot_limits: Option<AutopilotLimits>,
    /// Selection in the Servers and Replication panes, which show the same rows.
    pub table: TableState<String>,
}

impl Deref for Raft {
    type Target = ObservedRaft;

    fn deref(&self) -> &ObservedRaft {
        &self.observed
    }
}

impl DerefMut for Raft {
    fn deref_mut(&mut self) -> &mut ObservedRaft {
        &mut self.observed
    }
}

impl Raft {
    /// Whether these peers belong to another cluster: none of them is in the current configuration. Peers known
    /// only by address are compared by address.
    pub fn is_other_cluster(&self, peers: &[Peer]) -> bool {
        let same = |old: &Peer, new: &Peer| old.id == new.id || (old.id == old.address && old.address == new.address);
        let shared = || self.peers.iter().any(|old| peers.iter().any(|new| same(old, new)));
        !self.peers.is_empty() && !peers.is_empty() && !shared()
    }

    /// Whether the term of this server decreased. Terms only grow, so the server lost its data.
    pub fn has_term_regressed(&self, node: &str, term: u64) -> bool {
        self.local.node == node && self.local.term.is_some_and(|known| known > term)
    }

    /// Clears all state of the previous cluster. Timelines of nodes that keep their names are retained, terms and
    /// elections are not.
    pub fn reset_for_new_cluster(&mut self, peers: &[Peer]) {
        let Self { table, mut timeline, .. } = std::mem::take(self);
        timeline.retain(|node| peers.iter().any(|peer| peer.node == node));
        *self = Self { table, timeline, ..Self::default() };
    }

    /// Replaces the configuration, and completes the leader and the voters of elections from it.
    pub fn configure(&mut self, peers: Vec<Peer>) {
        for peer in peers.iter().filter(|peer| !peer.node.is_empty()) {
            self.elections.name_voter(&peer.id, &peer.node);
        }
        self.observed.configure(peers);
    }

    /// Records the time without writes that ended at `at`.
    pub fn record_outage(&mut self, at: WallTime, outage: Option<OutageDuration>) {
        // The timeline keeps the first report of an outage, so an empty one would hide the leader's measurement.
        if let Some(OutageDuration::Millis(ms @ 1..)) = outage {
            self.timeline.record_outage(at, ms);
        }
        self.last_outage = outage.or(self.last_outage);
    }

    /// The time without writes of the last won election, as the list of elections shows it. [`Self::last_outage`] is
    /// used only if the present leader's election is not in that list, because it may be a mere estimate by this
    /// console.
    pub fn election_outage(&self) -> Option<OutageDuration> {
        match self.elections.newest().find(|election| election.outcome == Outcome::Won) {
            Some(won) if self.leader_name().is_none_or(|leader| leader == won.candidate) => won.outage,
            _ => self.last_outage,
        }
    }

    /// The start of a period without a leader that is noticed now: the last contact with the leader, if the agents
    /// report it.
    pub fn lost_at(&self, now: WallTime) -> Option<WallTime> {
        match (self.leader_contact.last_before(now), self.unobserved_since) {
            // The loss happened while the console was disconnected, so its time is unknown. The exception is a single
            // voter, where the lost agent itself was the leader.
            (_, Some(from)) => self.has_one_voter().then_some(from),
            (Some(last_contact), None) => Some(last_contact),
            // The loss happened before the console connected.
            (None, None) if self.leader == Leader::Unknown => None,
            (None, None) => Some(now),
        }
    }

    fn has_one_voter(&self) -> bool {
        self.peers.iter().filter(|peer| peer.voter != Some(false)).count() == 1
    }

    /// Records that the last agent was disconnected.
    pub fn connection_lost(&mut self, at: WallTime) {
        self.unobserved_since = self.unobserved_since.or(Some(at));
        self.timeline.record_unknown(at);
    }

    /// Records that the active agent's process was restarted.
    pub fn agent_restarted(&mut self) {
        self.restart_window = self.unobserved_since.map(|from| (from, None));
    }

    /// The time without writes before the new leader's first commit at `at`. `reported_ms` is that leader's own
    /// measurement, which a restarted leader lacks. If a restarted leader is the only voter, the time for which its
    /// agent was down is used instead.
    pub fn outage(&self, at: WallTime, leader: &str, reported_ms: Option<u64>) -> OutageDuration {
        let ends_before = |to: WallTime| at.micros() <= to.micros() + REPORT_DELAY_US;
        match (reported_ms, self.restart_window) {
            // The measurement of a leader that was cut off is of no use, because it counts from its own last contact
            // with the old leader.
            (Some(ms), _) if self.timeline.was_cut_off(leader, at, ms) => OutageDuration::Unknown,
            (Some(ms), _) => OutageDuration::Millis(ms),
            (None, Some((from, to))) if self.has_one_voter() && at >= from && to.is_none_or(ends_before) => {
                OutageDuration::Millis(at.micros_since(from) / 1_000)
            }
            _ => OutageDuration::Unknown,
        }
    }

    /// Notes that a leader is known, which ends the period of the agent's restart.
    pub fn leader_seen(&mut self, at: WallTime) {
        if let Some((_, to @ None)) = &mut self.restart_window {
            *to = Some(at);
        }
    }

    /// Records the commit index, at most once a second.
    pub fn sample(&mut self, now: WallTime) {
        let Some(commit) = self.commit() else { return };
        if self.commits.back().is_some_and(|(at, _)| now.micros_since(*at) < 1_000_000) {
            return;
        }
        self.commits.push_back((now, commit));
        if self.commits.len() > SAMPLES_MAX {
            self.commits.pop_front();
        }
    }

    /// Commits per second over the last `seconds`, or over the time with samples if that is shorter.
    pub fn commit_rate(&self, seconds: u32) -> Option<f64> {
        let (end, last) = self.commits.back()?;
        let span_us = u64::from(seconds) * 1_000_000;
        let (start, first) = self.commits.iter().find(|(at, _)| end.micros_since(*at) <= span_us)?;
        (start < end).then(|| last.saturating_sub(*first) as f64 * 1e6 / end.micros_since(*start) as f64)
    }

    /// Commits per second between consecutive samples, oldest first.
    pub fn commit_rates(&self) -> Vec<f64> {
        let pairs = self.commits.iter().zip(self.commits.iter().skip(1));
        pairs
            .map(|((t0, c0), (t1, c1))| {
                let seconds = t1.micros_since(*t0) as f64 / 1e6;
                if seconds > 0.0 { c1.saturating_sub(*c0) as f64 / seconds } else { 0.0 }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_without_leader_starts_at_an_observed_loss() {
        let mut raft = Raft::default();
        let at = WallTime::from_micros;
        assert_eq!(raft.lost_at(at(1)), None);
        raft.leader = Leader::Known(LeaderInfo::default());
        assert_eq!(raft.lost_at(at(7)), Some(at(7)));
        raft.connection_lost(at(8));
        assert_eq!(raft.lost_at(at(9)), None);
    }

    #[test]
    fn commit_rates_are_per_second() {
        let mut raft = Raft::default();
        for (s, commit) in [(0, 10), (2, 14), (3, 14)] {
            raft.local.commit = Some(commit);
            raft.sample(WallTime::from_micros(s * 1_000_000));
        }
        assert_eq!(raft.commit_rates(), [2.0, 0.0]);
        assert_eq!([0, 1, 10].map(|seconds| raft.commit_rate(seconds)), [None, Some(0.0), Some(4.0 / 3.0)]);
    }
}
