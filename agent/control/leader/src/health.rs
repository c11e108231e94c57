//! PURE: the health of each server in the Raft configuration by autopilot's rules, and the time of its last change.
//!
//! `autopilot` assesses the health while this server leads, and publishes the result. `voters` promotes only servers
//! that have been healthy for long enough.

use std::collections::BTreeMap;
use std::time::Duration;

use shared_api::operator::{OperatorHealth, ServerHealth};
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, RaftPeer};
use shared_go::duration;
use shared_time::{Moment, WallTime};

/// A server's log position counts as unknown once it has been silent both for this long and for
/// [`MISSED_HEARTBEATS_MAX`] heartbeats.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(1);
/// How many heartbeat intervals a follower may be silent. One is normal between two heartbeats, and the assessment may
/// run late.
const MISSED_HEARTBEATS_MAX: u32 = 3;
/// Go's zero time, which Consul shows when there is no time to report.
const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

/// Consul's `autopilot` settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutopilotConfig {
    /// Remove failed servers.
    pub cleanup_dead_servers: bool,
    /// A healthy server has answered within this time.
    pub last_contact_threshold: Duration,
    /// A healthy server lacks no more entries than this.
    pub max_trailing_logs: u64,
    /// Failed servers are removed only while at least this many voters remain.
    pub min_quorum: usize,
    /// A server votes once it has been healthy for this long.
    pub server_stabilization_time: Duration,
}

impl Default for AutopilotConfig {
    /// Returns Consul's default autopilot settings.
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_threshold: Duration::from_millis(200),
            max_trailing_logs: 250,
            min_quorum: 0,
            server_stabilization_time: Duration::from_secs(10),
        }
    }
}

/// The leader's view of itself and its followers.
#[derive(Clone, Debug)]
pub struct LeaderView<'a> {
    pub server_id: &'a str,
    pub datacenter: &'a str,
    /// `bootstrap` is set on this server.
    pub bootstrap: bool,
    pub term: u64,
    /// The newest format in the replicated state, which every server must read.
    pub state_format: u32,
    pub has_bootstrapped_acls: bool,
    /// The index of the leader's last entry.
    pub last_log: u64,
    pub heartbeat: Duration,
    pub peers: &'a [RaftPeer],
    /// The replication progress of each follower, by server ID.
    pub followers: &'a BTreeMap<String, FollowerProgress>,
}

impl LeaderView<'_> {
    /// Returns how old a follower's last answer may be before the follower counts as silent.
    pub(crate) fn contact_age_max(&self) -> Duration {
        CONTACT_AGE_MAX.max(self.heartbeat * MISSED_HEARTBEATS_MAX)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerProgress {
    /// The last entry that the follower is known to share with the leader.
    pub matched: u64,
    pub matched_term: u64,
    /// The time since its last answer; `None` if it has not answered this leader yet.
    pub last_contact: Option<Duration>,
    /// The server came back without its log.
    pub has_lost_log: bool,
}

/// Since when each server has been healthy or unhealthy, by server ID. Begins empty with each leadership.
#[derive(Debug, Default)]
pub struct HealthHistory(BTreeMap<String, Since>);

#[derive(Clone, Copy, Debug)]
struct Since {
    healthy: bool,
    moment: Moment,
    wall: WallTime,
}

impl HealthHistory {
    pub fn assess(
        &mut self,
        (now, wall): (Moment, WallTime),
        config: &AutopilotConfig,
        leader: &LeaderView<'_>,
        members: &[MemberState],
    ) -> OperatorHealth {
        let mut history = BTreeMap::new();
        let mut servers = Vec::new();
        for peer in leader.peers {
            let mut server = server_health(config, leader, peer, server_of(members, &peer.id, &peer.address));
            let unchanged = self.0.get(&peer.id).filter(|since| since.healthy == server.healthy);
            let since = unchanged.copied().unwrap_or(Since { healthy: server.healthy, moment: now, wall });
            if server.last_index > 0 {
                server.stable_since = format_seconds(since.wall);
            }
            history.insert(peer.id.clone(), since);
            servers.push(server);
        }
        self.0 = history;
        OperatorHealth::of(servers)
    }

    /// Whether the server has been healthy for this time.
    pub fn is_healthy_for(&self, now: Moment, time: Duration, id: &str) -> bool {
        let since = self.0.get(id).filter(|since| since.healthy);
        since.is_some_and(|since| now.since(since.moment) >= time)
    }
}

/// Finds the member that is the server with this ID and `address` in the Raft configuration.
///
/// Two members have one ID if a data directory was copied. A living member is preferred then, and among living ones the
/// member at the configured address.
pub fn server_of<'a>(members: &'a [MemberState], id: &str, address: &str) -> Option<ConsulServer<'a>> {
    let servers = members.iter().filter_map(ConsulServer::from_member).filter(|server| server.tags.id == id);
    // `max_by_key` returns the last of equal items, so reverse the order to get the first.
    servers.rev().max_by_key(|server| (server.is_alive(), server.rpc_address() == address))
}

fn server_health(
    config: &AutopilotConfig,
    leader: &LeaderView<'_>,
    peer: &RaftPeer,
    server: Option<ConsulServer<'_>>,
) -> ServerHealth {
    let is_leader = peer.id == leader.server_id;
    let progress = match leader.followers.get(&peer.id) {
        _ if is_leader => FollowerProgress {
            matched: leader.last_log,
            matched_term: leader.term,
            last_contact: Some(Duration::ZERO),
            has_lost_log: false,
        },
        found => found.copied().unwrap_or_default(),
    };
    let heartbeats = leader.heartbeat * MISSED_HEARTBEATS_MAX;
    let last_contact = progress.last_contact.filter(|age| *age < leader.contact_age_max());
    let is_alive = server.is_some_and(|server| server.is_alive());
    let answers = last_contact.is_some_and(|age| age <= config.last_contact_threshold.max(heartbeats));
    let keeps_up = progress.matched_term == leader.term
        && leader.last_log.saturating_sub(progress.matched) <= config.max_trailing_logs;
    let (last_term, last_index) = last_contact.map_or((0, 0), |_| (progress.matched_term, progress.matched));
    ServerHealth {
        id: peer.id.clone(),
        name: server.map_or_else(|| peer.node.clone(), |server| server.member.name.clone()),
        address: peer.address.clone(),
        serf_status: server.map_or("none", |server| server.serf_status()).to_owned(),
        version: server.map_or("", |server| server.tags.version).to_owned(),
        leader: is_leader,
        last_contact: last_contact.map_or_else(|| "-1ns".to_owned(), duration::format),
        last_term,
        last_index,
        healthy: is_alive && answers && keeps_up,
        voter: peer.voter,
        stable_since: ZERO_TIME.to_owned(),
    }
}

/// Formats a time without fractions of a second, as Consul does.
fn format_seconds(at: WallTime) -> String {
    let text = at.to_string();
    format!("{}Z", text.split('.').next().unwrap_or_default())
}

#[cfg(test)]
#[path = "health_tests.rs"]
mod tests;
