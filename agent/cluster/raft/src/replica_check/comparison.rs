//! Fetches the checkpoints of the other servers, and reports the verdicts in log, metrics and Raft's state.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_rpc::Priority;
use futures_util::future::join_all;
use metrics::{counter, gauge};
use shared_events::{RaftPeer, StateDifference};
use tokio::time::timeout;
use uuid::Uuid;

use super::ReplicaCheck;
use super::checkpoints::Checkpoint;
use super::quarantine::Marker;
use super::verdict::{Replica, Verdict, Verdicts};
use crate::membership::changes::Reconfiguration;
use crate::transport::message::{Message, Response};
use crate::transport::request;
use crate::types::ServerId;

/// The time between two comparisons while this server has no new checkpoint.
const INTERVAL: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Comparison {
    id: String,
    check: ReplicaCheck,
    raft: Reconfiguration,
    marker: Marker,
    verdicts: Verdicts,
    /// The numbers of the two checkpoints that were last counted, by the other server's ID.
    counted: BTreeMap<String, (u64, u64)>,
}

impl Comparison {
    /// Resumes the quarantine that `marker` records.
    pub(super) fn new(id: ServerId, check: ReplicaCheck, raft: Reconfiguration, marker: Marker) -> Self {
        let mut verdicts = Verdicts::default();
        if let Some(tables) = marker.tables() {
            verdicts.0.insert(id.to_string(), Verdict { index: 0, tables: tables.to_vec() });
            check.is_quarantined.store(true, Ordering::Relaxed);
        }
        Self { id: id.to_string(), check, raft, marker, verdicts, counted: BTreeMap::new() }
    }

    pub(super) async fn run(mut self) {
        let mut checkpoints = self.check.checkpoints.subscribe();
        loop {
            self.round().await;
            let _ = timeout(INTERVAL, checkpoints.changed()).await;
        }
    }

    async fn round(&mut self) {
        let peers = self.raft.state.borrow().peers.clone();
        let all = join_all(peers.into_iter().map(|peer| self.replica(peer))).await;
        let Some(own) = all.iter().find(|replica| replica.peer.id == self.id) else { return };
        self.count(own, &all);
        let is_undecided = |replica: &Replica| !replica.checkpoints.is_empty() && replica.verdict(&all).is_none();
        self.check.needs_checkpoint.send_replace(all.iter().any(is_undecided));
        let differences = self.verdicts.update(own, &all);
        let tables = self.verdicts.against(&self.id).map(|verdict| verdict.tables.clone());
        self.set_quarantine(tables.is_some());
        self.report(differences);
        self.marker.store(tables).await;
    }

    async fn replica(&self, peer: RaftPeer) -> Replica {
        let checkpoints = if peer.id == self.id { Some(self.check.checkpoints()) } else { self.fetch(&peer).await };
        Replica { peer, checkpoints: checkpoints.unwrap_or_default() }
    }

    /// Fetches another server's checkpoints. `None` if it does not answer.
    async fn fetch(&self, peer: &RaftPeer) -> Option<Vec<Checkpoint>> {
        let id: Uuid = peer.id.parse().ok()?;
        let to = (id.into(), self.raft.peers.address_of(id.into())?);
        let sent = request::send(&self.raft.pool, Priority::Urgent, to, Message::Checkpoints, REQUEST_TIMEOUT).await;
        let Ok(Response::Checkpoints(mut checkpoints)) = sent else { return None };
        checkpoints.retain(|checkpoint| checkpoint.digest.is_comparable());
        Some(checkpoints)
    }

    /// Counts each pair of checkpoints once.
    fn count(&mut self, own: &Replica, all: &[Replica]) {
        self.counted.retain(|id, _| all.iter().any(|replica| replica.peer.id == *id));
        for other in all.iter().filter(|replica| replica.peer.id != self.id) {
            let Some((ours, theirs)) = own.latest_pair(other) else { continue };
            let numbers = (ours.number, theirs.number);
            if self.counted.insert(other.peer.id.clone(), numbers) == Some(numbers) {
                continue;
            }
            counter!("quorate.raft.digest.comparisons").increment(1);
            if ours.digest != theirs.digest {
                counter!("quorate.raft.digest.mismatches").increment(1);
            }
        }
    }

    fn set_quarantine(&self, is_quarantined: bool) {
        gauge!("quorate.raft.digest.quarantined").set(u8::from(is_quarantined));
        if self.check.is_quarantined.swap(is_quarantined, Ordering::Relaxed) && !is_quarantined {
            tracing::info!(target: "agent.server.raft", "this server agrees with the majority, and serves reads again");
        }
    }

    fn report(&self, found: Vec<(u64, StateDifference)>) {
        let before = self.check.differences.borrow().clone();
        for (index, difference) in found.iter().filter(|(_, difference)| !before.contains(difference)) {
            self.log(*index, difference);
        }
        let differences: Vec<StateDifference> = found.into_iter().map(|(_, difference)| difference).collect();
        before.iter().filter(|old| !differences.contains(old)).for_each(|old| set_gauges(old, 0));
        differences.iter().for_each(|difference| set_gauges(difference, 1));
        if differences != before {
            self.check.differences.send_replace(differences);
        }
    }

    fn log(&self, index: u64, difference: &StateDifference) {
        let text = match difference {
            // A difference that no majority has decided is listed for both servers. It is logged only for the other
            // server, since that line covers this server too.
            StateDifference { id, is_outvoted: false, .. } if *id == self.id => return,
            StateDifference { is_outvoted: false, .. } => {
                "a server's state differs from this one's, and no majority says yet which is right: delete nothing, \
                 and run `console doctor`"
            }
            StateDifference { id, .. } if *id == self.id => {
                "this server's state differs from that of the majority, so it serves no reads of its own and does not \
                 lead: run `console doctor` for the steps to rebuild it"
            }
            _ => "a server's state differs from that of the majority: run `console doctor` for the steps to rebuild it",
        };
        // A verdict from before this server's start has the index 0, which is left out of the log line.
        let index = Some(index).filter(|index| *index > 0);
        let tables = difference.tables.join(",");
        tracing::error!(target: "agent.server.raft", { server = %difference.node, %tables, index }, "{text}");
    }
}

fn set_gauges(difference: &StateDifference, value: u8) {
    for table in &difference.tables {
        gauge!("quorate.raft.digest.differs", "server" => difference.node.clone(), "table" => table.clone()).set(value);
    }
}
