//! The removal of a server from the Raft configuration, executed on the leader.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{ChangeMembers, Precondition};
use uuid::Uuid;

use super::changes::{ChangeError, Follower, Reconfiguration};
use crate::types::{Membership, Payload, ServerId, StoredMembership};

impl Reconfiguration {
    /// Refuses to remove a voter that the quorum needs, since that change would never be committed, and would leave the
    /// cluster without a leader until a dead voter returns.
    pub fn remove(&self, id: Uuid) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            let id = ServerId::from(id);
            let before = self.core.metrics().borrow_watched().membership_config.clone();
            if !before.voter_ids().any(|voter| voter == id) {
                return self.change(ChangeMembers::RemoveNodes(BTreeSet::from([id]))).await;
            }
            let remaining: BTreeSet<ServerId> = before.voter_ids().filter(|voter| *voter != id).collect();
            let loses_quorum = || self.has_lease() && !self.answers_as_quorum(&remaining);
            self.await_answers_while(loses_quorum).await;
            if loses_quorum() {
                return Err(ChangeError::Refused(format!(
                    "without {}, too few voters answer for a quorum; start or remove the dead ones first",
                    self.peers.name_of(id)
                )));
            }
            let _removal = self.removal.try_lock().map_err(|_| ChangeError::Busy)?;
            self.announce_removal(id, &before, remaining).await?;
            self.change(ChangeMembers::RemoveVoters(BTreeSet::from([id]))).await
        })
    }

    /// Keeps this server from starting elections. Called after its removal, whose last entry it never gets.
    pub fn disable_elections(&self) {
        self.campaigns.cancel();
    }

    /// Commits the joint configuration, and gives the voter the time to store it: openraft sends it nothing after the
    /// next entry. Without the joint one, it would start again as a voter, and help a server with an older log to a
    /// quorum.
    async fn announce_removal(
        &self,
        id: ServerId,
        before: &StoredMembership,
        remaining: BTreeSet<ServerId>,
    ) -> Result<(), ChangeError> {
        let [voters] = &before.membership().get_joint_config()[..] else { return Err(ChangeError::Busy) };
        let nodes: BTreeMap<_, _> = before.nodes().map(|(id, peer)| (*id, peer.clone())).collect();
        let joint = Membership::new(vec![voters.clone(), remaining], nodes)
            .map_err(|error| ChangeError::Refused(error.to_string()))?;
        let is_unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *before.log_id() };
        let index = self.propose(self.core.append_membership(joint, Payload::Blank, [is_unchanged]).boxed()).await?;
        let will_store = |it: &Follower| id == it.id.into() && self.answers(it) && !it.has_lost_log;
        self.await_answers_while(|| self.followers().iter().any(|it| will_store(it) && it.matched < index)).await;
        Ok(())
    }

    /// Whether more than half of these voters answer. The leader counts as one that does.
    fn answers_as_quorum(&self, voters: &BTreeSet<ServerId>) -> bool {
        let answering = self.followers().into_iter().filter(|follower| self.answers(follower));
        let answering = answering.map(|follower| follower.id.into()).chain([*self.core.node_id()]);
        answering.filter(|id| voters.contains(id)).count() > voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use agent_rpc::Handler;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::tests::until;
    use crate::transport::snapshot_transfer_tests::{LONG, lone_leader, nobody, port, server};

    #[tokio::test]
    async fn a_slow_voter_learns_of_its_removal_beside_autopilot() {
        let dir = tempfile::tempdir().unwrap();
        let leader = lone_leader(&dir.path().join("one")).await;
        let delay = |inner: Handler| -> Handler {
            Arc::new(move |call| {
                let inner = Arc::clone(&inner);
                Box::pin(sleep(Duration::from_millis(100)).then(move |()| inner(call)))
            })
        };
        let quick = server(port().await, &dir.path().join("two"), 8, nobody(), |inner| inner, |_| ()).await;
        let slow = server(port().await, &dir.path().join("three"), 9, nobody(), delay, |_| ()).await;
        let raft = leader.raft.reconfiguration();
        for (name, follower, voters) in [("two", &quick, 2), ("three", &slow, 3)] {
            follower.raft.reconfiguration().disable_elections();
            raft.add_learner(follower.raft.id(), name, &follower.address).await.unwrap();
            until(&follower.raft, "the log", |state| state.applied > 0).await;
            raft.promote(follower.raft.id()).await.unwrap();
            until(&follower.raft, "its vote", |it| it.peers.iter().filter(|peer| peer.voter).count() == voters).await;
        }
        let has_stored_all = || !slow.raft.reconfiguration().is_changing();
        let settled = async {
            while !has_stored_all() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(LONG, settled).await.unwrap();

        let autopilot = async {
            loop {
                let _ = raft.finish_change().await;
                sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            removed = raft.remove(slow.raft.id()) => removed.unwrap(),
            () = autopilot => {}
        }

        let own = slow.raft.core().metrics().borrow_watched().membership_config.clone();
        let next_voters = own.membership().get_joint_config().last().unwrap();
        assert_eq!(Vec::from_iter(next_voters.iter().map(|id| id.0)), [7, 8]);
        for server in [leader, quick, slow] {
            server.end().await;
        }
    }
}
