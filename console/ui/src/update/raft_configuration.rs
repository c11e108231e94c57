//! Applies a Raft configuration, and notices when the cluster became smaller because dead servers were removed.
//!
//! Autopilot removes them by itself. The quorum then looks complete again, although fewer servers may fail than before.

use shared::cluster::operation::OperationKind;
use shared::cluster::quorum::LostVoters;
use shared::cluster::raft::Peer;
use shared::time::WallTime;

use crate::model::Model;

pub(super) fn configure(model: &mut Model, at: WallTime, peers: Vec<Peer>) {
    observe_voters(model, at, &peers);
    model.raft.configure(peers);
}

fn observe_voters(model: &mut Model, at: WallTime, peers: &[Peer]) {
    let was_dead = |old: &Peer| {
        let has_failed = model.members.by_id(&old.id).is_some_and(|member| member.has_failed);
        has_failed && !is_removed_here(model, old)
    };
    let lost = LostVoters::observe(model.raft.lost_voters.as_ref(), (&model.raft.peers, peers), at, was_dead);
    model.raft.lost_voters = lost;
}

/// Whether an operation of this console removes the server: its user knows.
fn is_removed_here(model: &Model, peer: &Peer) -> bool {
    let removes = |kind| matches!(kind, OperationKind::ForceLeave | OperationKind::Prune | OperationKind::RemovePeer);
    model.operations.iter().any(|operation| removes(operation.kind) && operation.subject == peer.node)
}
