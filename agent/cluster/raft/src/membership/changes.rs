//! Membership changes and leadership transfers, executed on the leader. `leader` and operators request them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Pool, Priority};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::{ChangeMembers, Instant as _, ServerState};
use shared_events::RaftState;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::data_loss::LostVoters;
use super::peer_directory::PeerDirectory;
use crate::election::leader_contact::LeaderContact;
use crate::election::timing::Timing;
use crate::storage::OpenRaft;
use crate::transport::message::{Message, Response};
use crate::transport::request;
use crate::types::{Config, LogId, Peer, ServerId, consul_index};

/// The time limit of a membership change, which is two entries, each acknowledged by a majority. Slow links and disks
/// extend it, as they do [`TRANSFER_TIMEOUT`].
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Within this time a new leader is known: the target, or the winner of an election if the target fails to take over.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

type Proposed = Result<ClientWriteResponse<Config>, RaftError<Config, ClientWriteError<Config>>>;

/// Why the configuration or the leadership was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// This server does not lead. Nothing changed.
    #[error("not the leader")]
    NotLeader,
    /// Another change is in progress, or a new leader has not committed its first entry yet. A retry is safe.
    #[error("another change of the Raft configuration is in progress")]
    Busy,
    /// The change is refused for this reason. Nothing changed.
    #[error("{0}")]
    Refused(String),
    /// The outcome is unknown: the change may still take effect.
    #[error("the outcome of the change is unknown: {0}")]
    Unknown(String),
}

/// Another server's replication, as its leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    pub id: Uuid,
    /// The index of the last entry known to be on the follower's disk, as Consul counts; 0 for none.
    pub matched: u64,
    /// The term of the entry at `matched`.
    pub matched_term: u64,
    /// The time since the follower's last answer; `None` if it never answered this leader.
    pub last_contact: Option<Duration>,
    /// The follower is a voter that has lost its log, and must be removed and added again.
    pub has_lost_log: bool,
}

/// The handle by which the leader changes the Raft configuration and transfers its leadership. Clones act on the same
/// server.
#[derive(Clone)]
pub struct Reconfiguration {
    pub(crate) core: OpenRaft,
    pub(crate) pool: Pool,
    pub(crate) state: watch::Receiver<RaftState>,
    pub(crate) peers: PeerDirectory,
    pub(crate) lost_voters: LostVoters,
    pub(crate) timing: Timing,
    pub(crate) contact: LeaderContact,
    /// Cancelling this token stops the election timer.
    pub(crate) campaigns: CancellationToken,
    /// Held during the removal of a voter, so that nobody else ends its joint configuration.
    pub(crate) removal: Arc<Mutex<()>>,
}

impl Reconfiguration {
    /// The replication state of each other server. Empty on a server that does not lead.
    pub fn followers(&self) -> Vec<Follower> {
        let metrics = self.core.metrics().borrow_watched().clone();
        let answered_at = metrics.heartbeat.clone().unwrap_or_default();
        let follower = |(id, matched): (ServerId, Option<LogId>)| Follower {
            id: Uuid::from_u128(id.0),
            matched: matched.as_ref().map_or(0, |id| consul_index(id.index)),
            matched_term: matched.as_ref().map_or(0, |id| id.committed_leader_id().term),
            last_contact: answered_at.get(&id).and_then(|at| at.as_ref().map(|at| at.elapsed())),
            has_lost_log: self.lost_voters.contains(id, metrics.current_term),
        };
        let own = metrics.id;
        metrics.replication.unwrap_or_default().into_iter().filter(|(id, _)| *id != own).map(follower).collect()
    }

    /// A channel that signals each time a voter is found without its log.
    pub fn lost_voters(&self) -> watch::Receiver<()> {
        self.lost_voters.changes()
    }

    /// The time between two heartbeats to the farthest server; each heartbeat waits for the answer to the previous one.
    pub fn heartbeat_interval(&self) -> Duration {
        let timeouts = self.timing.current();
        timeouts.heartbeat + timeouts.round_trip
    }

    /// Whether this server leads, and a majority has answered it lately. It is no proof that no other server leads:
    /// followers that take their leader for dead elect at once.
    pub(crate) fn has_lease(&self) -> bool {
        let metrics = self.core.metrics();
        let metrics = metrics.borrow_watched();
        let is_recent = metrics.last_quorum_acked.is_some_and(|at| self.timing.is_within_lease(at.elapsed()));
        metrics.state == ServerState::Leader && (is_recent || metrics.membership_config.voter_ids().eq([metrics.id]))
    }

