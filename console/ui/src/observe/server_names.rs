//! Names servers that an agent identifies by Raft ID or address. An agent sends the ID of a server that is not in its
//! Raft configuration.

use shared_cluster::raft::LeaderInfo;
use shared_cluster::server::LanMember;
use shared_events::{ElectionEvent, ElectionRecord};

use crate::cluster::Cluster;
use crate::cluster::member::Member;

/// Node name of this Raft ID, or the ID itself if unknown.
pub(crate) fn resolve(cluster: &Cluster, given: String) -> String {
    let peer = cluster.raft.peer(&given).map(|peer| &peer.node).filter(|node| !node.is_empty());
    let member = || cluster.members.by_id(&given).map(|member| &member.state.name);
    peer.or_else(member).cloned().unwrap_or(given)
}

/// The leader with this Raft address, named by gossip if the configuration does not have it.
pub(crate) fn leader_at(cluster: &Cluster, address: String) -> LeaderInfo {
    let is_configured = cluster.raft.peer_at(&address).is_some();
    let member = if is_configured { None } else { member_at(cluster, &address) };
    let id = member.and_then(Member::id).map(str::to_owned);
    let node = member.map(|it| it.state.name.clone());
    LeaderInfo { id, node, address: Some(address), ..LeaderInfo::default() }
}

/// The only server member with this Raft address. `None` if several members share the address.
pub(crate) fn member_at<'a>(cluster: &'a Cluster, address: &str) -> Option<&'a Member> {
    let is_at = |member: &&Member| LanMember { state: &member.state, since: None }.to_peer().address == address;
    let mut found = cluster.members.lan().filter(|member| member.is_server()).filter(is_at);
    let first = found.next()?;
    found.next().is_none().then_some(first)
}

pub(crate) fn resolve_in_event(cluster: &Cluster, event: ElectionEvent) -> ElectionEvent {
    use ElectionEvent::{
        Ended, FirstCommit, HeartbeatLost, Past, Started, SteppedDown, VoteAsked, VoteGranted, VoteRefused,
    };
    let name = |given: String| resolve(cluster, given);
    let record = |record: ElectionRecord| ElectionRecord {
        candidate: name(record.candidate),
        votes: record.votes.into_iter().map(|(voter, answer)| (name(voter), answer)).collect(),
        ..record
    };
    match event {
        Past(it) => Past(record(it)),
        Ended(it) => Ended(record(it)),
        FirstCommit(it) => FirstCommit(record(it)),
        HeartbeatLost { term, last_leader, cause } => HeartbeatLost { term, last_leader: name(last_leader), cause },
        Started { term, candidate, cause, need, voters, pre_vote } => {
            Started { term, candidate: name(candidate), cause, need, voters, pre_vote }
        }
        VoteAsked { term, candidate, voter, pre_vote } => {
            VoteAsked { term, candidate: name(candidate), voter: name(voter), pre_vote }
        }
        VoteGranted { term, candidate, voter, tally, need, pre_vote } => {
            VoteGranted { term, candidate: name(candidate), voter: name(voter), tally, need, pre_vote }
        }
        VoteRefused { term, candidate, voter, reason, pre_vote } => {
            VoteRefused { term, candidate: name(candidate), voter: name(voter), reason, pre_vote }
        }
        SteppedDown { term, leader, cause } => SteppedDown { term, leader: name(leader), cause },
    }
}
