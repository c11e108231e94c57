//! One table row per server, combined from the Raft configuration, the agents' reports, log progress and gossip.
//!
//! Evidence counts in this order: the server's own report, the leader's contact with it, the active agent's gossip.

use serde::{Deserialize, Serialize};
use shared_events::{MemberState, MemberStatus, Role};
use shared_go::addr::host_port;
use shared_time::WallTime;

use super::election::{ElectionLog, Outcome};
use super::member::{is_server, is_up};
use super::raft::{Leader, ObservedRaft, Peer, Report, SILENCE_MS, ServerProgress};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerRole {
    Leader,
    Follower,
    Candidate,
    /// Claims to be the leader, but no quorum confirms it.
    Unconfirmed,
    /// In the configuration without a vote.
    Learner,
    /// The server runs and knows no leader, and no other agent knows one either.
    NoLeader,
    /// The server runs, and reports that it has no contact with the leader of the cluster.
    CutOff,
    /// Not known to have failed, but without Raft contact for longer than the election timeout.
    Silent,
    /// Stopped, failed or left.
    Down,
    /// A server member that is missing from the Raft configuration.
    NotInRaft,
    #[default]
    Unknown,
}

/// The source of a server's role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evidence {
    #[default]
    None,
    /// The server's own agent, which last answered at this time.
    Itself(WallTime),
    /// The servers that follow this one as their leader.
    Followers,
    /// The leader, with the time of its last report.
    Leader(WallTime),
    /// The server's host, which has refused connections since this time.
    Refusal(WallTime),
    /// The gossip of the active agent.
    Gossip,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServerRow {
    pub id: String,
    pub node: String,
    /// Raft address as `host:port`
    pub address: String,
    pub role: ServerRole,
    pub evidence: Evidence,
    pub in_raft: bool,
    pub vote: Option<bool>,
    /// Whether the server is up. While there is a leader, that means in contact with it; otherwise it means running.
    pub up: Option<bool>,
    /// Last sign of life of a server that is not up, if observed.
    pub down_since: Option<WallTime>,
    /// The server's gossip status. `None` if it is unknown, or if better evidence contradicts it.
    pub status: Option<MemberStatus>,
    /// The server's `bootstrap_expect`.
    pub expects: Option<usize>,
    pub progress: ServerProgress,
    /// The number of log entries that the server is behind the leader.
    pub behind: Option<u64>,
}

impl ServerRow {
    pub fn name(&self) -> &str {
        [&self.node, &self.address, &self.id].into_iter().find(|text| !text.is_empty()).map_or("?", String::as_str)
    }

    /// One of the server's own figures, such as its term. `None` unless the leader or the server reports it:
    /// [`Self::progress`] keeps the last one that was seen.
    pub fn current(&self, figure: fn(&ServerProgress) -> Option<u64>) -> Option<u64> {
        let is_in_contact = self.up == Some(true) && self.role != ServerRole::Unknown;
        let is_heard = is_in_contact || matches!(self.evidence, Evidence::Itself(_));
        figure(&self.progress).filter(|_| is_heard)
    }

    /// The server answers, and autopilot calls it unhealthy.
    pub fn is_up_and_unhealthy(&self) -> bool {
        self.up == Some(true) && self.progress.healthy == Some(false)
    }
}

/// A gossip member of the LAN pool.
#[derive(Clone, Copy, Debug)]
pub struct LanMember<'a> {
    pub state: &'a MemberState,
    /// Time of its last status change, if observed.
    pub since: Option<WallTime>,
}

impl LanMember<'_> {
    fn id(&self) -> Option<&str> {
        self.state.tags.get("id").map(String::as_str)
    }

    fn expects(&self) -> Option<usize> {
        self.state.tags.get("expect")?.parse().ok()
    }

    /// The server as its tags describe it.
    pub fn to_peer(self) -> Peer {
        let MemberState { name, address, tags, .. } = self.state;
        let address = tags.get("port").map_or_else(|| address.clone(), |port| host_port(address, port));
        Peer { id: self.id().unwrap_or(name).to_owned(), node: name.clone(), address, voter: None }
    }
}

/// Followers report a new leader at most this long after its election.
const REPORT_DELAY_US: u64 = 1_500_000;
/// Autopilot's figures are at most this old when they are polled.
const AUTOPILOT_DELAY_US: u64 = 5_000_000;