    /// Whether the follower has answered so recently that it may be given the leadership.
    pub fn answers(&self, follower: &Follower) -> bool {
        follower.last_contact.is_some_and(|age| age < self.timing.current().silence())
    }

    /// Runs `work` for at most `limit` plus two rounds of replication. The duration of those rounds is determined only
    /// once `limit` has passed, since a disk may turn out slow meanwhile.
    async fn within<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Result<T, Duration> {
        let mut work = std::pin::pin!(work);
        if let Ok(done) = timeout(limit, &mut work).await {
            return Ok(done);
        }
        let extension = 2 * self.timing.current().replication();
        timeout(extension, work).await.map_err(|_| limit + extension)
    }

    /// Whether a change of the configuration was begun and is not complete.
    pub(super) fn is_changing(&self) -> bool {
        let metrics = self.core.metrics().borrow_watched().clone();
        metrics.membership_config.membership().get_joint_config().len() > 1
            || metrics.membership_config.log_id() != metrics.committed_membership_config.log_id()
    }

    /// Completes a change that an earlier leader began, if there is one. Waits for a removal by this leader first.
    pub async fn finish_change(&self) -> Result<(), ChangeError> {
        drop(self.removal.lock().await);
        if !self.is_changing() {
            return Ok(());
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// Adds a server as a learner. Refuses a server of another cluster, and one that does not answer.
    pub async fn add_learner(&self, id: Uuid, name: &str, address: &str) -> Result<(), ChangeError> {
        self.check_newcomer(id.into(), name, address).boxed().await?;
        self.change(ChangeMembers::AddNodes(node(id, name, address))).await
    }

    /// Makes a learner a voter.
    pub async fn promote(&self, id: Uuid) -> Result<(), ChangeError> {
        self.change(ChangeMembers::AddVoterIds(BTreeSet::from([id.into()]))).await
    }

    pub async fn set_name_and_address(&self, id: Uuid, name: &str, address: &str) -> Result<(), ChangeError> {
        self.change(ChangeMembers::SetNodes(node(id, name, address))).await
    }

    pub(super) async fn change(&self, change: ChangeMembers<ServerId, Peer>) -> Result<(), ChangeError> {
        self.propose(self.core.change_membership(change, false).boxed()).await.map(drop)
    }

    /// Waits for the commit of a change of the configuration, and returns the index of its last entry.
    pub(super) async fn propose(&self, proposal: BoxFuture<'_, Proposed>) -> Result<u64, ChangeError> {
        let membership = self.core.metrics().borrow_watched().membership_config.clone();
        // A removed leader keeps leading until the transfer is complete, but only its successor may change the
        // configuration.
        if membership.membership().get_node(self.core.node_id()).is_none() || !self.has_lease() {
            return Err(ChangeError::NotLeader);
        }
        match self.within(CHANGE_TIMEOUT, proposal).await {
            Ok(Ok(response)) => Ok(consul_index(response.log_id.index)),
            Ok(Err(RaftError::APIError(error))) => Err(change_error(error)),
            Ok(Err(error)) => Err(ChangeError::Unknown(error.to_string())),
            Err(waited) => Err(ChangeError::Unknown(format!("no answer from Raft within {waited:.0?}"))),
        }
    }

    /// Transfers the leadership to `to`, or to the voter with the longest log. Returns the new leader's name once it
    /// leads.
    pub fn transfer_leadership(&self, to: Option<Uuid>) -> BoxFuture<'_, Result<String, ChangeError>> {
        Box::pin(async move {
            let before = self.core.metrics().borrow_watched().clone();
            if before.state != ServerState::Leader {
                return Err(ChangeError::NotLeader);
            }
            let voters: Vec<ServerId> = before.membership_config.voter_ids().filter(|id| *id != before.id).collect();
            let target = self.successor(&voters, to.map(ServerId::from)).await?;
            // The transfer is recorded so that this server grants votes from now on: openraft cannot take a transfer
            // back, so if the target fails, the other servers need this server's vote.
            self.contact.record_transfer(before.current_term);
            self.core
                .trigger()
                .transfer_leader(target)
                .await
                .map_err(|error| ChangeError::Refused(error.to_string()))?;
            let mut state = self.state.clone();
            let own = before.id.to_string();
            let has_other_leader = |s: &RaftState| s.leader_id.as_ref().is_some_and(|id| *id != own);
            let changed = self.within(TRANSFER_TIMEOUT, state.wait_for(has_other_leader)).await;
            match changed {
                Ok(Ok(state)) => {
                    let leader = state.leader_id.as_ref().and_then(|id| id.parse::<Uuid>().ok()).map(ServerId::from);
                    let name = leader.map(|id| self.peers.name_of(id)).unwrap_or_default();
                    if to.is_some() && leader != Some(target) {
                        let target = self.peers.name_of(target);
                        return Err(ChangeError::Refused(format!("{name} became the leader instead of {target}")));
                    }
                    Ok(name)
                }
                Ok(Err(_)) => Err(ChangeError::Unknown("this agent is stopping".to_owned())),
                Err(waited) => Err(ChangeError::Unknown(format!("no other leader within {waited:.0?}"))),
            }
        })
    }

    /// Chooses the target of a transfer: `to`, or else the one of `voters` with the longest log. It must answer and
    /// store entries, or the cluster would be without a leader for an election timeout.
    async fn successor(&self, voters: &[ServerId], to: Option<ServerId>) -> Result<ServerId, ChangeError> {
        if let Some(id) = to.filter(|id| !voters.contains(id)) {
            return Err(ChangeError::Refused(format!("server {id} is no other voter")));
        }
        let is_candidate = |f: &Follower| voters.contains(&f.id.into()) && to.is_none_or(|id| id == f.id.into());
        let has_no_answer = || {
            let mut candidates = self.followers().into_iter().filter(is_candidate).peekable();
            candidates.peek().is_some() && candidates.all(|follower| follower.last_contact.is_none())
        };
        self.await_answers_while(has_no_answer).await;
        let mut followers = self.followers();
        followers.retain(|f| is_candidate(f) && self.answers(f));
        followers.sort_by_key(|f| (self.state.borrow().is_outvoted(&f.id.to_string()), std::cmp::Reverse(f.matched)));
        let commit = self.state.borrow().commit;
        let mut fault = "does not answer";
        for follower in followers {
            match self.takes_entries(follower.id.into()).await {
                // A slow disk disqualifies a follower only if it is behind: one that keeps up with the quorum is merely
                // as slow as the others.
                Some(false) if follower.matched < commit => fault = "has a disk that is full or hangs",
                Some(_) => return Ok(follower.id.into()),
                None => {}
            }
        }
        Err(ChangeError::Refused(to.map_or("no other voter answers".to_owned(), |id| {
            format!("{} {fault}, and cannot lead", self.peers.name_of(id))
        })))
    }

    /// Gives the followers the time to answer, but no more than the silence after which one counts as lost.
    pub(super) async fn await_answers_while(&self, lacks_answers: impl Fn() -> bool) {
        let mut metrics = self.core.metrics();
        let answer = async { while lacks_answers() && metrics.changed().await.is_ok() {} };
        let _ = timeout(self.timing.current().silence(), answer).await;
    }

    /// Asks a server whether its disk takes entries. None: it does not answer.
    pub(crate) async fn takes_entries(&self, id: ServerId) -> Option<bool> {
        let address = self.peers.address_of(id)?;
        let limit = self.timing.current().silence();
        let response = request::send(&self.pool, Priority::Urgent, (id, address), Message::HasSpace, limit).await;
        Some(matches!(response.ok()?, Response::HasSpace(true)))
    }

    /// Whether a server says that its disk is full.
    pub(crate) async fn is_full(&self, id: ServerId) -> bool {
        let Some(address) = self.peers.address_of(id) else { return false };
        let limit = self.timing.current().silence();
        let response = request::send(&self.pool, Priority::Urgent, (id, address), Message::IsFull, limit).await;
        matches!(response, Ok(Response::IsFull(true)))
    }
}

fn change_error(error: ClientWriteError<Config>) -> ChangeError {
    use ChangeMembershipError::{InProgress, UncommittedLeaderLog};
    match error {
        ClientWriteError::ForwardToLeader(_) => ChangeError::NotLeader,
        // `PreconditionFailed`: another change came first, such as autopilot's completion of a joint configuration.
        ClientWriteError::ChangeMembershipError(InProgress(_) | UncommittedLeaderLog(_))
        | ClientWriteError::PreconditionFailed(_) => ChangeError::Busy,
        ClientWriteError::ChangeMembershipError(error) => ChangeError::Refused(error.to_string()),
        ClientWriteError::LogEntryDiscarded(_) => ChangeError::Unknown(error.to_string()),
    }
}

fn node(id: Uuid, name: &str, address: &str) -> BTreeMap<ServerId, Peer> {
    BTreeMap::from([(id.into(), Peer { name: name.to_owned(), address: address.to_owned() })])
}
