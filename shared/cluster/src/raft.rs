//! Raft as the agents in reach observe it: configuration, their reports, the leader, log progress of each server.
//!
//! Event stream and polling fill the same fields. Unreported values are `None`. The leader is identified by its Raft
//! server ID; its address is used only until the ID is known. The agent whose members and catalog are shown is the
//! *active* agent.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use shared_events::{MemberState, MemberStatus, Progress, RaftPeer, RaftState, Role, StateDifference, WidenedTiming};
use shared_time::WallTime;

use super::election::{ElectionLog, Outcome};
use super::member::{is_server, is_up};

/// Consul: the default with `raft_multiplier = 5`, used while the agent's own setting is unknown.
const ELECTION_TIMEOUT_MS: u64 = 5_000;
/// The shortest silence that counts as a lost contact. Quorate's agents use shorter timeouts, but on a busy machine
/// such a silence is no failure.
const ELECTION_TIMEOUT_MS_MIN: u64 = 1_000;
/// A leader sends each server a message at least this often, so a longer time without contact means that the contact is
/// lost.
pub const SILENCE_MS: u64 = 500;
/// While a server is unreachable, a working relay of the servers' events is never silent for longer than this.
const RELAY_QUIET_US: u64 = 1_500_000;
/// Values of two servers are comparable if they are at most this far apart in time.
const COMPARABLE_US: u64 = 3_000_000;

/// One server of the Raft configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: String,
    /// The server's node name; empty while only its address is known.
    pub node: String,
    /// The server's Raft address, as `host:port`.
    pub address: String,
    /// Whether the server has a vote. `None` if the token may not read the configuration.
    pub voter: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Leader {
    /// No agent reported on the leader yet.
    #[default]
    Unknown,
    /// The cluster has no leader. `since` is set if the loss was observed.
    None {
        since: Option<WallTime>,
    },
    /// No agent in reach has a leader; the other servers may have one.
    Unseen {
        since: Option<WallTime>,
    },
    Known(LeaderInfo),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LeaderInfo {
    /// The leader's Raft ID. `None` while only its address is known.
    pub id: Option<String>,
    pub node: Option<String>,
    pub address: Option<String>,
    /// The start of the leader's term, if known.
    pub since: Option<WallTime>,
    /// Whether a quorum acknowledges the leader; `None` if the agent does not report it.
    pub confirmed: Option<bool>,
    /// Term of this leader, if reported.
    pub term: Option<u64>,
}

impl LeaderInfo {
    /// The leader that one of Quorate's servers names.
    pub fn of(state: &RaftState) -> Option<Self> {
        let since = state.leader_since;
        let confirmed = Some(state.confirmed);
        let term = Some(state.term);
        Some(Self { id: Some(state.leader_id.clone()?), since, confirmed, term, ..Self::default() })
    }

    /// Whether two leaders are the same server. Compares the first of ID, node name and address that is known for both.
    pub fn is_same_server(&self, other: &Self) -> bool {
        let pairs = [(&self.id, &other.id), (&self.node, &other.node), (&self.address, &other.address)];
        pairs.into_iter().find_map(|(own, other)| Some(own.as_ref()? == other.as_ref()?)).unwrap_or(false)
    }

    /// Whether two leaders are the same server, and their terms are not known to differ.
    pub fn is_same_term(&self, other: &Self) -> bool {
        self.is_same_server(other) && self.term.zip(other.term).is_none_or(|(own, other)| own == other)
    }

    pub fn is(&self, peer: &Peer) -> bool {
        self.id.as_ref() == Some(&peer.id)
    }

    /// Display name: node name, address or ID, whichever is known.
    pub fn name(&self) -> Option<&str> {
        self.node.as_deref().or(self.address.as_deref()).or(self.id.as_deref())
    }

    /// Moves `since` back to the election that began the term, so that every agent shows the same start.
    #[must_use]
    pub fn since_election(self, elections: &ElectionLog) -> Self {
        let won = elections.newest().find(|it| it.outcome == Outcome::Won && Some(it.term) == self.term);
        Self { since: self.since.into_iter().chain(won.map(|election| election.at)).min(), ..self }
    }

    /// Adds a later report about the same term. A server that was cut off or restarted saw the term begin late, so the
    /// earliest start counts.
    pub fn merge(&mut self, later: Self) {
        self.id = later.id.or(self.id.take());
        self.node = later.node.or(self.node.take());
        self.address = later.address.or(self.address.take());
        self.since = self.since.into_iter().chain(later.since).min();
        self.confirmed = later.confirmed.or(self.confirmed);
        self.term = later.term.or(self.term);
    }
}

/// One agent's statement about its leader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub node: String,
    /// The Raft ID of a server. Empty for a client, which repeats what some server said.
    pub id: String,
    /// The cluster is seen through this agent: members and catalog are its view.
    pub is_active: bool,
    pub role: Option<Role>,
    pub term: Option<u64>,
    /// The leader that the agent follows, which may be the agent itself.
    pub leader: Option<LeaderInfo>,
    /// The time since the agent's last contact with its leader. Only Consul's servers have it: Quorate's report the
    /// loss of the leader instead.
    pub contact_ms: Option<u64>,
    /// The agent's own Raft configuration; empty if it has none, or if that is unknown.
    pub peers: Vec<Peer>,
    #[serde(default)]
    pub differences: Vec<StateDifference>,
    /// Other servers refuse this server's vote requests because it is not in their configuration.
    pub is_excluded: bool,
    #[serde(default)]
    pub is_disk_slow: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub widened_timing: Option<Box<WidenedTiming>>,
    /// When the agent last changed the leader that it names.
    pub changed_at: WallTime,
    /// The last time at which the statement is known to have held.
    pub at: WallTime,
}

