//! openraft's client for other servers, over `rpc`: votes and heartbeats have urgent priority, entries and snapshots
//! bulk priority. `server` is the other end. A stream of entries that cannot continue ends with an error, so that
//! openraft determines again what that peer needs.

use std::future::{Future, ready};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{FRAME_BYTES_MAX, Pool, Priority, RefusalCode};
use agent_store::command::VALUE_BYTES_MAX;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, Stream};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend};

use super::message::{
    AdmissionRecord, AppendRequestRecord, AppendResponseRecord, Message, Response, SnapshotChunk,
    SnapshotChunkResponse, TransferRequestRecord, TransferResponseRecord, id_bytes,
};
use super::pipeline::{self, Acknowledgement};
use super::request::{self, RequestError};
use crate::command_size;
use crate::election::observations::Observations;
use crate::election::timing::{ROUND_TRIP_MAX, SYNC_MAX};
use crate::election::vote_reason::VoteReason;
use crate::membership::peer_directory::Suffrage;
use crate::storage::file::blocking;
use crate::storage::log::LogStore;
use crate::storage::snapshot::{SnapshotFile, SnapshotFileId};
use crate::storage::state_machine::PublishedStore;
use crate::types::{Config, Entry, LogId, Payload, Peer, ServerId, Vote};

/// Bytes of entries in one message; a single larger entry is sent alone.
const APPEND_BYTES_MAX: u32 = 1 << 20;
/// The time limit for a message with entries. It is generous because the other server has to sync them, on a disk whose
/// slowness may not be known yet.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that is added to the limit for each MiB of entries: a single value may have 63 MiB, and a slow network has
/// to carry it.
const APPEND_TIMEOUT_PER_MIB: Duration = Duration::from_millis(500);
// The longest value fits into a message with its key and everything else.
const _: () = assert!(VALUE_BYTES_MAX + (1 << 20) <= FRAME_BYTES_MAX);
/// Bytes of a snapshot in one message.
const CHUNK_BYTES: usize = 1 << 20;
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for the last chunk of a snapshot, which is answered only once the snapshot is installed.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The time limit for votes and transfers, which wait for a disk. A late answer counts as long as its election lasts.
const VOTE_TIMEOUT: Duration = ROUND_TRIP_MAX.saturating_add(SYNC_MAX.saturating_mul(2));
/// The pause between two attempts to reach a server.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Makes openraft's clients, one for each peer and purpose.
#[derive(Clone)]
pub(crate) struct ClientFactory {
    pub(crate) id: ServerId,
    pub(crate) pool: Pool,
    pub(crate) observed: Observations,
    /// The log that entries are sent from.
    pub(crate) log: LogStore,
    pub(crate) published: Arc<PublishedStore>,
}

impl RaftNetworkFactory<Config> for ClientFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: ServerId, node: &Peer) -> PeerClient {
        let configured_address = node.address.clone();
        let context = self.clone();
        PeerClient { target, configured_address, is_for_heartbeats: false, context }
    }

    async fn new_heartbeat_client(&mut self, target: ServerId, node: &Peer) -> PeerClient {
        PeerClient { is_for_heartbeats: true, ..self.new_client(target, node).await }
    }
}

/// Sends messages to one peer.
pub(crate) struct PeerClient {
    target: ServerId,
    /// The address in the configuration when this client was made.
    configured_address: String,
    /// openraft uses this client for heartbeats. A message does not show that, since some messages of a stream of
    /// entries have no entries either.
    is_for_heartbeats: bool,
    context: ClientFactory,
}

pub(super) type RpcError = RPCError<Config>;

impl PeerClient {
    fn address(&self) -> Result<SocketAddr, Failure> {
        let configured = || self.configured_address.parse::<SocketAddr>().ok();
        let address = self.context.observed.peers.address_of(self.target).or_else(configured);
        address.ok_or_else(|| Failure::Unreachable(format!("{} is no IP address and port", self.configured_address)))
    }

    async fn send(&self, priority: Priority, message: Message, timeout: Duration) -> Result<Response, Failure> {
        let address = self.address()?;
        let sent = request::send(&self.context.pool, priority, (self.target, address), message, timeout).await;
        sent.map_err(|error| match error {
            RequestError::Rpc(agent_rpc::Error::Refused { refusal, .. }) if refusal.code == RefusalCode::Conflict => {
                if self.context.observed.diverged.insert(self.target) {
                    tracing::error!(target: "agent.server.raft", peer = %self.target, "{}", refusal.text);
                }
                Failure::Unreachable(refusal.text)
            }
            RequestError::Rpc(agent_rpc::Error::TimedOut(_)) => Failure::TimedOut(timeout),
            RequestError::Rpc(error) => Failure::Unreachable(error.to_string()),
            RequestError::Decode(error) => Failure::Invalid(error.to_string()),
        })
    }

