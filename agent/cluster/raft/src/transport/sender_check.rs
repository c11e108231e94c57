//! Refuses the Raft messages of other clusters before `server` acts on them.
//!
//! Two different cluster IDs decide at once. But a new cluster has none yet, and the copies of a cluster's disks have
//! the same. So a leader that is no voter here is followed only if one of the voters follows it: it
//! may have joined while this server was away.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Refusal, RefusalCode};
use futures_util::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;

use super::message::{Message, Request};
use super::server::Server;
use crate::membership::affiliation::report_stranger;
use crate::membership::changes::Reconfiguration;
use crate::membership::peer_directory::Suffrage;
use crate::types::{ServerId, Vote};

/// How long the result of a poll of the voters is reused.
const POLL_LIFETIME: Duration = Duration::from_secs(2);

/// The latest poll of the voters. It runs in a task of its own, since a heartbeat cannot wait for it.
#[derive(Default)]
pub(crate) enum VoterPoll {
    #[default]
    Expired,
    Running,
    Done {
        /// The servers that the voters follow.
        leaders: BTreeSet<ServerId>,
        has_quorum: bool,
    },
}

impl Server {
    pub(super) fn check_sender(&self, request: &Request, from: IpAddr) -> Result<(), Refusal> {
        let raft = &self.reconfiguration;
        if matches!(request.message, Message::Affiliation) {
            return Ok(());
        }
        let checked = raft.pool.check_cluster(request.cluster);
        checked.inspect_err(|refusal| report_stranger(&from.to_string(), &refusal.text))?;
        let has_id = request.cluster.is_some();
        match &request.message {
            Message::Append(record) | Message::PipelinedAppend(record) => {
                self.check_leader(record.vote.into(), has_id, from)
            }
            Message::Snapshot(chunk) => self.check_leader(chunk.vote.into(), has_id, from),
            Message::Transfer(record) => self.check_leader(record.from.into(), has_id, from),
            Message::RequestVote { request, .. } if !has_id => self.check_candidate_without_id(request.vote.into()),
            _ => Ok(()),
        }
    }

    /// Refuses a candidate that is not in the configuration and has no cluster ID, once this server has a cluster ID. A
    /// legitimate candidate that joined after this server had learned the ID would know the ID too.
    fn check_candidate_without_id(&self, vote: Vote) -> Result<(), Refusal> {
        let raft = &self.reconfiguration;
        if raft.pool.cluster_id().is_some() && raft.peers.is_unknown(vote.leader_id.voted_for) {
            return Err(Refusal::new(RefusalCode::WrongServer, "the candidate is unknown, and has no cluster ID"));
        }
        Ok(())
    }

    fn check_leader(&self, vote: Vote, has_id: bool, from: IpAddr) -> Result<(), Refusal> {
        let raft = &self.reconfiguration;
        let leader = vote.leader_id.voted_for;
        if raft.peers.suffrage_of(leader) == Some(Suffrage::Voter) {
            return Ok(());
        }
        let is_empty = raft.core.metrics().borrow_watched().last_log_index.is_none();
        let own = raft.core.metrics().borrow_watched().vote.leader_id;
        if is_empty || own.voted_for == leader {
            return Ok(());
        }
        let mut poll = self.voter_poll.lock();
        let VoterPoll::Done { leaders, has_quorum } = &*poll else {
            if matches!(std::mem::replace(&mut *poll, VoterPoll::Running), VoterPoll::Expired) {
                self.start_poll();
            }
            return Err(Refusal::new(RefusalCode::Busy, "it asks its voters about this leader"));
        };
        // If no quorum of the voters answers, they may all have been replaced. The leader is then accepted in two
        // cases: it has a cluster ID, and so has checked this server before adding it; or this server has not yet
        // received the configuration that includes it, and so has nothing to lose.
        let needs_no_confirmation = has_id || raft.peers.is_unknown(self.id);
        if leaders.contains(&leader) || (!has_quorum && needs_no_confirmation) {
            return Ok(());
        }
        let reason = "it claims to lead, and no voter of this cluster follows it";
        let may_be_deposed = vote.leader_id.term < own.term;
        if !may_be_deposed {
            report_stranger(&from.to_string(), &reason);
        }
        Err(Refusal::new(RefusalCode::WrongServer, reason))
    }

    fn start_poll(&self) {
        let polling = poll_voters(self.reconfiguration.clone(), Arc::clone(&self.voter_poll));
        self.tasks.spawn_until_end("raft-voter-poll", polling);
    }
}

async fn poll_voters(raft: Reconfiguration, poll: Arc<Mutex<VoterPoll>>) {
    let raft = &raft;
    let voters = raft.affiliation().voters;
    let ask = |id: ServerId| async move {
        if id == *raft.core.node_id() {
            return Some(raft.affiliation());
        }
        raft.affiliation_of((id, raft.peers.address_of(id)?)).await.ok()?
    };
    let answers: Vec<_> = join_all(voters.iter().copied().map(ask)).await.into_iter().flatten().collect();
    let leaders = answers.iter().filter_map(|answer| answer.voted_for).collect();
    *poll.lock() = VoterPoll::Done { leaders, has_quorum: answers.len() > voters.len() / 2 };
    tokio::time::sleep(POLL_LIFETIME).await;
    *poll.lock() = VoterPoll::Expired;
}