/// All servers by name: the peers, then servers outside the configuration.
pub fn rows<'a>(
    raft: &ObservedRaft,
    elections: &ElectionLog,
    members: impl Iterator<Item = LanMember<'a>>,
) -> Vec<ServerRow> {
    let is_peer = |member: &LanMember<'_>| {
        let id = member.id();
        raft.peers.iter().any(|peer| peer.node == member.state.name || id == Some(&peer.id))
    };
    let members: Vec<LanMember<'a>> = members.filter(|it| is_server(it.state) || is_peer(it)).collect();
    let mut rows: Vec<ServerRow> = raft.peers.iter().map(|peer| row(raft, elections, peer, &members)).collect();
    rows.sort_by(|a, b| a.name().cmp(b.name()));
    rows.extend(outsiders(raft, &members));
    rows
}

/// The servers that could elect a leader: the voters or, before there is a configuration, the servers of the pool.
pub fn electorate<'a>(raft: &ObservedRaft, members: impl Iterator<Item = &'a MemberState>) -> Vec<Peer> {
    if !raft.peers.is_empty() {
        return raft.voters();
    }
    let servers = members.filter(|state| is_server(state) && state.status != MemberStatus::Left);
    servers.map(|state| LanMember { state, since: None }.to_peer()).collect()
}

fn row(raft: &ObservedRaft, elections: &ElectionLog, peer: &Peer, members: &[LanMember<'_>]) -> ServerRow {
    let named = members.iter().find(|it| it.state.name == peer.node);
    let named = named.filter(|it| it.id().is_none_or(|id| id == peer.id));
    let member = named.or_else(|| members.iter().find(|it| it.id() == Some(&peer.id)));
    let report = raft.report_of(peer);
    let mut progress = raft.progress.get(&peer.id).cloned().unwrap_or_default();
    if report.is_some_and(|report| report.is_active) {
        progress.last_log = progress.last_log.max(raft.local.last_log);
        progress.commit = progress.commit.max(raft.local.commit);
        progress.applied = progress.applied.max(raft.local.applied);
    }
    if progress.contact_term.is_some() && progress.contact_term < raft.leader_info().and_then(|leader| leader.term) {
        // These figures describe the contact with an earlier leader, so they are dropped.
        (progress.contact_ms, progress.contact_term, progress.answered_at) = (None, None, None);
    }
    let node = match member {
        Some(member) if peer.node.is_empty() => member.state.name.clone(),
        _ => peer.node.clone(),
    };
    let status = member.map(|member| member.state.status);
    let status = status.filter(|status| !raft.is_view_partial() || *status == MemberStatus::Left);
    let serf_alive = if raft.is_view_partial() { None } else { progress.serf_alive };
    let is_alive = status.map(is_up).or(serf_alive);
    let failed_at = if is_alive == Some(false) { member.and_then(|member| member.since) } else { None };
    let server = Observations { raft, peer, report, progress: &progress, is_alive, failed_at };
    let (role, evidence) = if raft.has_leader() {
        server.role_with_leader()
    } else {
        server.role_without_leader(is_candidate(elections, &node))
    };
    let up = match role {
        ServerRole::CutOff | ServerRole::Silent | ServerRole::Down => Some(false),
        // Either sign alone proves little: gossip is late, and a process that hangs still accepts connections.
        ServerRole::Unknown if !raft.has_leader() && status == Some(MemberStatus::Alive) => {
            raft.listening.contains(&peer.id).then_some(true)
        }
        ServerRole::Unknown => None,
        _ => Some(true),
    };
    // The time of the last answer counts only after a silence, since the leader does not report every answer.
    let answered_at = if progress.contact_ms > Some(SILENCE_MS) { progress.answered_at } else { None };
    let signs = [answered_at, failed_at, raft.stopped.get(&peer.id).copied(), report.map(|it| it.changed_at)];
    let down_since = if up == Some(false) { signs.into_iter().flatten().next() } else { None };
    if role == ServerRole::CutOff || !raft.has_leader() {
        // For a server that is cut off, or without a leader, a short time since the last contact is outdated: it is
        // just the last value that a leader reported. It is dropped.
        progress.contact_ms = report.and_then(|it| it.contact_ms).or(progress.contact_ms.filter(|ms| *ms > SILENCE_MS));
    }
    // Autopilot runs on the leader, and its last answer may be older than the loss of a server.
    let is_contradicted = progress.healthy == Some(true) && up != Some(true);
    if !raft.has_leader() || is_contradicted {
        (progress.healthy, progress.stable_since) = (None, None);
    }
    ServerRow {
        id: peer.id.clone(),
        node,
        address: peer.address.clone(),
        role,
        evidence,
        in_raft: true,
        vote: peer.voter,
        up,
        down_since,
        status: status.filter(|status| is_up(*status) || up != Some(true) || *status == MemberStatus::Left),
        expects: member.and_then(LanMember::expects),
        behind: raft.behind(&peer.id).filter(|_| raft.has_leader()),
        progress,
    }
}

/// All that is known about one peer.
struct Observations<'a> {
    raft: &'a ObservedRaft,
    peer: &'a Peer,
    report: Option<&'a Report>,
    progress: &'a ServerProgress,
    /// Whether gossip lists the server as alive. Unknown if the active agent may be cut off.
    is_alive: Option<bool>,
    failed_at: Option<WallTime>,
}