    /// Sends one message of entries. `follows_batch` is set if the preceding entries are still in flight.
    pub(super) async fn append(&self, mut rpc: AppendEntriesRequest<Config>, follows_batch: bool) -> Acknowledgement {
        let total = rpc.entries.len();
        if total == 0 && !self.is_for_heartbeats {
            let checked = self.check_not_purged(rpc.prev_log_id.as_ref());
            checked.map_err(|failure| self.rpc_error(RPCTypes::AppendEntries, failure))?;
        }
        let (count, bytes) = split_batch(&rpc.entries);
        rpc.entries.truncate(count);
        let timeouts = self.context.observed.timing.current();
        let (priority, timeout) = match total {
            0 => (Priority::Urgent, timeouts.silence()),
            _ => (Priority::Bulk, APPEND_TIMEOUT + timeouts.replication() + APPEND_TIMEOUT_PER_MIB * (bytes >> 20)),
        };
        let prev = rpc.prev_log_id;
        let last_sent = rpc.last_log_id();
        let vote = rpc.vote;
        self.admit_learner(&vote).await;
        let message = if follows_batch { Message::PipelinedAppend } else { Message::Append };
        let sent = self.send(priority, message(self.stamped(rpc)), timeout).await;
        let error = |failure| self.rpc_error(RPCTypes::AppendEntries, failure);
        let response = match sent.map_err(error)? {
            Response::Append(response) => response,
            Response::NoLog => return Err(error(self.handle_missing_log(&vote))),
            _ => return Err(error(Failure::wrong_response())),
        };
        self.context.observed.lost_voters.remove(self.target);
        match response {
            AppendResponseRecord::Success => Ok(Ok(last_sent)),
            // A `Partial` answer to a heartbeat is reported as a success, since openraft uses the answer to a heartbeat
            // only as proof of contact.
            AppendResponseRecord::Partial(_) if self.is_for_heartbeats => Ok(Ok(prev)),
            AppendResponseRecord::Partial(_) => {
                Err(error(Failure::Invalid("it is still installing a snapshot".to_owned())))
            }
            AppendResponseRecord::Conflict => {
                let log_id = prev.ok_or_else(|| error(Failure::wrong_response()))?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            AppendResponseRecord::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote.into()))),
        }
    }

    /// Adds the stamps of the entries that the request continues, and whether this leader has stepped down.
    fn stamped(&self, request: AppendEntriesRequest<Config>) -> AppendRequestRecord {
        let ids = [request.prev_log_id, request.leader_commit].into_iter().flatten();
        let term = request.vote.leader_id.term;
        self.context.observed.lag.record_exposed(request.leader_commit.as_ref());
        let mut record = AppendRequestRecord::from(request);
        record.has_stepped_down = self.context.observed.contact.has_stepped_down(term);
        record.stamps = ids.filter_map(|id| self.context.log.last_command_stamp(id.index)).map(Into::into).collect();
        record
    }

    /// Admits a learner that reported that it has no log.
    async fn admit_learner(&self, vote: &Vote) {
        let lost_voters = &self.context.observed.lost_voters;
        if lost_voters.needs_admission(self.target) {
            let admission = AdmissionRecord::new(vote, self.context.published.store().restore_index());
            let admitted = self.send(Priority::Urgent, Message::AdmitLearner(admission), ROUND_TRIP_MAX).await;
            if admitted.is_ok() {
                lost_voters.confirm_admission(self.target);
            }
        }
    }

    /// Handles a peer that reports that it has no log: a learner has to be admitted, and a voter is recorded as lost.
    fn handle_missing_log(&self, vote: &Vote) -> Failure {
        let Observations { peers, lost_voters, diverged, .. } = &self.context.observed;
        let id = self.target;
        let term = vote.leader_id.term;
        diverged.remove(id);
        let name = peers.name_of(id);
        Failure::Unreachable(match peers.suffrage_of(id) {
            Some(Suffrage::Learner) => {
                lost_voters.remove(id);
                lost_voters.request_admission(id);
                format!("{name} has no log yet, and is admitted as a learner next")
            }
            Some(Suffrage::Voter) => {
                if lost_voters.insert(id, term) {
                    tracing::error!(
                        target: "agent.server.raft",
                        { peer = %id, %name },
                        "a voter came back without its Raft log: it neither votes nor counts, and is removed and added \
                         again as soon as the other voters have a quorum without it"
                    );
                }
                format!("{name} has lost its log")
            }
            None => format!("{name} has no log and is not in the configuration yet"),
        })
    }

    /// Fails when the entry after `prev` is purged: the stream would then send nothing for ever. openraft checks what
    /// is purged, and sends a snapshot instead, only after the stream has failed.
    fn check_not_purged(&self, prev: Option<&LogId>) -> Result<(), Failure> {
        match self.context.log.purged() {
            Some(purged) if prev.is_none_or(|prev| prev.index < purged.index) => {
                Err(Failure::Invalid(format!("entries up to {} are purged: a snapshot is needed", purged.index)))
            }
            _ => Ok(()),
        }
    }

    fn rpc_error(&self, action: RPCTypes, failure: Failure) -> RpcError {
        match failure {
            Failure::TimedOut(timeout) => Timeout { action, id: self.context.id, target: self.target, timeout }.into(),
            Failure::Unreachable(text) => Unreachable::new(&AnyError::error(text)).into(),
            Failure::Invalid(text) => NetworkError::new(&AnyError::error(text)).into(),
        }
    }

    /// Fails with the reason if this server must not become a candidate: it is a copy of another server, or lacks
    /// entries that it has acknowledged. Its vote for itself must not count then.
    fn check_candidacy(&self, request: &VoteRequest<Config>) -> Result<(), &'static str> {
        if self.context.observed.elections.is_copy() {
            return Err("this server's data directory is a copy of another server's");
        }
        match self.context.observed.required_entry.missing_from(request.last_log_id.as_ref()) {
            Some(_) => Err("this server lacks entries that it acknowledged"),
            None => Ok(()),
        }
    }

    async fn request_vote(
        &self,
        request: VoteRequest<Config>,
        timeout: Duration,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<Config>, RpcError> {
        let elections = &self.context.observed.elections;
        if let Err(why) = self.check_candidacy(&request) {
            return Err(self.rpc_error(RPCTypes::Vote, Failure::Unreachable(why.to_owned())));
        }
        elections.request_vote(&request, self.target, is_pre_vote);
        match self.send_vote_request(&request, timeout, is_pre_vote).await {
            Ok((response, reason)) => {
                elections.receive_vote(&request, self.target, response.vote_granted, &reason, is_pre_vote);
                Ok(response)
            }
            Err(failure) => {
                elections.report_unreachable(self.target, &failure.to_string());
                Err(self.rpc_error(RPCTypes::Vote, failure))
            }
        }
    }

    async fn send_vote_request(
        &self,
        request: &VoteRequest<Config>,
        timeout: Duration,
        is_pre_vote: bool,
    ) -> Result<(VoteResponse<Config>, VoteReason), Failure> {
        let message = Message::RequestVote { request: request.into(), is_pre_vote };
        match self.send(Priority::Urgent, message, timeout).await? {
            Response::VoteWithObjection { response, objection } => {
                let reason = VoteReason { text: response.reason.clone(), objection };
                Ok((response.into(), reason))
            }
            _ => Err(Failure::wrong_response()),
        }
    }

    /// Sends the snapshot's file in chunks, from where the peer has it.
    async fn send_snapshot(&self, vote: &Vote, body: &SnapshotFile) -> Result<Vote, StreamingError<Config>> {
        let file = body.file_id().map_err(|error| self.read_error(&error))?;
        let mut offset = 0;
        let mut bytes = Vec::new();
        loop {
            if self.context.observed.replicas.is_quarantined() {
                let text = "this server is in quarantine, and sends no snapshot".to_owned();
                return Err(self.streaming_error(Failure::Unreachable(text)));
            }
            let is_last = !bytes.is_empty() && offset + bytes.len() as u64 == file.size;
            let timeout = if is_last { INSTALL_TIMEOUT } else { CHUNK_TIMEOUT };
            let chunk = SnapshotChunk { vote: vote.into(), file, offset, bytes };
            let response = match self.send(Priority::Bulk, Message::Snapshot(chunk), timeout).await {
                Ok(Response::Snapshot(response)) => response,
                Ok(Response::NoLog) => return Err(self.streaming_error(self.handle_missing_log(vote))),
                Ok(_) => return Err(self.streaming_error(Failure::wrong_response())),
                Err(failure) => return Err(self.streaming_error(failure)),
            };
            offset = match response {
                SnapshotChunkResponse::Received(received) => received.min(file.size),
                SnapshotChunkResponse::Installed(vote) | SnapshotChunkResponse::HigherVote(vote) => {
                    return Ok(vote.into());
                }
                SnapshotChunkResponse::Damaged => {
                    let text = format!("a snapshot arrived damaged at server {}, it is sent again", self.target);
                    tracing::warn!(target: "agent.server.raft", "{text}");
                    return Err(Unreachable::new(&AnyError::error(text)).into());
                }
            };
            bytes = self.read_chunk(body, file, offset).await?;
        }
    }

    async fn read_chunk(
        &self,
        body: &SnapshotFile,
        file: SnapshotFileId,
        offset: u64,
    ) -> Result<Vec<u8>, StreamingError<Config>> {
        let length = usize::try_from(file.size - offset).unwrap_or(usize::MAX).min(CHUNK_BYTES);
        let body = body.clone();
        let read = blocking(move || body.read_chunk(offset, length)).await;
        read.map_err(|error| self.read_error(&error))
    }

    fn read_error(&self, error: &(impl std::error::Error + 'static)) -> StreamingError<Config> {
        tracing::error!(target: "agent.server.raft", peer = %self.target, %error, "cannot read the snapshot to send");
        NetworkError::new(error).into()
    }

    fn streaming_error(&self, failure: Failure) -> StreamingError<Config> {
        match failure {
            Failure::TimedOut(timeout) => {
                let action = RPCTypes::InstallSnapshot;
                Timeout { action, id: self.context.id, target: self.target, timeout }.into()
            }
            Failure::Unreachable(text) => Unreachable::new(&AnyError::error(text)).into(),
            Failure::Invalid(text) => NetworkError::new(&AnyError::error(text)).into(),
        }
    }
}

/// Why there is no usable response. openraft backs off from an unreachable peer, and retries at once otherwise.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    Invalid(String),
}

