//! Raft as observed from this console: the current state, and what the console remembers of earlier ones, such as
//! elections, outages and samples.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};
use shared::cluster::election::OutageDuration;
use shared::cluster::quorum::LostVoters;
use shared::cluster::raft::{Leader, LeaderInfo, ObservedRaft, Peer};
use shared::time::WallTime;

use super::elections::Elections;
use super::leader_contact::LeaderContact;
use super::raft_metrics::{AutopilotLimits, ContactSamples, LogSyncTimes};
use super::table_state::TableState;
use super::timeline::Timeline;

/// The new leader may report its election slightly later than its voters do.
const REPORT_DELAY_US: i64 = 1_000_000;
const SAMPLES_MAX: usize = 120;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Raft {
    /// The current state. `Raft` dereferences to it.
    pub observed: ObservedRaft,
    /// Number of voters that the cluster lost because dead servers were removed, until it has as many again or the
    /// notice is dismissed.
    pub lost_voters: Option<LostVoters>,
    pub elections: Elections,
    pub timeline: Timeline,
    /// Last period in which no write succeeded, from the last contact with the old leader to the first commit of the
    /// new one.
    pub last_outage: Option<OutageDuration>,
    /// The last term whose leader was written to the event log.
    pub last_logged_leader_term: Option<u64>,
    /// Start of the period in which the active agent was disconnected and its leader unknown. Cleared by the next
    /// report on the leader.
    pub unobserved_since: Option<WallTime>,
    /// The period in which the active agent was stopped, and its end: the time when a leader was known again.
    /// Durations that the agent reports for this period may be too short.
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

    /// Sets the leader. Keeps its details if it is the current one.
    pub fn set_leader(&mut self, id: &str, at: Option<WallTime>) {
        self.leader_seen(at.unwrap_or_default());
        self.observed.set_leader(id, at);
    }

    /// Sets the leader by node name and looks up its ID in the configuration.
    pub fn set_leader_by_name(&mut self, node: &str, at: WallTime) {
        let id = self.peers.iter().find(|peer| peer.node == node).map(|peer| peer.id.clone());
        match id {
            Some(id) => self.set_leader(&id, Some(at)),
            None => {
                self.leader_seen(at);
                let node = Some(node.to_owned());
                self.leader = Leader::Known(LeaderInfo { node, since: Some(at), ..LeaderInfo::default() });
            }
        }
    }

    /// How long no write succeeded before a new leader was seen at `at`. `None` if no other leader was known before.
    pub fn no_writes_until(&self, at: WallTime) -> Option<OutageDuration> {
        let since = match self.leader {
            Leader::Unknown => return None,
            Leader::None { since } => since,
            // The agent did not report the time between two leaders.
            Leader::Known(_) => None,
        };
        Some(since.map_or(OutageDuration::Unknown, |since| OutageDuration::Millis(at.micros_since(since) / 1_000)))
    }

    /// Records the time without writes that ended at `at`.
    pub fn record_outage(&mut self, at: WallTime, outage: Option<OutageDuration>) {
        if let Some(OutageDuration::Millis(ms)) = outage {
            self.timeline.record_outage(at, ms);
        }
        self.last_outage = outage.or(self.last_outage);
    }

    /// Records that there is no leader. Only the first report sets the time: the last contact with the leader, if the
    /// agent reports it.
    pub fn set_leaderless(&mut self, at: WallTime) {
        let last_contact = self.leader_contact.last_before(at);
        match self.leader {
            Leader::None { .. } => {}
            _ if last_contact.is_some() => self.leader = Leader::None { since: last_contact },
            // The loss happened before the console connected.
            Leader::Unknown => self.leader = Leader::None { since: None },
            Leader::Known(_) => {
                // The loss happened while disconnected, so its time is unknown. Except with a single voter: the
                // agent itself was the leader.
                let since = match self.unobserved_since.take() {
                    Some(from) => self.has_one_voter().then_some(from),
                    None => Some(at),
                };
                self.leader = Leader::None { since };
            }
        }
    }

    fn has_one_voter(&self) -> bool {
        self.peers.iter().filter(|peer| peer.voter != Some(false)).count() == 1
    }

    /// Records that the active agent was disconnected.
    pub fn connection_lost(&mut self, at: WallTime) {
        self.unobserved_since = self.unobserved_since.or(Some(at));
        self.local.contact_ms = None;
    }

    /// Records that the active agent's process was restarted.
    pub fn agent_restarted(&mut self) {
        self.restart_window = self.unobserved_since.map(|from| (from, None));
    }

    /// Time without writes before the new leader's first commit at `at`. `reported_ms` is that leader's measurement;
    /// it has none if it was restarted. A restarted sole voter was down as long as its agent.
    pub fn outage(&self, at: WallTime, reported_ms: Option<u64>) -> OutageDuration {
        let ends_before = |to: WallTime| at.micros() <= to.micros() + REPORT_DELAY_US;
        match (reported_ms, self.restart_window) {
            (Some(ms), _) => OutageDuration::Millis(ms),
            (None, Some((from, to))) if self.has_one_voter() && at >= from && to.is_none_or(ends_before) => {
                OutageDuration::Millis(at.micros_since(from) / 1_000)
            }
            _ => OutageDuration::Unknown,
        }
    }

    fn leader_seen(&mut self, at: WallTime) {
        self.unobserved_since = None;
        self.is_excluded = false;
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
        raft.set_leaderless(WallTime::from_micros(1));
        assert_eq!(raft.leader, Leader::None { since: None });
        raft.set_leader("a1", None);
        raft.set_leaderless(WallTime::from_micros(7));
        raft.set_leaderless(WallTime::from_micros(9));
        assert_eq!(raft.leader, Leader::None { since: Some(WallTime::from_micros(7)) });
    }

    #[test]
    fn commit_rates_are_per_second() {
        let mut raft = Raft::default();
        for (s, commit) in [(0, 10), (2, 14), (3, 14)] {
            raft.local.commit = Some(commit);
            raft.sample(WallTime::from_micros(s * 1_000_000));
        }
        assert_eq!(raft.commit_rates(), [2.0, 0.0]);
    }
}
