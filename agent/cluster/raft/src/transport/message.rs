//! The messages between Raft servers as they travel: our own structs, so that openraft may change its own. `client` and
//! `request` send them, `server` answers. The names of their fields and variants are on the wire; golden bytes in the
//! tests pin them.

use agent_store::command::EncodedCommand;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use serde::{Deserialize, Serialize};
use shared_time::WallTime;
use uuid::Uuid;

use crate::election::vote_reason::Objection;
use crate::membership::affiliation::Affiliation;
use crate::membership::operator::{Operation, OperationResult};
use crate::replica_check::checkpoints::Checkpoint;
use crate::storage::record::{DecodeError, IdBytes, LogIdRecord, MembershipRecord, VoteRecord};
use crate::storage::snapshot::SnapshotFileId;
use crate::types::{Config, Entry, LogId, Payload, Proposal, ServerId, Stamp, Vote};

/// A message and the ID of its receiver, because another server may have taken over the address.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) to: IdBytes,
    /// The sender's cluster ID, once it knows one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<Uuid>,
    pub(crate) message: Message,
}

/// The fields of a leader's [`VoteRecord`], and the origin of its state.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AdmissionRecord {
    term: u64,
    server: IdBytes,
    committed: bool,
    /// The index of the last restore in the leader's state, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restore_index: Option<u64>,
}

impl AdmissionRecord {
    pub(crate) fn new(vote: &Vote, restore_index: u64) -> Self {
        let leader = &vote.leader_id;
        let restore_index = (restore_index > 0).then_some(restore_index);
        Self { term: leader.term, server: id_bytes(leader.voted_for), committed: vote.committed, restore_index }
    }