impl Report {
    /// Records the leader that the agent names now, or that it has none. A report about the same leader adds its
    /// details.
    pub fn set_leader(&mut self, leader: Option<LeaderInfo>, at: WallTime) {
        match (&mut self.leader, leader) {
            (Some(known), Some(new)) if known.is_same_term(&new) => known.merge(new),
            (None, None) => {}
            (known, new) => (*known, self.contact_ms, self.changed_at) = (new, None, at),
        }
    }

    /// Takes over the state of one of Quorate's servers.
    pub fn set_state(&mut self, state: &RaftState, at: WallTime) {
        self.set_leader(LeaderInfo::of(state), at);
        (self.role, self.term, self.is_excluded) = (Some(state.role), Some(state.term), state.is_excluded);
        self.is_disk_slow = state.is_disk_slow;
        self.widened_timing.clone_from(&state.widened_timing);
        self.peers = state.peers.iter().cloned().map(Peer::from).collect();
        self.differences.clone_from(&state.differences);
    }

    /// Whether the report of a Quorate client may be outdated. Such a client hears of no change while it is cut off
    /// from the server that relays events to it. Its report is doubtful if gossip has failed its leader, or suspects
    /// any server while no event has arrived for `quiet_us`: a leader reports a silent follower every second.
    pub fn is_relay_doubtful<'a>(&self, mut members: impl Iterator<Item = &'a MemberState>, quiet_us: u64) -> bool {
        let Some(id) = self.leader.as_ref().and_then(|leader| leader.id.as_ref()) else { return false };
        let is_doubtful = |member: &MemberState| match member.status {
            MemberStatus::Suspect => quiet_us > RELAY_QUIET_US && is_server(member),
            status => !is_up(status) && member.tags.get("id") == Some(id),
        };
        members.any(is_doubtful)
    }

    /// Whether this report comes from `peer`. With Raft protocol 2, or without permission to read the configuration, a
    /// peer's ID is its address; the node names are compared then.
    pub fn is_of(&self, peer: &Peer) -> bool {
        let is_named = peer.id == peer.address && peer.node == self.node;
        !self.id.is_empty() && (peer.id == self.id || is_named)
    }
}

/// Log progress of one server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServerProgress {
    /// The leader that the server last named, possibly through a relay.
    pub reported_leader: Option<LeaderInfo>,
    pub term: Option<u64>,
    pub last_log: Option<u64>,
    /// Match index: the highest index that the leader knows to be on this server's disk.
    pub matched: Option<u64>,
    /// Time of the server's last answer to the leader.
    pub answered_at: Option<WallTime>,
    pub commit: Option<u64>,
    pub applied: Option<u64>,
    /// Time since the leader's last contact with the server, in milliseconds, as of `seen`.
    pub contact_ms: Option<u64>,
    /// The term of the leader whose event last reported `contact_ms`; `None` without such an event. Such a leader sends
    /// an event when the server falls silent.
    pub contact_term: Option<u64>,
    /// The text of autopilot's last contact with the server, and the time at which a poll first returned this text.
    pub polled_contact: Option<(String, WallTime)>,
    /// Autopilot's figures for this server may be outdated ones that it keeps repeating.
    pub may_be_repeated: bool,
    pub healthy: Option<bool>,
    pub stable_since: Option<WallTime>,
    /// Serf status from the autopilot health endpoint.
    pub serf_alive: Option<bool>,
    pub seen: WallTime,
}

