//! Answers the messages of other Raft servers: checks them, passes them to openraft, and converts its answers. The
//! agent gives [`Server::handler`] to `rpc`.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_rpc::{Call, Handler, HandlerResult, Refusal, RefusalCode, payload};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use bytes::Bytes;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::{AnyError, Snapshot};
use shared_time::millis;
use tokio::sync::Mutex;

use super::incoming_snapshot::{IncomingSnapshot, TransferProgress};
use super::message::{
    AppendRequestRecord, AppendResponseRecord, Message, Request, Response, SnapshotChunk, SnapshotChunkResponse,
    TransferRequestRecord, TransferResponseRecord, VoteResponseRecord, id_bytes,
};
use super::sender_check::VoterPoll;
use crate::bootstrap::Takeover;
use crate::bootstrap::agreement::Agreement;
use crate::election::observations::Observations;
use crate::election::vote_reason::VoteReason;
use crate::election::voting::Voter;
use crate::membership::affiliation::report_stranger;
use crate::membership::changes::Reconfiguration;
use crate::membership::data_loss::Admission;
use crate::membership::divergence::{self, Claims, History};
use crate::membership::peer_directory::Suffrage;
use crate::storage::file::{blocking, is_no_space};
use crate::storage::log::LogStore;
use crate::storage::record::DecodeError;
use crate::storage::state_machine::PublishedStore;
use crate::types::{Config, LogId, ServerId, Stamp, Vote, consul_index, consul_index_of};

/// How long a leader's entries wait for space on a full disk. A refused leader sends them again at once.
const SPACE_TIMEOUT: Duration = Duration::from_secs(2);
/// The shorter wait for disk space while this server has uncommitted entries: their commit comes with a later message,
/// which a long wait would hold up.
const SPACE_TIMEOUT_IN_FLIGHT: Duration = Duration::from_millis(250);

const UNUSABLE_SEED: &str = "this server cannot start from its snapshot, since it has met a running cluster with another \
    state, and has stored nothing: to start from the snapshot, stop all servers of that cluster first; to join that \
    cluster, delete bootstrap.snap or remove bootstrap_snapshot, and run the command snapshot restore if its state is \
    to be replaced";

pub(crate) struct Server {
    pub(crate) id: ServerId,
    pub(crate) log: LogStore,
    pub(crate) reconfiguration: Reconfiguration,
    pub(crate) observed: Observations,
    pub(crate) voter: Voter,
    pub(crate) agreement: Agreement,
    pub(crate) published: Arc<PublishedStore>,
    pub(crate) takeover: Option<Takeover>,
    pub(crate) incoming: Arc<Mutex<IncomingSnapshot>>,
    pub(crate) admission: Admission,
    pub(crate) voter_poll: Arc<parking_lot::Mutex<VoterPoll>>,
    /// A received snapshot is being installed.
    pub(crate) is_installing: AtomicBool,
    /// The loss of entries was logged, which is done only once.
    pub(crate) is_loss_logged: AtomicBool,
    /// The agent's tasks, which are failed to stop this server when its entries contradict its leader's.
    pub(crate) tasks: Tasks,
}

/// Marks a snapshot as being installed until this guard is dropped. The flag is thus also cleared if the sender
/// disconnects during the installation.
struct Installing<'a>(&'a AtomicBool);

impl<'a> Installing<'a> {
    fn new(flag: &'a AtomicBool) -> Self {
        flag.store(true, Ordering::Relaxed);
        Self(flag)
    }
}

impl Drop for Installing<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

impl From<DecodeError> for Refusal {
    fn from(error: DecodeError) -> Self {
        Self::new(RefusalCode::Malformed, error.to_string())
    }
}

fn failed(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(RefusalCode::Failed, error.to_string())
}

impl Server {
    pub(crate) fn handler(self) -> Handler {
        let this = Arc::new(self);
        Arc::new(move |call| {
            let this = Arc::clone(&this);
            Box::pin(async move { this.answer(call).await })
        })
    }