impl Observations<'_> {
    fn role_with_leader(&self) -> (ServerRole, Evidence) {
        let Self { raft, peer, progress, .. } = *self;
        if raft.leader_id() == Some(&peer.id) {
            return (ServerRole::Leader, self.report.map_or(Evidence::Followers, |it| Evidence::Itself(it.at)));
        }
        let Some(report) = self.report else { return self.role_out_of_reach() };
        // In an election or a transfer, the servers change their leader one after the other.
        let elected_at = raft.leader_info().and_then(|leader| leader.since).unwrap_or_default();
        let is_silent_itself = report.contact_ms.is_some_and(|ms| ms > raft.election_timeout_ms());
        let changed_at = if is_silent_itself { elected_at } else { elected_at.max(report.changed_at) };
        let by_leader = Evidence::Leader(self.reported_at());
        let by_itself = Evidence::Itself(report.at);
        if raft.is_with_leader(report) {
            // A paused server's last report stays in place until its connection times out, so the leader's newer report
            // of its silence takes precedence.
            let is_outdated = report.contact_ms.is_none() && report.changed_at <= self.reported_at();
            let is_paused = self.is_silent() && is_outdated;
            return if is_paused { (ServerRole::Silent, by_leader) } else { (self.follower(), by_itself) };
        }
        let has_just_changed = report.at.micros_since(changed_at) < REPORT_DELAY_US;
        if self.is_silent() || !has_just_changed {
            return (ServerRole::CutOff, by_itself);
        }
        let is_replicated_to = progress.contact_term.is_some() && progress.matched.is_some();
        if is_replicated_to { (self.follower(), by_leader) } else { (ServerRole::Unknown, by_itself) }
    }

    fn role_out_of_reach(&self) -> (ServerRole, Evidence) {
        let Self { raft, peer, progress, is_alive, .. } = *self;
        let follows = progress.reported_leader.as_ref().zip(raft.leader_info());
        let follows = follows.is_some_and(|(named, leader)| named.is_same_term(leader));
        let is_pushed = progress.contact_term.is_some();
        let is_heard = is_pushed && !self.is_silent() && (progress.matched.is_some() || follows);
        // A refused connection does not prove that the server is down: only the way to its HTTP port, such as a tunnel,
        // may be closed.
        let has_answered_since = |at: &WallTime| {
            is_heard || progress.answered_at.is_some_and(|answered| answered.micros_since(*at) > AUTOPILOT_DELAY_US)
        };
        let stopped = raft.stopped.get(&peer.id).filter(|at| !has_answered_since(at));
        let by_leader = Evidence::Leader(self.reported_at());
        // The server does not answer the leader, and it is unknown since when.
        let is_unanswered = progress.healthy == Some(false) && progress.is_unanswered();
        // A server that has answered the leader since gossip failed it counts as back, because gossip can take half a
        // minute to find it again.
        let is_back = is_heard && self.failed_at.is_some() && progress.answered_at > self.failed_at;
        match stopped {
            _ if is_alive == Some(false) && !is_back => (ServerRole::Down, Evidence::Gossip),
            Some(at) => (ServerRole::Down, Evidence::Refusal(*at)),
            None if self.is_silent() => (ServerRole::Silent, by_leader),
            None if is_heard => (self.follower(), by_leader),
            None if is_pushed || is_unanswered || progress.may_be_repeated || is_alive.is_none() => {
                (ServerRole::Unknown, Evidence::None)
            }
            None if progress.contact_ms.is_some() => (self.follower(), by_leader),
            None => (self.follower(), Evidence::Gossip),
        }
    }

    fn role_without_leader(&self, is_candidate: bool) -> (ServerRole, Evidence) {
        let Self { raft, peer, is_alive, .. } = *self;
        let Some(report) = self.report else {
            return match raft.stopped.get(&peer.id) {
                _ if is_alive == Some(false) => (ServerRole::Down, Evidence::Gossip),
                Some(at) => (ServerRole::Down, Evidence::Refusal(*at)),
                None if raft.leader_id() == Some(&peer.id) => (ServerRole::Unconfirmed, Evidence::Followers),
                None if matches!(raft.leader, Leader::Known(_)) && self.is_silent() => {
                    (ServerRole::Silent, Evidence::Leader(self.reported_at()))
                }
                None => (ServerRole::Unknown, Evidence::None),
            };
        };
        let role = match raft.leader_of(report).filter(|leader| leader.is(peer)) {
            Some(own) if own.confirmed == Some(false) => ServerRole::Unconfirmed,
            // The server still claims a quorum although its followers no longer name it as their leader, so it is taken
            // to hang.
            Some(_) => return (ServerRole::Silent, Evidence::Followers),
            None if peer.voter == Some(false) => ServerRole::Learner,
            None if is_candidate || report.role == Some(Role::Candidate) => ServerRole::Candidate,
            None => ServerRole::NoLeader,
        };
        (role, Evidence::Itself(report.at))
    }

    fn follower(&self) -> ServerRole {
        if self.peer.voter == Some(false) { ServerRole::Learner } else { ServerRole::Follower }
    }

    /// Whether the leader has had no answer from this server for longer than the election timeout.
    fn is_silent(&self) -> bool {
        self.progress.contact_ms.is_some_and(|ms| ms > self.raft.election_timeout_ms())
    }

    /// When the leader last reported on this server.
    fn reported_at(&self) -> WallTime {
        let us = i64::try_from(self.progress.contact_ms.unwrap_or(0).saturating_mul(1_000)).unwrap_or(i64::MAX);
        self.progress.answered_at.map_or(self.progress.seen, |at| WallTime::from_micros(at.micros().saturating_add(us)))
    }
}

