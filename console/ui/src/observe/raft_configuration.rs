//! Applies a Raft configuration, and notices when the cluster became smaller because dead servers were removed.
//!
//! Autopilot removes them by itself. The quorum then looks complete again, although fewer servers may fail than before.

use shared_cluster::quorum::LostVoters;
use shared_cluster::raft::Peer;
use shared_cluster::server::ServerRole;
use shared_time::WallTime;

use super::public_status;
use crate::cluster::Cluster;

pub(crate) fn configure(cluster: &mut Cluster, at: WallTime, peers: Vec<Peer>) {
    observe_voters(cluster, at, &peers);
    cluster.raft.configure(peers);
}

/// Applies the Raft configuration that an agent other than the active one reports, and fills in the node names, which
/// HashiCorp's servers leave out. Returns whether the configuration changed.
pub(super) fn adopt(cluster: &mut Cluster, mut peers: Vec<Peer>) -> bool {
    for peer in peers.iter_mut().filter(|peer| peer.node.is_empty()) {
        let known = cluster.raft.peer(&peer.id).map(|known| &known.node).filter(|node| !node.is_empty());
        let member = || cluster.members.by_id(&peer.id).map(|member| &member.state.name);
        peer.node = known.or_else(member).cloned().unwrap_or_default();
    }
    let is_changed = !peers.is_empty() && peers != cluster.raft.peers;
    if is_changed {
        configure(cluster, cluster.now, peers);
    }
    is_changed
}

fn observe_voters(cluster: &mut Cluster, at: WallTime, peers: &[Peer]) {
    let was_dead = |old: &Peer| {
        let has_failed = cluster.members.by_id(&old.id).is_some_and(|member| member.has_failed);
        let is_cut_off = cluster.servers.iter().any(|row| row.id == old.id && row.role == ServerRole::CutOff);
        // Without the agent in use, no gossip could report a failure, so a server that gives no report counts as dead.
        let is_missing = public_status::is_only_source(cluster) && cluster.raft.report_of(old).is_none();
        (has_failed || is_cut_off || is_missing) && !cluster.removed_here.contains(&old.node)
    };
    let lost = LostVoters::observe(cluster.raft.lost_voters.as_ref(), (&cluster.raft.peers, peers), at, was_dead);
    cluster.raft.lost_voters = lost;
}