impl Failure {
    fn wrong_response() -> Self {
        Self::Invalid("the response does not fit the request".to_owned())
    }
}

/// The number of `entries` that go into one message, at least one if there is any, and roughly their bytes.
pub(super) fn split_batch(entries: &[Entry]) -> (usize, u32) {
    let mut count = 0;
    let mut bytes = 0_u32;
    for entry in entries {
        let size = match &entry.payload {
            Payload::Normal(proposal) => command_size(&proposal.command),
            Payload::Blank | Payload::Membership(_) => 512,
        };
        if count > 0 && bytes.saturating_add(size) > APPEND_BYTES_MAX {
            break;
        }
        (count, bytes) = (count + 1, bytes.saturating_add(size));
    }
    (count, bytes)
}

impl RaftNetworkV2<Config> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(&mut self, rpc: AppendEntriesRequest<Config>, _option: RPCOption) -> Acknowledgement {
        self.append(rpc, false).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Acknowledgement>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<Config>> + OptionalSend + Unpin + 'static,
    {
        if self.is_for_heartbeats {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(ready(Ok(pipeline::run(self, &self.context.log, Box::pin(input)))))
    }

    async fn vote(&mut self, rpc: VoteRequest<Config>, _option: RPCOption) -> Result<VoteResponse<Config>, RpcError> {
        self.request_vote(rpc, VOTE_TIMEOUT, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Config>,
        option: RPCOption,
    ) -> Result<VoteResponse<Config>, RpcError> {
        self.request_vote(rpc, option.hard_ttl(), true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Config>,
        snapshot: SnapshotOf<Config, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Config>, StreamingError<Config>> {
        let body = snapshot.snapshot;
        self.admit_learner(&vote).await;
        tokio::select! {
            biased;
            sent = self.send_snapshot(&vote, &body) => Ok(SnapshotResponse::new(sent?)),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Config>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Config>, RpcError> {
        let error = |failure| self.rpc_error(RPCTypes::TransferLeader, failure);
        let record = TransferRequestRecord {
            from: req.from_leader().into(),
            to: id_bytes(*req.to_node_id()),
            last: req.last_log_id().map(|id| (*id).into()),
        };
        match self.send(Priority::Urgent, Message::Transfer(record), VOTE_TIMEOUT).await.map_err(error)? {
            Response::Transfer(response) => Ok(match response {
                TransferResponseRecord::Accepted => Ok(()),
                TransferResponseRecord::VoteChanged(actual) => {
                    Err(TransferLeaderError::VoteChanged { expected: *req.from_leader(), actual: actual.into() })
                }
                TransferResponseRecord::NotFlushed(actual) => Err(TransferLeaderError::LogNotFlushed {
                    expected: req.last_log_id().copied(),
                    actual: actual.map(Into::into),
                }),
            }),
            _ => Err(error(Failure::wrong_response())),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_INTERVAL)))
    }
}
