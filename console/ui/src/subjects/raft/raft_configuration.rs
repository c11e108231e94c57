//! Applies a Raft configuration, and notices when the cluster became smaller because dead servers were removed.
//!
//! Autopilot removes them by itself. The quorum then looks complete again, although fewer servers may fail than before.

use shared_cluster::operation::OperationKind;
use shared_cluster::quorum::LostVoters;
use shared_cluster::raft::Peer;
use shared_cluster::server::ServerRole;
use shared_time::WallTime;

use super::public_status;
use crate::model::Model;

pub(crate) fn configure(model: &mut Model, at: WallTime, peers: Vec<Peer>) {
    observe_voters(model, at, &peers);
    model.cluster.raft.configure(peers);
}

/// Applies the Raft configuration that an agent other than the active one reports, and fills in the node names, which
/// HashiCorp's servers leave out. Returns whether the configuration changed.
pub(super) fn adopt(model: &mut Model, mut peers: Vec<Peer>) -> bool {
    for peer in peers.iter_mut().filter(|peer| peer.node.is_empty()) {
        let known = model.cluster.raft.peer(&peer.id).map(|known| &known.node).filter(|node| !node.is_empty());
        let member = || model.cluster.members.by_id(&peer.id).map(|member| &member.state.name);
        peer.node = known.or_else(member).cloned().unwrap_or_default();
    }
    let is_changed = !peers.is_empty() && peers != model.cluster.raft.peers;
    if is_changed {
        configure(model, model.now, peers);
    }
    is_changed
}

fn observe_voters(model: &mut Model, at: WallTime, peers: &[Peer]) {
    let was_dead = |old: &Peer| {
        let has_failed = model.cluster.members.by_id(&old.id).is_some_and(|member| member.has_failed);
        let is_cut_off = model.cluster.servers.iter().any(|row| row.id == old.id && row.role == ServerRole::CutOff);
        // Without the agent in use, no gossip could report a failure, so a server that gives no report counts as dead.
        let is_missing = public_status::is_only_source(model) && model.cluster.raft.report_of(old).is_none();
        (has_failed || is_cut_off || is_missing) && !is_removed_here(model, old)
    };
    let lost =
        LostVoters::observe(model.cluster.raft.lost_voters.as_ref(), (&model.cluster.raft.peers, peers), at, was_dead);
    model.cluster.raft.lost_voters = lost;
}

/// Whether an operation of this console removes the server, so that the operator needs no notice of it.
fn is_removed_here(model: &Model, peer: &Peer) -> bool {
    let removes = |kind| matches!(kind, OperationKind::ForceLeave | OperationKind::Prune | OperationKind::RemovePeer);
    model.cluster.operations.iter().any(|operation| removes(operation.kind()) && operation.subject == peer.node)
}
