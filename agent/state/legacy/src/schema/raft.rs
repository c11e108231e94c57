//! Raft's records on disk, its messages, and those of bootstrapping.

use bytes::Bytes;

use super::command::Command;

type Id = [u8; 16];

frozen! {
    pub(crate) struct Proposal { at_micros: i64, command: Command }
    pub(crate) struct Membership { configs: Vec<Vec<Id>>, peers: Vec<Peer> }
    struct Peer { id: Id, name: String, address: String }
    pub(crate) struct Vote { term: u64, server: Id, committed: bool }
    struct LogId { term: u64, index: u64 }
    pub(crate) struct Checkpoint {
        vote: Option<Vote>, committed: Option<LogId>, purged: Option<LogId>, last: Option<LogId>,
    }
    pub(crate) struct SnapshotMetadata {
        last: Option<LogId>, membership_at: Option<LogId>, membership: Membership, at_micros: i64,
    }

    pub(crate) struct Request { to: Id, message: Message }
    enum Message {
        Append(AppendRequest),
        Vote(VoteRequest),
        PreVote(VoteRequest),
        Transfer(TransferRequest),
        Snapshot(SnapshotChunk),
        Operate(Operation),
        AdmitLearner(Vote),
        HasSpace,
        RequestVote { request: VoteRequest, is_pre_vote: bool },
        Address,
    }
    struct AppendRequest { vote: Vote, prev: Option<LogId>, commit: Option<LogId>, entries: Vec<Entry> }
    struct Entry { at: LogId, payload: Payload }
    enum Payload { Blank, Command { at_micros: i64, command: Command }, Membership(Membership) }
    struct VoteRequest { vote: Vote, last: Option<LogId>, transfer: bool }
    struct TransferRequest { from: Vote, to: Id, last: Option<LogId> }
    struct SnapshotChunk { vote: Vote, file: SnapshotFileId, offset: u64, bytes: Bytes }
    struct SnapshotFileId { last: Option<LogId>, size: u64, crc: u32 }
    pub(crate) enum Operation { Remove(u128), Transfer(Option<u128>) }

    /// The response to a Raft request. The wrapper adds no bytes to the encoding; it only keeps the types of the
    /// variants private.
    pub(crate) struct Response(Reply);
    enum Reply {
        Append(AppendResponse),
        Vote(VoteResponse),
        Transfer(TransferResponse),
        Snapshot(SnapshotChunkResponse),
        Operation(OperationResult),
        NoLog,
        Admitted,
        HasSpace(bool),
        VoteWithObjection { response: VoteResponse, objection: Option<Objection> },
        Address(String),
    }
    enum AppendResponse { Success, Partial(Option<LogId>), Conflict, HigherVote(Vote) }
    struct VoteResponse { vote: Vote, granted: bool, last: Option<LogId>, reason: String }
    enum Objection { NotInConfiguration, DuplicateId }
    enum TransferResponse { Accepted, VoteChanged(Vote), NotFlushed(Option<LogId>) }
    enum SnapshotChunkResponse { Received(u64), Installed(Vote), HigherVote(Vote), Damaged }
    enum OperationResult { Done(String), NotLeader, Busy, Refused(String), Unknown(String) }

    pub(crate) struct BootstrapRequest { datacenter: String, servers: Vec<(u128, Founder)>, agreed: Vec<u128> }
    struct Founder { name: String, address: String }
    pub(crate) enum BootstrapResponse { Agreed, HasState, Refused(String) }
}