    pub(crate) fn vote(&self) -> Vote {
        Vote { committed: self.committed, ..Vote::new(self.term, ServerId(u128::from_be_bytes(self.server))) }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Append(AppendRequestRecord),
    Transfer(TransferRequestRecord),
    Snapshot(SnapshotChunk),
    Operate(Operation),
    /// From the leader to a server without a log: tells the server that it is a learner and may accept entries.
    AdmitLearner(AdmissionRecord),
    /// Asks whether the disk takes more entries: it is neither full nor slow.
    HasSpace,
    /// Asks for a vote or pre-vote, and is answered with `VoteWithObjection`.
    RequestVote {
        request: VoteRequestRecord,
        is_pre_vote: bool,
    },
    /// Asks for the address that the server advertises.
    Address,
    /// Asks for the recent digests of the state.
    Checkpoints,
    /// Asks which cluster the server belongs to.
    Affiliation,
    /// Like `Append`, after entries that may still be on their way.
    PipelinedAppend(AppendRequestRecord),
    /// Asks for the term of the server's last vote.
    Term,
    /// Asks how long a sync of the log takes, and measures the round trip.
    SyncTime,
    /// Asks whether the disk is full, and not merely slow.
    IsFull,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Append(AppendResponseRecord),
    Transfer(TransferResponseRecord),
    Snapshot(SnapshotChunkResponse),
    Operation(OperationResult),
    /// The response to entries or a snapshot: this server has no log, and accepted nothing.
    NoLog,
    Admitted,
    Checkpoints(Vec<Checkpoint>),
    HasSpace(bool),
    IsFull(bool),
    VoteWithObjection {
        response: VoteResponseRecord,
        objection: Option<Objection>,
    },
    Address(String),
    Affiliation(Affiliation),
    Term(u64),
    SyncTime {
        ms: u64,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AppendRequestRecord {
    pub(crate) vote: VoteRecord,
    pub(crate) prev: Option<LogIdRecord>,
    commit: Option<LogIdRecord>,
    entries: Vec<EntryRecord>,
    /// Stamps of earlier entries, which the follower compares with its own.
    pub(crate) stamps: Vec<StampRecord>,
    /// The leader lacks a quorum, so this message renews no lease.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_stepped_down: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StampRecord {
    id: LogIdRecord,
    at_micros: i64,
}

impl From<Stamp> for StampRecord {
    fn from(stamp: Stamp) -> Self {
        Self { id: stamp.id.into(), at_micros: stamp.at.micros() }
    }
}

impl From<&StampRecord> for Stamp {
    fn from(record: &StampRecord) -> Self {
        Self { id: record.id.into(), at: WallTime::from_micros(record.at_micros) }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct EntryRecord {
    at: LogIdRecord,
    payload: PayloadRecord,
}

#[derive(Debug, Serialize, Deserialize)]
enum PayloadRecord {
    Blank,
    Command {
        at_micros: i64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        waited_ms: Option<u32>,
        command: EncodedCommand,
    },
    Membership(MembershipRecord),
}

impl From<Entry> for EntryRecord {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            Payload::Blank => PayloadRecord::Blank,
            Payload::Normal(Proposal { at, waited_ms, command }) => {
                PayloadRecord::Command { at_micros: at.micros(), waited_ms, command }
            }
            Payload::Membership(membership) => PayloadRecord::Membership((&membership).into()),
        };
        Self { at: entry.log_id.into(), payload }
    }
}

impl EntryRecord {
    fn into_entry(self) -> Result<Entry, DecodeError> {
        let payload = match self.payload {
            PayloadRecord::Blank => Payload::Blank,
            PayloadRecord::Command { at_micros, waited_ms, command } => {
                Payload::Normal(Proposal { at: WallTime::from_micros(at_micros), waited_ms, command })
            }
            PayloadRecord::Membership(membership) => Payload::Membership(membership.try_into()?),
        };
        Ok(Entry { log_id: self.at.into(), payload })
    }
}

impl From<AppendEntriesRequest<Config>> for AppendRequestRecord {
    fn from(request: AppendEntriesRequest<Config>) -> Self {
        Self {
            vote: (&request.vote).into(),
            prev: request.prev_log_id.map(Into::into),
            commit: request.leader_commit.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            stamps: Vec::new(),
            has_stepped_down: false,
        }
    }
}

impl AppendRequestRecord {
    pub(crate) fn into_request(self) -> Result<AppendEntriesRequest<Config>, DecodeError> {
        let entries: Result<Vec<Entry>, DecodeError> = self.entries.into_iter().map(EntryRecord::into_entry).collect();
        Ok(AppendEntriesRequest {
            vote: self.vote.into(),
            prev_log_id: self.prev.map(Into::into),
            leader_commit: self.commit.map(Into::into),
            entries: entries?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendResponseRecord {
    Success,
    /// The answer to a request without entries while a snapshot is being installed. It proves contact, but not that the
    /// logs match.
    Partial(Option<LogIdRecord>),
    Conflict,
    HigherVote(VoteRecord),
}

impl From<AppendResult<Config>> for AppendResponseRecord {
    fn from(result: AppendResult<Config>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote((&vote).into()),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteRequestRecord {
    pub(crate) vote: VoteRecord,
    last: Option<LogIdRecord>,
    /// The leader requested this election, to transfer the leadership.
    transfer: bool,
}

impl From<&VoteRequest<Config>> for VoteRequestRecord {
    fn from(request: &VoteRequest<Config>) -> Self {
        Self {
            vote: (&request.vote).into(),
            last: request.last_log_id.map(Into::into),
            transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl From<VoteRequestRecord> for VoteRequest<Config> {
    fn from(asked: VoteRequestRecord) -> Self {
        let mut request = Self::new(asked.vote.into(), asked.last.map(Into::into));
        // The message does not name the leader that has requested the transfer, so the voter fills in the leader that
        // it follows.
        request.leadership_transfer_from = asked.transfer.then_some(request.vote);
        request
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteResponseRecord {
    pub(crate) vote: VoteRecord,
    granted: bool,
    last: Option<LogIdRecord>,
    /// Why the vote was refused; empty when it was granted.
    pub(crate) reason: String,
}

impl VoteResponseRecord {
    pub(crate) fn new(response: &VoteResponse<Config>, reason: String) -> Self {
        Self {
            vote: (&response.vote).into(),
            granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
            reason,
        }
    }
}

impl From<VoteResponseRecord> for VoteResponse<Config> {
    fn from(response: VoteResponseRecord) -> Self {
        Self::new(Vote::from(response.vote), response.last.map(LogId::from), response.granted)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TransferRequestRecord {
    pub(crate) from: VoteRecord,
    pub(crate) to: IdBytes,
    pub(crate) last: Option<LogIdRecord>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TransferResponseRecord {
    Accepted,
    VoteChanged(VoteRecord),
    NotFlushed(Option<LogIdRecord>),
}

/// A part of a snapshot's file. The first one is empty, and asks how much the other server has already.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotChunk {
    pub(crate) vote: VoteRecord,
    pub(crate) file: SnapshotFileId,
    pub(crate) offset: u64,
    #[serde(with = "serde_bytes_as_is")]
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SnapshotChunkResponse {
    /// Bytes received so far; the next chunk starts there.
    Received(u64),
    /// The snapshot is complete and installed. The response carries the receiver's vote.
    Installed(VoteRecord),
    /// This server knows a later leader.
    HigherVote(VoteRecord),
    /// The snapshot was complete, its checksum was wrong, and it was deleted.
    Damaged,
}

/// Writes a `Vec<u8>` as one run of bytes instead of a sequence of numbers.
mod serde_bytes_as_is {
    use serde::de::{Error, Visitor};
    use serde::{Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        struct Bytes;
        impl Visitor<'_> for Bytes {
            type Value = Vec<u8>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }

            fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
                Ok(bytes)
            }
        }
        deserializer.deserialize_byte_buf(Bytes)
    }
}

/// A server ID as it is sent.
pub(crate) fn id_bytes(id: ServerId) -> IdBytes {
    id.0.to_be_bytes()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use agent_rpc::payload;
    use agent_store::command::{Command, KvCommand};
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::types::{Membership, Peer};

    fn at(term: u64, index: u64) -> LogId {
        LogId::new_term_index(term, index)
    }

    /// Server 3 as [`IdBytes`], and as a number.
    const ID: &[u8] = b"\xdc\0\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x03";
    const NUMBER: &[u8] = b"\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x03";
    /// Entry 7 of term 4.
    const LAST: &[u8] = b"\x82\xa4term\x04\xa5index\x07";

    /// A vote, and its bytes.
    fn golden_vote() -> (Vote, Vec<u8>) {
        (Vote::new(5, ServerId(3)), [&b"\x83\xa4term\x05\xa6server"[..], ID, b"\xa9committed\xc2"].concat())
    }

    /// Checks that `value` is sent as the parts of `golden`, and read from them.
    #[track_caller]
    fn check_golden<T: Serialize + DeserializeOwned + std::fmt::Debug>(value: T, golden: &[&[u8]]) {
        let golden = golden.concat();
        assert_eq!(payload::encode(&value).escape_ascii().to_string(), golden.escape_ascii().to_string());
        assert_eq!(format!("{:?}", payload::decode::<T>(&golden).expect("decoded")), format!("{value:?}"));
    }

    #[test]
    fn requests_have_these_bytes() {
        let (vote, voted) = golden_vote();
        let to = id_bytes(ServerId(3));
        check_golden(
            Request { to, cluster: Some(Uuid::from_u128(3)), message: Message::HasSpace },
            &[b"\x83\xa2to", ID, b"\xa7cluster", NUMBER, b"\xa7message\xa8HasSpace"],
        );
        let request = VoteRequest::<Config>::new(vote, Some(at(4, 7)));
        check_golden(
            Message::RequestVote { request: (&request).into(), is_pre_vote: true },
            &[
                b"\x81\xabRequestVote\x82\xa7request\x83\xa4vote",
                &voted,
                b"\xa4last",
                LAST,
                b"\xa8transfer\xc2\xabis_pre_vote\xc3",
            ],
        );
        let file = SnapshotFileId { last: None, size: 300, crc: 1 };
        check_golden(
            Message::Snapshot(SnapshotChunk { vote: (&vote).into(), file, offset: 2, bytes: b"xy".to_vec() }),
            &[
                b"\x81\xa8Snapshot\x84\xa4vote",
                &voted,
                b"\xa4file\x83\xa4last\xc0\xa4size\xcd\x01\x2c\xa3crc\x01\xa6offset\x02\xa5bytes\xc4\x02xy",
            ],
        );
        check_golden(
            Message::Transfer(TransferRequestRecord { from: (&vote).into(), to, last: None }),
            &[b"\x81\xa8Transfer\x83\xa4from", &voted, b"\xa2to", ID, b"\xa4last\xc0"],
        );
        check_golden(Message::Operate(Operation::Transfer(Some(3))), &[b"\x81\xa7Operate\x81\xa8Transfer", NUMBER]);
        check_golden(Message::Operate(Operation::Remove(3)), &[b"\x81\xa7Operate\x81\xa6Remove", NUMBER]);
        check_golden(Message::AdmitLearner(AdmissionRecord::new(&vote, 0)), &[b"\x81\xacAdmitLearner", &voted]);
        check_golden(Message::Address, &[b"\xa7Address"]);
        check_golden(Message::Checkpoints, &[b"\xabCheckpoints"]);
        check_golden(Message::Affiliation, &[b"\xabAffiliation"]);
        check_golden(Message::Term, &[b"\xa4Term"]);
        check_golden(Message::SyncTime, &[b"\xa8SyncTime"]);
        check_golden(Message::IsFull, &[b"\xa6IsFull"]);
    }

    #[test]
    fn entries_have_these_bytes() {
        let (vote, voted) = golden_vote();
        let record = || {
            let command = Command::Kv(KvCommand::Delete { key: "k".to_owned() }).into();
            let payloads =
                [Payload::Blank, Payload::Normal(Proposal { at: WallTime::from_micros(2), waited_ms: None, command })];
            let entries = payloads.map(|payload| Entry { log_id: at(4, 7), payload }).into();
            let append = AppendEntriesRequest::<Config> { vote, prev_log_id: None, leader_commit: None, entries };
            let stamps = vec![Stamp { id: at(4, 7), at: WallTime::from_micros(1) }.into()];
            AppendRequestRecord { stamps, has_stepped_down: true, ..append.into() }
        };
        let golden: &[&[u8]] = &[
            b"\x86\xa4vote",
            &voted,
            b"\xa4prev\xc0\xa6commit\xc0\xa7entries\x92\x82\xa2at",
            LAST,
            b"\xa7payload\xa5Blank\x82\xa2at",
            LAST,
            b"\xa7payload\x81\xa7Command\x82\xa9at_micros\x02\xa7command\x81\xa2Kv\x81\xa6Delete\x81\xa3key\xa1k",
            b"\xa6stamps\x91\x82\xa2id",
            LAST,
            b"\xa9at_micros\x01\xb0has_stepped_down\xc3",
        ];
        check_golden(Message::Append(record()), &[b"\x81\xa6Append", &golden.concat()]);
        check_golden(Message::PipelinedAppend(record()), &[b"\x81\xafPipelinedAppend", &golden.concat()]);
    }

    #[test]
    fn entries_survive_encoding() {
        let peer = Peer { name: "one".to_owned(), address: "10.0.0.1:8300".to_owned() };
        let membership = Membership::from(BTreeMap::from([(ServerId(3), peer)]));
        let entry = Entry { log_id: at(1, 2), payload: Payload::Membership(membership) };
        let request = AppendEntriesRequest::<Config> {
            vote: Vote::new_committed(5, ServerId(3)),
            prev_log_id: None,
            leader_commit: Some(at(1, 1)),
            entries: vec![entry.clone()],
        };
        let again = AppendRequestRecord::from(request).into_request().expect("whole");
        assert_eq!(again.entries, [entry]);
        assert_eq!((again.vote, again.leader_commit), (Vote::new_committed(5, ServerId(3)), Some(at(1, 1))));
    }

    #[test]
    fn responses_have_these_bytes() {
        let (vote, voted) = golden_vote();
        let record = VoteRecord::from(&vote);
        let append = |response, golden: &[u8], contents: &[u8]| {
            check_golden(Response::Append(response), &[b"\x81\xa6Append", golden, contents]);
        };
        append(AppendResponseRecord::Success, b"\xa7Success", b"");
        append(AppendResponseRecord::Conflict, b"\xa8Conflict", b"");
        append(AppendResponseRecord::Partial(Some(at(4, 7).into())), b"\x81\xa7Partial", LAST);
        append(AppendResponseRecord::HigherVote(record), b"\x81\xaaHigherVote", &voted);
        let snapshot = |response, golden: &[u8], contents: &[u8]| {
            check_golden(Response::Snapshot(response), &[b"\x81\xa8Snapshot", golden, contents]);
        };
        snapshot(SnapshotChunkResponse::Received(2), b"\x81\xa8Received", b"\x02");
        snapshot(SnapshotChunkResponse::Installed(record), b"\x81\xa9Installed", &voted);
        snapshot(SnapshotChunkResponse::HigherVote(record), b"\x81\xaaHigherVote", &voted);
        snapshot(SnapshotChunkResponse::Damaged, b"\xa7Damaged", b"");
        let transfer = |response, golden: &[u8], contents: &[u8]| {
            check_golden(Response::Transfer(response), &[b"\x81\xa8Transfer", golden, contents]);
        };
        transfer(TransferResponseRecord::Accepted, b"\xa8Accepted", b"");
        transfer(TransferResponseRecord::VoteChanged(record), b"\x81\xabVoteChanged", &voted);
        transfer(TransferResponseRecord::NotFlushed(None), b"\x81\xaaNotFlushed", b"\xc0");
        check_golden(Response::Operation(OperationResult::Done("n".into())), &[b"\x81\xa9Operation\x81\xa4Done\xa1n"]);
        check_golden(Response::NoLog, &[b"\xa5NoLog"]);
        check_golden(Response::Admitted, &[b"\xa8Admitted"]);
        check_golden(Response::Checkpoints(Vec::new()), &[b"\x81\xabCheckpoints\x90"]);
        check_golden(Response::HasSpace(true), &[b"\x81\xa8HasSpace\xc3"]);
        check_golden(Response::IsFull(true), &[b"\x81\xa6IsFull\xc3"]);
        check_golden(Response::Address("a".to_owned()), &[b"\x81\xa7Address\xa1a"]);
        check_golden(Response::Term(5), &[b"\x81\xa4Term\x05"]);
        check_golden(Response::SyncTime { ms: 5 }, &[b"\x81\xa8SyncTime\x81\xa2ms\x05"]);
        check_golden(
            Response::Affiliation(Affiliation { voters: vec![ServerId(3)], ..Affiliation::default() }),
            &[b"\x81\xabAffiliation\x84\xa7cluster\xc0\xa6voters\x91", NUMBER, b"\xa6leader\xc0\xa9voted_for\xc0"],
        );
    }

    #[test]
    fn a_refused_vote_has_these_bytes() {
        let (vote, voted) = golden_vote();
        let refused = VoteResponse::<Config>::new(vote, Some(at(4, 7)), false);
        let record = || VoteResponseRecord::new(&refused, "no".to_owned());
        assert_eq!(VoteResponse::<Config>::from(record()), refused);
        for (objection, golden) in [
            (None, &b"\xc0"[..]),
            (Some(Objection::NotInConfiguration), b"\xb2NotInConfiguration"),
            (Some(Objection::DuplicateId), b"\xabDuplicateId"),
        ] {
            check_golden(
                Response::VoteWithObjection { response: record(), objection },
                &[
                    b"\x81\xb1VoteWithObjection\x82\xa8response\x84\xa4vote",
                    &voted,
                    b"\xa7granted\xc2\xa4last",
                    LAST,
                    b"\xa6reason\xa2no\xa9objection",
                    golden,
                ],
            );
        }
    }
}