    async fn answer(&self, call: Call) -> HandlerResult {
        let request: Request = payload::decode(&call.payload)?;
        if self.observed.elections.is_copy() {
            return Err(Refusal::new(RefusalCode::WrongServer, format!("this is a copy of server {}", self.id)));
        }
        if request.to != id_bytes(self.id) {
            let text = format!(
                "this is server {}; if the former server at this address is lost, and nobody can be elected without \
                 it, recover with raft/peers.json, which raft/peers.info explains",
                self.id
            );
            return Err(Refusal::new(RefusalCode::WrongServer, text));
        }
        let from = call.peer.ip();
        self.check_sender(&request, from)?;
        let response = match request.message {
            Message::Append(record) => self.append(record, call.payload.len()).await?,
            Message::PipelinedAppend(record) => {
                // The message waits for its previous entry, since each call has a task of its own and can overtake the
                // one before. The call's deadline ends the wait.
                if let Some(prev) = record.prev {
                    self.log.until_contains(prev.into()).await;
                }
                self.append(record, call.payload.len()).await?
            }
            // The term is read from the log, because a vote is in the log before the candidate learns of it. openraft's
            // metrics may show the vote only later.
            Message::Term => self.log.vote().map_or(Response::NoLog, |vote| Response::Term(vote.leader_id.term)),
            Message::SyncTime => Response::SyncTime { ms: millis(self.log.sync_time()) },
            Message::RequestVote { request, is_pre_vote } => self.vote(request.into(), from, is_pre_vote).await?,
            Message::Transfer(record) => Response::Transfer(self.transfer(record).await?),
            Message::Snapshot(chunk) if self.needs_admission(&Vote::from(chunk.vote)) => Response::NoLog,
            Message::Snapshot(chunk) => Response::Snapshot(self.receive_snapshot(chunk).await?),
            Message::Operate(operation) => Response::Operation(self.reconfiguration.execute(operation).await.into()),
            Message::Checkpoints => Response::Checkpoints(self.observed.replicas.checkpoints()),
            Message::Affiliation => Response::Affiliation(self.reconfiguration.affiliation()),
            Message::AdmitLearner(admission) => {
                self.check_seed(admission.restore_index.unwrap_or(0))?;
                self.admission.grant(&admission.vote());
                Response::Admitted
            }
            Message::HasSpace => Response::HasSpace(self.log.no_space().borrow().is_none() && !self.log.is_slow()),
            Message::IsFull => Response::IsFull(self.log.no_space().borrow().is_some()),
            // A server without a log cannot be the original of a copy: its data directory was moved, not copied.
            Message::Address if self.reconfiguration.core.metrics().borrow_watched().last_log_index.is_none() => {
                Response::NoLog
            }
            Message::Address => Response::Address(self.observed.elections.own_address()),
        };
        Ok::<Bytes, Refusal>(payload::encode(&response))
    }

    /// Stops a server that waits with the state of `bootstrap_snapshot`, unless the leader that admits it has started
    /// from the same. That leader's state would replace the snapshot.
    fn check_seed(&self, leaders_restore_index: u64) -> Result<(), Refusal> {
        if !self.published.is_seed() || self.published.store().restore_index() == leaders_restore_index {
            return Ok(());
        }
        self.tasks.fail(UNUSABLE_SEED);
        Err(failed(UNUSABLE_SEED))
    }

    /// Completes the takeover of the data directory, which must precede each message that Raft may store. A failure
    /// stops this server.
    async fn take_over(&self) -> Result<(), Refusal> {
        let Some(takeover) = &self.takeover else { return Ok(()) };
        takeover.complete().await.inspect_err(|error| self.tasks.fail(error.to_string())).map_err(failed)
    }

