//! Answers the requests of candidates. The lease of `timing` decides whether this server still holds to its leader;
//! openraft then decides and stores a vote. `transport::server` calls it.

use std::sync::Arc;

use agent_runtime::clock;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use shared_time::Moment;

use super::observations::Observations;
use crate::storage::OpenRaft;
use crate::types::{Config, LogId, ServerId, StoredMembership, Vote};

/// A server's state, as far as elections depend on it.
pub(super) struct VoterState {
    pub(super) vote: Vote,
    pub(super) last_log: Option<LogId>,
    pub(super) is_leader: bool,
    /// Whether this server may campaign: it is a voter, or its removal is not committed yet.
    pub(super) may_campaign: bool,
    pub(super) membership: Arc<StoredMembership>,
}

/// When this server last granted pre-votes, so that `campaign` does not split the vote.
#[derive(Default)]
pub(crate) struct GrantedPreVotes {
    pub(super) to_any: Option<Moment>,
    pub(super) to_lower_id: Option<Moment>,
}

/// Answers vote and pre-vote requests for this server. Clones are the same voter.
#[derive(Clone)]
pub(crate) struct Voter {
    pub(super) id: ServerId,
    pub(super) core: OpenRaft,
    pub(super) observed: Observations,
    pub(super) granted: Arc<Mutex<GrantedPreVotes>>,
}

impl Voter {
    pub(crate) fn new(id: ServerId, core: OpenRaft, observed: Observations) -> Self {
        Self { id, core, observed, granted: Arc::default() }
    }

    /// Reads the state from openraft. This waits while openraft stores a vote, so a server whose disk hangs takes no
    /// further part in elections.
    pub(super) async fn state(&self) -> Result<VoterState, Fatal<Config>> {
        let id = self.id;
        let state = self.core.with_raft_state(move |state| {
            let membership = Arc::clone(state.membership_state.effective());
            let committed = state.membership_state.committed();
            let may_campaign = membership.voter_ids().chain(committed.voter_ids()).any(|voter| voter == id);
            VoterState {
                vote: *state.vote_ref(),
                last_log: state.log_ids.last().copied(),
                is_leader: state.server_state.is_leader(),
                may_campaign,
                membership,
            }
        });
        state.await
    }

    pub(crate) async fn answer(
        &self,
        request: &VoteRequest<Config>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<Config>, RaftError<Config>> {
        let state = self.state().await?;
        let candidate = request.vote.leader_id.voted_for;
        // The current leader's lease is no reason to refuse if that leader has transferred the leadership, or has
        // restarted and is the candidate itself.
        let is_released = request.leadership_transfer_from.is_some() || candidate == state.vote.leader_id.voted_for;
        if self.has_leader(&state) && !is_released {
            return Ok(VoteResponse::new(state.vote, state.last_log, false));
        }
        if !is_pre_vote {
            return self.vote(request.clone(), &state).await;
        }
        let is_granted = request.vote >= state.vote && request.last_log_id >= state.last_log;
        if is_granted {
            let mut granted = self.granted.lock();
            granted.to_any = Some(clock::now());
            if candidate < self.id {
                granted.to_lower_id = granted.to_any;
            }
        }
        Ok(VoteResponse::new(state.vote, state.last_log, is_granted))
    }

    /// Whether this server leads with a quorum, or has heard such a leader within the lease.
    pub(super) fn has_leader(&self, state: &VoterState) -> bool {
        let Observations { contact, timing, .. } = &self.observed;
        if state.is_leader {
            return !contact.has_stepped_down(state.vote.leader_id.term);
        }
        contact.is_recent(state.vote.leader_id.term, clock::now(), timing.current().lease())
    }

    /// Has openraft decide the vote regardless of its own lease. The request is passed on as a transfer from the
    /// current leader, for which openraft waives the lease.
    pub(super) async fn vote(
        &self,
        mut request: VoteRequest<Config>,
        state: &VoterState,
    ) -> Result<VoteResponse<Config>, RaftError<Config>> {
        request.leadership_transfer_from = Some(state.vote);
        self.core.vote(request).await
    }
}
