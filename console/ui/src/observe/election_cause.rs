//! Names the death or failure of a leader as the cause of the elections that follow it.
//!
//! HashiCorp's servers log only a timeout. The evidence of what happened to the leader is a refused connection or
//! gossip, and may arrive after the election.

use shared_cluster::election::Outcome;
use shared_cluster::raft::Leader;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;
use shared_time::WallTime;

use crate::cluster::Cluster;
use crate::cluster::elections::{Elections, Fate, LeaderLoss};
use crate::messages::connection::{ConnectionError, ConnectionState};

/// An election's cause as a server's log shows it: a follower has heard nothing from its leader in time.
pub(super) const HEARTBEAT_TIMEOUT: &str = "heartbeat timeout";
pub(super) const ELECTION_TIMEOUT: &str = "election timeout";

/// How soon after its loss a leader must refuse the console's connection to count as dead at that time. The console
/// asks a stopped server again within 2 seconds, so one that refuses only later died after its loss.
const REFUSED_WITHIN_US: u64 = 3_000_000;
/// Gossip fails a silent member within this time.
const FAILED_WITHIN_US: u64 = 15_000_000;

/// Records a sign that this leader is lost.
pub(super) fn leader_lost(elections: &mut Elections, leader: &str, at: WallTime, received: WallTime) {
    match &mut elections.loss {
        Some(loss) if loss.leader == leader => (loss.at, loss.received) = (loss.at.min(at), received),
        loss => {
            *loss = Some(LeaderLoss { leader: leader.to_owned(), at, received, refuses_candidates: false, fate: None })
        }
    }
}

/// Applies the evidence so far. Called after every message.
pub(crate) fn update(cluster: &mut Cluster) {
    follow_leader(cluster);
    let Some(mut loss) = cluster.raft.elections.loss.take() else { return };
    loss.fate = loss.fate.or_else(|| fate(cluster, &loss));
    if let Some(fate) = loss.fate {
        let leader = &loss.leader;
        let cause = match fate {
            Fate::Died => t!("leader {leader} died", leader),
            Fate::Failed => t!("leader {leader} failed", leader),
            Fate::Left => t!("leader {leader} left", leader),
        };
        for election in cluster.raft.elections.since_mut(loss.at) {
            if ["", HEARTBEAT_TIMEOUT, ELECTION_TIMEOUT].contains(&election.cause.as_str()) {
                election.cause.clone_from(&cause);
            }
            if election.outcome == Outcome::Won {
                break;
            }
        }
    }
    let is_recent = cluster.now.micros_since(loss.received) < FAILED_WITHIN_US;
    if is_recent || (loss.fate.is_some() && !cluster.raft.has_leader()) {
        cluster.raft.elections.loss = Some(loss);
    }
}

/// Watches for a change of the leader, which is the only sign of a leader's loss if no candidate's log is read.
fn follow_leader(cluster: &mut Cluster) {
    let raft = &mut cluster.raft;
    let Leader::Known(info) = &raft.observed.leader else { return };
    if info.node.is_some()
        && info.node != raft.elections.last_leader
        && let Some(previous) = std::mem::replace(&mut raft.elections.last_leader, info.node.clone())
    {
        leader_lost(&mut raft.elections, &previous, info.since.unwrap_or(cluster.now), cluster.now);
    }
}

fn fate(cluster: &Cluster, loss: &LeaderLoss) -> Option<Fate> {
    let agents = cluster.agents.iter().filter(|agent| agent.identity.as_ref().is_some_and(|it| it.node == loss.leader));
    let mut refuses_console = false;
    for agent in agents {
        match &agent.connection {
            // The console is still connected to the old leader, so that server is running, whatever the other servers
            // say.
            ConnectionState::Live { .. } | ConnectionState::Observed { .. } => return None,
            ConnectionState::Lost { error, .. }
            | ConnectionState::Unobserved { error }
            | ConnectionState::Connecting { after: Some(error), .. } => {
                refuses_console |= *error == ConnectionError::Refused;
            }
            ConnectionState::Idle | ConnectionState::Connecting { after: None, .. } => {}
        }
    }
    let is_in_time = cluster.now.micros_since(loss.received) < REFUSED_WITHIN_US;
    let member = cluster.members.find(Pool::Lan, &loss.leader);
    // Check whether the member had failed before, because autopilot turns a failed server into one that left.
    let has_failed = member.is_some_and(|member| member.has_failed);
    match member.map(|member| member.state.status) {
        Some(MemberStatus::Leaving | MemberStatus::Left) if !has_failed => Some(Fate::Left),
        _ if loss.refuses_candidates || (refuses_console && is_in_time) => Some(Fate::Died),
        _ => has_failed.then_some(Fate::Failed),
    }
}