    /// Handles a leader's entries or heartbeat. `bytes` is the length of the message.
    async fn append(&self, mut record: AppendRequestRecord, bytes: usize) -> Result<Response, Refusal> {
        let stamps = std::mem::take(&mut record.stamps);
        let has_quorum = !record.has_stepped_down;
        let request = record.into_request()?;
        if self.needs_admission(&request.vote) {
            return Ok(Response::NoLog);
        }
        self.take_over().await?;
        self.published.keep_seed_until(request.leader_commit.as_ref());
        self.check_history(Claims {
            vote: request.vote,
            committed: request.leader_commit,
            ids: request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id)),
            stamps: stamps.iter().map(Stamp::from).chain(request.entries.iter().map(Stamp::of)),
        })?;
        let term = request.vote.leader_id.term;
        if has_quorum {
            self.observed.lag.record_commit(term, request.leader_commit.as_ref(), clock::now());
        }
        if !request.entries.is_empty()
            && self.log.has_space(bytes as u64, Duration::ZERO).await.is_err()
            && let Some(response) = self.wait_for_space(&request, bytes as u64).await?
        {
            return Ok(Response::Append(response));
        }
        // The contact is recorded here, before openraft's metrics show the leader. A leader of an earlier term does not
        // count; it is answered with the later term.
        if has_quorum && term >= self.reconfiguration.core.metrics().borrow_watched().current_term {
            self.observed.contact.record(term, request.vote.leader_id.voted_for, clock::now());
        }
        // Only the previous entry of a heartbeat is one that this server has acknowledged. A message with entries may
        // be a mere probe for where the logs diverge.
        let acknowledged = if request.entries.is_empty() { request.prev_log_id } else { None };
        let committed = request.leader_commit;
        let response = self.pass_to_openraft(request).await?;
        if matches!(response, AppendResponseRecord::Conflict) {
            if let Some(entry) = committed {
                self.observed.required_entry.raise_to(entry);
            }
            if let Some(entry) = acknowledged {
                self.record_loss(entry);
            }
        }
        Ok(Response::Append(response))
    }

    /// Applies what the message says about earlier entries, and then waits until there is disk space for the message's
    /// own entries. A leader that lost its leadership because its disk is full learns in this way that its last writes
    /// are committed.
    async fn wait_for_space(
        &self,
        request: &AppendEntriesRequest<Config>,
        bytes: u64,
    ) -> Result<Option<AppendResponseRecord>, Refusal> {
        let vote = request.vote;
        let prev_log_id = request.prev_log_id;
        let leader_commit = request.leader_commit;
        let response = self
            .pass_to_openraft(AppendEntriesRequest { vote, prev_log_id, leader_commit, entries: Vec::new() })
            .await?;
        if matches!(response, AppendResponseRecord::Conflict | AppendResponseRecord::HigherVote(_)) {
            return Ok(Some(response));
        }
        let is_in_flight = {
            let metrics = self.reconfiguration.core.metrics();
            let metrics = metrics.borrow_watched();
            metrics.last_log_index > metrics.local_committed.map(|committed| committed.index)
        };
        let timeout = if is_in_flight { SPACE_TIMEOUT_IN_FLIGHT } else { SPACE_TIMEOUT };
        let space = self.log.has_space(bytes, timeout).await;
        space.map(|()| None).map_err(|full| Refusal::new(RefusalCode::Failed, &*full.reason))
    }

    /// Passes entries or a heartbeat to openraft. That answers only once an earlier snapshot is installed, however long
    /// it takes, so a heartbeat is answered here meanwhile, as contact without any new match.
    async fn pass_to_openraft(&self, request: AppendEntriesRequest<Config>) -> Result<AppendResponseRecord, Refusal> {
        let core = &self.reconfiguration.core;
        let vote = request.vote;
        let is_heartbeat = request.entries.is_empty();
        let mut response = pin!(core.append_entries(request));
        if is_heartbeat && self.is_installing.load(Ordering::Relaxed) {
            // This call queues behind the heartbeat in openraft, so the leader's lease is renewed by the time it
            // returns.
            let current_vote = core.with_raft_state(|state| *state.vote_ref());
            tokio::select! {
                biased;
                response = &mut response => return response.map(Into::into).map_err(failed),
                current = current_vote => if current.map_err(failed)? == vote {
                    return Ok(AppendResponseRecord::Partial(None));
                }
            }
        }
        response.await.map(Into::into).map_err(failed)
    }

    async fn vote(&self, request: VoteRequest<Config>, from: IpAddr, is_pre_vote: bool) -> Result<Response, Refusal> {
        let core = &self.reconfiguration.core;
        let peers = &self.observed.peers;
        let (response, reason) = match self.check_candidate(&request, from) {
            Err(reason) => {
                let current = core.metrics().borrow_watched().vote;
                (VoteResponse::new(current, None, false), reason)
            }
            Ok(()) => {
                self.take_over().await?;
                let response = self.voter.answer(&request, is_pre_vote).await.map_err(failed)?;
                let is_unknown = peers.is_unknown(request.vote.leader_id.voted_for);
                let reason = VoteReason::of_response(&request, &response, is_unknown, |id| peers.name_of(id));
                (response, reason)
            }
        };
        self.observed.elections.cast_vote(&request, response.vote_granted, &reason.text, is_pre_vote);
        let VoteReason { text, objection } = reason;
        Ok(Response::VoteWithObjection { response: VoteResponseRecord::new(&response, text), objection })
    }

    /// Refuses candidates for reasons beyond the rules of Raft, since those rules assume that servers have kept
    /// everything that they acknowledged. A server without a log does not know what it acknowledged before, so it votes
    /// only for servers with which it has agreed to form a cluster.
    fn check_candidate(&self, request: &VoteRequest<Config>, from: IpAddr) -> Result<(), VoteReason> {
        if self.has_no_log_for(&request.vote) {
            let text = "its log is empty: it must not vote until it was removed and added again; where nobody can be \
                        elected without it, recover with raft/peers.json, which raft/peers.info explains";
            return Err(text.to_owned().into());
        }
        if self.observed.peers.is_duplicate(request.vote.leader_id.voted_for, from) {
            return Err(VoteReason::duplicate_id());
        }
        let Some(missing) = self.observed.required_entry.missing_from(request.last_log_id.as_ref()) else {
            return Ok(());
        };
        let index = consul_index_of(Some(&missing));
        let text =
            format!("the candidate lacks entry {index}, which is committed, or which this server has acknowledged");
        Err(text.into())
    }

    /// Records and logs that the leader counts on an entry which this server acknowledged and no longer has.
    fn record_loss(&self, acknowledged: LogId) {
        self.observed.required_entry.raise_to(acknowledged);
        if !self.is_loss_logged.swap(true, Ordering::Relaxed) {
            let last = self.reconfiguration.core.metrics().borrow_watched().last_log_index;
            tracing::error!(
                target: "agent.server.raft",
                { acknowledged = consul_index_of(Some(&acknowledged)), last = last.map_or(0, consul_index) },
                "this server has lost entries of its Raft log that it had acknowledged: its data directory is an older \
                 copy, or its disk lost them; the leader sends them again"
            );
        }
    }

    /// Whether this server has no log, and did not agree to form a cluster with that leader or candidate.
    fn has_no_log_for(&self, vote: &Vote) -> bool {
        let is_empty = self.reconfiguration.core.metrics().borrow_watched().last_log_index.is_none();
        is_empty && !self.agreement.includes(vote.leader_id.voted_for)
    }

    /// Whether this server has no log, and the leader has not admitted it as a learner yet.
    fn needs_admission(&self, leader: &Vote) -> bool {
        let needs_admission = self.has_no_log_for(leader) && !self.admission.is_granted_by(leader);
        if needs_admission && self.admission.start_logging() {
            let leader = leader.leader_id.voted_for;
            tracing::info!(
                target: "agent.server.raft",
                { %leader },
                "this server has no Raft log: it waits for the leader to add it, anew if it was a voter before"
            );
        }
        needs_admission
    }

    /// Stops this server if its log contradicts the leader's. openraft would overlook that, or take it for a bug of its
    /// own.
    fn check_history(
        &self,
        claims: Claims<impl Iterator<Item = LogId>, impl Iterator<Item = Stamp>>,
    ) -> Result<(), Refusal> {
        let history = {
            let metrics = self.reconfiguration.core.metrics();
            let metrics = metrics.borrow_watched();
            History { vote: metrics.vote, committed: metrics.local_committed, stamp_at: |index| self.log.stamp(index) }
        };
        let leader = claims.vote.leader_id.voted_for;
        let Some(index) = history.contradiction(claims) else { return Ok(()) };
        let name = |id| self.observed.peers.name_of(id);
        if self.observed.peers.suffrage_of(leader) != Some(Suffrage::Voter) {
            let reason = "it is no voter here, and its Raft log has another history; if it leads the right cluster, stop \
                          this server, and start it with an empty data directory";
            report_stranger(&name(leader), &reason);
            return Err(Refusal::new(RefusalCode::WrongServer, reason));
        }
        let text = divergence::describe(&name(self.id), &name(leader), index);
        self.tasks.fail(text.clone());
        Err(Refusal::new(RefusalCode::Conflict, text))
    }

    async fn transfer(&self, record: TransferRequestRecord) -> Result<TransferResponseRecord, Refusal> {
        let from = Vote::from(record.from);
        let to = ServerId(u128::from_be_bytes(record.to));
        if to == self.id {
            let leader = self.observed.peers.name_of(from.leader_id.voted_for);
            self.observed.elections.set_cause(&format!("{leader} handed its leadership over"));
        }
        let request = TransferLeaderRequest::new(from, to, record.last.map(Into::into));
        let response = self.reconfiguration.core.handle_transfer_leader(request).await.map_err(failed)?;
        Ok(match response {
            Ok(()) => TransferResponseRecord::Accepted,
            Err(TransferLeaderError::VoteChanged { actual, .. }) => {
                TransferResponseRecord::VoteChanged((&actual).into())
            }
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
                TransferResponseRecord::NotFlushed(actual.map(Into::into))
            }
        })
    }

    async fn receive_snapshot(&self, chunk: SnapshotChunk) -> Result<SnapshotChunkResponse, Refusal> {
        let vote = Vote::from(chunk.vote);
        let current = self.reconfiguration.core.metrics().borrow_watched().vote;
        if current.leader_id.term > vote.leader_id.term {
            return Ok(SnapshotChunkResponse::HigherVote((&current).into()));
        }
        self.take_over().await?;
        let committed = chunk.file.last.map(LogId::from);
        self.check_history(Claims { vote, committed, ids: std::iter::empty(), stamps: std::iter::empty() })?;
        let mut incoming = Arc::clone(&self.incoming).lock_owned().await;
        let added = blocking(move || incoming.add(&chunk).map(|progress| (progress, incoming))).await;
        if let Err(error) = &added
            && is_no_space(error)
        {
            tracing::warn!(target: "agent.server.raft", %error, "no space for the snapshot that the leader sends");
            tokio::time::sleep(SPACE_TIMEOUT).await;
        }
        let (progress, mut incoming) = added.map_err(failed)?;
        match progress {
            TransferProgress::Received(bytes) => Ok(SnapshotChunkResponse::Received(bytes)),
            TransferProgress::Damaged => Ok(SnapshotChunkResponse::Damaged),
            TransferProgress::Complete(body) => {
                let snapshot = Snapshot { meta: body.openraft_meta(), snapshot: body };
                let installing = Installing::new(&self.is_installing);
                let installed = self.reconfiguration.core.install_full_snapshot(vote, snapshot).await;
                drop(installing);
                let installed = installed.map_err(|fatal| failed(AnyError::new(&fatal)))?;
                // The log is flushed, since openraft skips a snapshot of entries that it knows as committed, although
                // they may not be on disk yet.
                self.log.flush().await.map_err(failed)?;
                if let Err(error) = blocking(move || incoming.discard()).await {
                    tracing::warn!(target: "agent.server.raft", %error, "cannot remove the file of a received snapshot");
                }
                Ok(SnapshotChunkResponse::Installed((&installed.vote).into()))
            }
        }
    }
}