impl ServerProgress {
    /// Whether the leader has had no answer from this server, and no earlier answer was observed.
    pub fn is_unanswered(&self) -> bool {
        self.answered_at.is_some() && self.contact_ms.is_none()
    }
}

/// Raft state of the agent in use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LocalState {
    /// The node name of the agent in use.
    pub node: String,
    /// Current term of the server. It decreases only when the server lost its data.
    pub term: Option<u64>,
    pub role: Option<Role>,
    pub last_log: Option<u64>,
    pub commit: Option<u64>,
    pub applied: Option<u64>,
    pub snapshot: Option<u64>,
}

/// The state from which the rows of the servers, the verdict and the impact follow.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ObservedRaft {
    pub peers: Vec<Peer>,
    /// The configuration was received, or access to it was denied.
    pub peers_known: bool,
    pub leader: Leader,
    /// Highest term that any server reported.
    pub term: Option<u64>,
    pub local: LocalState,
    /// The election timeout in the agent's own configuration.
    pub election_timeout_ms: Option<u64>,
    /// The log progress of each server, by server ID.
    pub progress: BTreeMap<String, ServerProgress>,
    /// The current report of each agent in reach. [`super::leadership`] derives `leader` from them.
    pub reports: Vec<Report>,
    /// Servers whose host refuses connections to them, by ID, with the time of the first refusal.
    pub stopped: BTreeMap<String, WallTime>,
    /// The IDs of the servers without a report whose Raft port has accepted the last probe.
    #[serde(default)]
    pub listening: BTreeSet<String>,
}

impl From<RaftPeer> for Peer {
    fn from(peer: RaftPeer) -> Self {
        Self { id: peer.id, node: peer.node, address: peer.address, voter: Some(peer.voter) }
    }
}