/// Servers known to gossip but missing from the configuration, except those that left.
fn outsiders(raft: &ObservedRaft, members: &[LanMember<'_>]) -> Vec<ServerRow> {
    let in_raft = |id: &str, name: &str| raft.peers.iter().any(|peer| peer.id == id || peer.node == name);
    let mut rows: Vec<ServerRow> = members
        .iter()
        .filter(|member| is_server(member.state) && member.state.status != MemberStatus::Left)
        .filter(|member| !in_raft(member.id().unwrap_or(""), &member.state.name))
        .map(|member| outsider(raft, member))
        .collect();
    rows.sort_by(|a, b| a.node.cmp(&b.node));
    rows
}

fn outsider(raft: &ObservedRaft, member: &LanMember<'_>) -> ServerRow {
    let peer = member.to_peer();
    let status = member.state.status;
    let report = raft.report_of(&peer);
    // Autopilot removes a server that is cut off, and that server cannot learn of its removal.
    let is_cut_off = |report: &Report| {
        let counts_itself = report.peers.iter().any(|own| report.is_of(own)) && !report.is_excluded;
        raft.has_leader() && !raft.is_with_leader(report) && counts_itself
    };
    let role = match report {
        Some(report) if is_cut_off(report) => ServerRole::CutOff,
        None if !is_up(status) => ServerRole::Down,
        // Without a known configuration no server counts as missing in it.
        _ if raft.peers_known => ServerRole::NotInRaft,
        _ => ServerRole::Unknown,
    };
    ServerRow {
        id: peer.id,
        node: peer.node,
        address: peer.address,
        role,
        evidence: report.map_or(Evidence::Gossip, |report| Evidence::Itself(report.at)),
        vote: raft.peers_known.then_some(false),
        up: Some(!matches!(role, ServerRole::CutOff | ServerRole::Down)),
        status: Some(status),
        expects: member.expects(),
        ..ServerRow::default()
    }
}

/// The longest time since last contact among the live followers.
pub fn longest_contact_ms(servers: &[ServerRow]) -> Option<u64> {
    let is_follower = |row: &&ServerRow| matches!(row.role, ServerRole::Follower | ServerRole::Learner);
    servers.iter().filter(is_follower).filter_map(|row| row.progress.contact_ms).max()
}

fn is_candidate(elections: &ElectionLog, node: &str) -> bool {
    elections.newest().take(4).any(|it| it.candidate == node && it.outcome == Outcome::Open)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_contact_ignores_the_leader_and_failed_servers() {
        let row = |role, contact_ms| ServerRow {
            role,
            progress: ServerProgress { contact_ms: Some(contact_ms), ..ServerProgress::default() },
            ..ServerRow::default()
        };
        let rows = [row(ServerRole::Leader, 90), row(ServerRole::Follower, 40), row(ServerRole::Down, 60_000)];
        assert_eq!((longest_contact_ms(&rows), longest_contact_ms(&rows[..1])), (Some(40), None));
    }
}