impl ObservedRaft {
    pub fn peer(&self, id: &str) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.id == id)
    }

    /// The peer at this `host:port`; `None` if several peers share the address, which can happen in Consul.
    pub fn peer_at(&self, address: &str) -> Option<&Peer> {
        let mut found = self.peers.iter().filter(|peer| peer.address == address);
        let first = found.next()?;
        found.next().is_none().then_some(first)
    }

    pub fn leader_id(&self) -> Option<&str> {
        match &self.leader {
            Leader::Known(info) => info.id.as_deref(),
            _ => None,
        }
    }

    pub fn leader_info(&self) -> Option<&LeaderInfo> {
        match &self.leader {
            Leader::Known(info) => Some(info),
            _ => None,
        }
    }

    /// A leader is known and not reported as unconfirmed.
    pub fn has_leader(&self) -> bool {
        self.leader_info().is_some_and(|info| info.confirmed != Some(false))
    }

    /// Term of the known leader.
    pub fn leader_term(&self) -> Option<u64> {
        self.leader_info().and_then(|info| info.term).or(self.term)
    }

    pub fn leader_name(&self) -> Option<&str> {
        self.leader_info()?.name()
    }

    pub fn report_of(&self, peer: &Peer) -> Option<&Report> {
        self.reports.iter().find(|report| report.is_of(peer))
    }

    pub fn active_report(&self) -> Option<&Report> {
        self.reports.iter().find(|report| report.is_active)
    }

    /// The leader that an agent has contact with, completed from the configuration.
    pub fn leader_of(&self, report: &Report) -> Option<LeaderInfo> {
        let is_silent = report.contact_ms.is_some_and(|ms| ms > self.election_timeout_ms());
        if is_silent {
            return None;
        }
        Some(self.completed(report.leader.clone()?))
    }

    /// Whether an agent has contact with the leader of the cluster, or is that leader.
    pub fn is_with_leader(&self, report: &Report) -> bool {
        let named = self.leader_of(report).zip(self.leader_info());
        self.has_leader() && named.is_some_and(|(named, leader)| named.is_same_term(leader))
    }

    /// Whether the active agent may be on the wrong side of a partition, so that the members which it calls failed may
    /// be running.
    pub fn is_view_partial(&self) -> bool {
        let is_apart = self.has_leader() && self.active_report().is_some_and(|report| !self.is_with_leader(report));
        is_apart || matches!(self.leader, Leader::Unseen { .. })
    }

    /// The active agent is a server outside the configuration, so it receives no heartbeats. Known from its own
    /// configuration, or from servers that refuse its vote requests.
    pub fn is_active_outside(&self) -> bool {
        let is_outside = |report: &Report| {
            let is_readable = !self.peers.is_empty() && self.peers.iter().all(|peer| peer.voter.is_some());
            let is_missing = is_readable && self.peers.iter().all(|it| it.id != report.id && it.node != report.node);
            !report.id.is_empty() && !self.is_with_leader(report) && (report.is_excluded || is_missing)
        };
        self.active_report().is_some_and(is_outside)
    }

    /// The servers that have or may have a vote.
    pub fn voters(&self) -> Vec<Peer> {
        self.peers.iter().filter(|peer| peer.voter != Some(false)).cloned().collect()
    }

    /// Time since the leader was lost, if the loss was observed.
    pub fn leaderless_ms(&self, now: WallTime) -> Option<u64> {
        match self.leader {
            Leader::None { since } | Leader::Unseen { since } => Some(now.micros_since(since?) / 1_000),
            _ => None,
        }
    }

    pub fn election_timeout_ms(&self) -> u64 {
        let configured = self.election_timeout_ms.unwrap_or(ELECTION_TIMEOUT_MS).max(ELECTION_TIMEOUT_MS_MIN);
        configured.max(self.widened_lease_ms().unwrap_or(0))
    }

    /// The widest timeouts that an agent reports.
    pub fn widened_timing(&self) -> Option<&WidenedTiming> {
        let reported = self.reports.iter().filter_map(|report| report.widened_timing.as_deref());
        reported.max_by_key(|timing| timing.election_ms)
    }

    /// The leader's lease in milliseconds, if the servers have widened it because of a slow network link.
    pub fn widened_lease_ms(&self) -> Option<u64> {
        self.widened_timing().filter(|timing| timing.round_trip.is_some()).map(|timing| timing.lease_ms)
    }

    pub fn observe_term(&mut self, term: u64) {
        self.term = self.term.max(Some(term));
    }

    pub fn progress_mut(&mut self, id: &str, at: WallTime) -> &mut ServerProgress {
        let progress = self.progress.entry(id.to_owned()).or_default();
        progress.seen = at;
        progress
    }

    /// Last log index of the leader.
    pub fn leader_last(&self) -> Option<u64> {
        self.leader_id().and_then(|id| self.progress.get(id)).and_then(|progress| progress.last_log)
    }

    /// Whether a server's log progress was seen too long before the leader's to be compared with it.
    fn is_older(&self, progress: &ServerProgress) -> bool {
        let leader = self.leader_id().and_then(|id| self.progress.get(id));
        leader.is_some_and(|leader| leader.seen.micros_since(progress.seen) > COMPARABLE_US)
    }

    /// Number of entries that a server is behind the leader.
    pub fn behind(&self, id: &str) -> Option<u64> {
        let progress = self.progress.get(id)?;
        if self.leader_id() == Some(id) {
            // The leader's log is the reference, even if its own disk is behind.
            return self.leader_last().map(|_| 0);
        }
        let has = match progress.matched {
            Some(matched) => matched,
            // An outdated index says nothing about the current lag.
            None if self.is_older(progress) => return None,
            None => progress.last_log?,
        };
        Some(self.leader_last()?.saturating_sub(has))
    }

    /// Highest commit index reported by any server.
    pub fn commit(&self) -> Option<u64> {
        self.progress.values().filter_map(|progress| progress.commit).max().max(self.local.commit)
    }

    /// Replaces the configuration.
    pub fn configure(&mut self, peers: Vec<Peer>) {
        self.progress.retain(|id, _| peers.iter().any(|peer| peer.id == *id));
        (self.peers, self.peers_known) = (peers, true);
    }

    /// Completes a leader's ID, name and address from the configuration.
    pub fn completed(&self, mut leader: LeaderInfo) -> LeaderInfo {
        let by_id = leader.id.as_deref().and_then(|id| self.peer(id));
        let by_name = || self.peers.iter().find(|peer| leader.node.as_ref() == Some(&peer.node));
        let by_address = || self.peer_at(leader.address.as_deref()?);
        if let Some(Peer { id, node, address, .. }) = by_id.or_else(by_name).or_else(by_address).cloned() {
            (leader.id, leader.address) = (Some(id), Some(address));
            leader.node = Some(node).filter(|node| !node.is_empty()).or(leader.node.take());
        }
        leader
    }

    /// Applies what the leader reports about one server. If the server has not answered in this term, its older values
    /// and their time are kept.
    pub fn record_progress(&mut self, at: WallTime, reported: &Progress) {
        let known_term = self.progress.get(&reported.server_id).and_then(|known| known.contact_term);
        if known_term.max(self.leader_info().and_then(|leader| leader.term)) > Some(reported.term) {
            // A report from an earlier term is ignored: a deposed leader goes on reporting the others as silent.
            return;
        }
        let silent_us = i64::try_from(reported.contact_ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
        let is_silent = !reported.leader && reported.matched == 0;
        let seen = if reported.leader { at } else { WallTime::from_micros(at.micros().saturating_sub(silent_us)) };
        let was_seen = self.progress.get(&reported.server_id).map(|known| known.seen);
        let known = self.progress_mut(&reported.server_id, seen);
        (known.contact_ms, known.contact_term) =
            ((!reported.leader).then_some(reported.contact_ms), Some(reported.term));
        known.answered_at = Some(WallTime::from_micros(at.micros().saturating_sub(silent_us)));
        if is_silent {
            known.seen = was_seen.unwrap_or(seen);
            known.matched = None;
            return;
        }
        known.term = Some(reported.term);
        // For the leader itself the last log index counts, since its log may be longer than the part that is on its
        // disk.
        known.last_log = Some(if reported.leader { reported.last_log } else { reported.matched });
        known.matched = Some(reported.matched);
        known.commit = Some(reported.commit);
        known.applied = Some(reported.applied);
    }

    /// Applies what a server reports about itself.
    pub fn record_server(&mut self, time: WallTime, node: &str, state: &RaftState) {
        let Some(id) = state.peers.iter().find(|peer| peer.node == node).map(|peer| peer.id.clone()) else { return };
        let was_seen = self.progress.get(&id).map(|known| known.seen);
        let progress = self.progress_mut(&id, time);
        progress.reported_leader = LeaderInfo::of(state);
        if let Some(seen) = was_seen.filter(|seen| *seen > time) {
            // The leader has reported on this server more recently, so the figures of that report are kept.
            progress.seen = seen;
            return;
        }
        progress.term = Some(state.term);
        progress.last_log = Some(state.last_log);
        progress.commit = Some(state.commit);
        progress.applied = Some(state.applied);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: &str, node: &str, address: &str) -> Peer {
        Peer { id: id.into(), node: node.into(), address: address.into(), voter: Some(true) }
    }

    #[test]
    fn the_configuration_names_a_leader_known_by_id() {
        let mut raft = ObservedRaft::default();
        let leader = Some(LeaderInfo { id: Some("a1".into()), ..LeaderInfo::default() });
        let report = Report { leader, ..Report::default() };
        assert_eq!(raft.leader_of(&report).as_ref().and_then(LeaderInfo::name), Some("a1"));
        raft.configure(vec![peer("a1", "one", "10.0.0.1:8300")]);
        assert_eq!(raft.leader_of(&report).as_ref().and_then(LeaderInfo::name), Some("one"));
    }

    #[test]
    fn an_address_of_two_peers_matches_neither() {
        let mut raft = ObservedRaft::default();
        raft.configure(vec![peer("a1", "one", "10.0.0.1:8300"), peer("a2", "two", "10.0.0.1:8300")]);
        assert_eq!(raft.peer_at("10.0.0.1:8300"), None);
    }

    #[test]
    fn a_repeated_report_keeps_the_start_of_the_leader() {
        let seen = |micros| LeaderInfo { since: Some(WallTime::from_micros(micros)), ..LeaderInfo::default() };
        let mut leader = seen(5);
        leader.merge(seen(9));
        assert_eq!(leader, seen(5));
    }
}
