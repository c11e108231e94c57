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
    Vote(VoteRequestRecord),
    PreVote(VoteRequestRecord),
    Transfer(TransferRequestRecord),
    Snapshot(SnapshotChunk),
    Operate(Operation),
    /// From the leader to a server without a log: tells the server that it is a learner and may accept entries.
    AdmitLearner(AdmissionRecord),
    /// Asks whether the disk takes more entries: it is neither full nor slow.
    HasSpace,
    /// Like `Vote` and `PreVote`, and answered with `VoteWithObjection`. Earlier versions refuse it as malformed.
    RequestVote {
        request: VoteRequestRecord,
        is_pre_vote: bool,
    },
    /// Asks for the address that the server advertises. Earlier versions refuse it as malformed.
    Address,
    /// Asks for the recent digests of the state. Earlier versions refuse it as malformed.
    Checkpoints,
    /// Asks which cluster the server belongs to. Earlier versions refuse it as malformed.
    Affiliation,
    /// Like `Append`, after entries that may still be on their way. Earlier versions refuse it as malformed.
    PipelinedAppend(AppendRequestRecord),
    /// Asks for the term of the server's last vote. Earlier versions refuse it as malformed.
    Term,
    /// Asks how long a sync of the log takes, and measures the round trip. Earlier versions refuse it as malformed.
    SyncTime,
    /// Asks whether the disk is full, and not merely slow. Earlier versions refuse it as malformed.
    IsFull,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Append(AppendResponseRecord),
    Vote(VoteResponseRecord),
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
    /// Stamps of earlier entries, which the follower compares with its own. Earlier versions send none.
    #[serde(default)]
    pub(crate) stamps: Vec<StampRecord>,
    /// The leader lacks a quorum, so this message renews no lease. Earlier versions ignore it.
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
    Command { at_micros: i64, command: EncodedCommand },
    Membership(MembershipRecord),
}

impl From<Entry> for EntryRecord {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            Payload::Blank => PayloadRecord::Blank,
            Payload::Normal(Proposal { at, command }) => PayloadRecord::Command { at_micros: at.micros(), command },
            Payload::Membership(membership) => PayloadRecord::Membership((&membership).into()),
        };
        Self { at: entry.log_id.into(), payload }
    }
}

impl EntryRecord {
    fn into_entry(self) -> Result<Entry, DecodeError> {
        let payload = match self.payload {
            PayloadRecord::Blank => Payload::Blank,
            PayloadRecord::Command { at_micros, command } => {
                Payload::Normal(Proposal { at: WallTime::from_micros(at_micros), command })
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

    use agent_legacy::rpc::{downgrade_request, downgrade_response, upgrade_request, upgrade_response};
    use agent_rpc::payload;
    use agent_store::command::{Command, KvCommand};

    use super::*;
    use crate::types::{Membership, Peer};

    fn at(term: u64, index: u64) -> LogId {
        LogId::new_term_index(term, index)
    }

    const RAFT: u8 = agent_rpc::Service::Raft as u8;

    /// The bytes that release 5711484 reads for a message.
    fn positional(message: Message) -> Vec<u8> {
        downgrade_request(RAFT, &payload::encode(&Request { to: [9; 16], cluster: None, message })).expect("translated")
    }

    #[track_caller]
    fn check_golden(message: Message, golden: &str) {
        let asked = format!("{message:?}");
        let bytes = positional(message);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let head = format!("01{}", "09".repeat(16));
        assert_eq!(hex.strip_prefix(&head), Some(golden));
        let again: Request = payload::decode(&upgrade_request(RAFT, &bytes).expect("translated").0).expect("decoded");
        assert_eq!((again.to, format!("{:?}", again.message)), ([9; 16], asked));
    }

    /// The bytes that release 5711484 sends for a response.
    #[track_caller]
    fn positional_response(response: &Response) -> Vec<u8> {
        let (_, caller) = upgrade_request(RAFT, &positional(Message::HasSpace)).expect("translated");
        let bytes = downgrade_response(caller, &payload::encode(response)).expect("translated");
        assert_eq!(upgrade_response(RAFT, &bytes).expect("translated"), payload::encode(response));
        bytes
    }

    #[test]
    fn requests_have_these_bytes() {
        let id = "00000000000000000000000000000003";
        let vote = Vote::new(5, ServerId(3));
        let request = VoteRequest::<Config>::new(vote, Some(at(4, 7)));
        check_golden(Message::Vote((&request).into()), &format!("0105{id}0001040700"));
        check_golden(Message::PreVote((&request).into()), &format!("0205{id}0001040700"));
        let set = KvCommand::Set { key: "k".to_owned(), value: b"v"[..].into(), flags: 0 };
        let command = Payload::Normal(Proposal { at: WallTime::from_micros(2), command: Command::Kv(set).into() });
        let append = AppendEntriesRequest::<Config> {
            vote: Vote::new_committed(5, ServerId(3)),
            prev_log_id: Some(at(4, 7)),
            leader_commit: None,
            entries: vec![
                Entry { log_id: at(5, 8), payload: Payload::Blank },
                Entry { log_id: at(5, 9), payload: command },
            ],
        };
        let golden = format!("0005{id}0101040700020508000509{}", GOLDEN_COMMAND);
        check_golden(Message::Append(append.clone().into()), &golden);
        let stamps = vec![Stamp { id: at(4, 6), at: WallTime::from_micros(1) }.into()];
        let stamped = Message::Append(AppendRequestRecord { stamps, ..append.clone().into() });
        let end = b"\xa6stamps\x91\x82\xa2id\x82\xa4term\x04\xa5index\x06\xa9at_micros\x01";
        assert!(payload::encode(&stamped).ends_with(end));
        assert_eq!(positional(stamped), positional(Message::Append(append.into())));
        let file = SnapshotFileId { last: Some(at(4, 7).into()), size: 300, crc: 1 };
        let chunk = SnapshotChunk { vote: (&vote).into(), file, offset: 2, bytes: b"xy".to_vec() };
        check_golden(Message::Snapshot(chunk), &format!("0405{id}00010407ac020102027879"));
        check_golden(Message::Operate(Operation::Transfer(Some(5))), "05010105");
        check_golden(Message::AdmitLearner(AdmissionRecord::new(&vote, 0)), &format!("0605{id}00"));
        check_golden(Message::HasSpace, "07");
        check_golden(Message::Address, "09");
        let typed = |is_pre_vote| Message::RequestVote { request: (&request).into(), is_pre_vote };
        check_golden(typed(false), &format!("0805{id}000104070000"));
        check_golden(typed(true), &format!("0805{id}000104070001"));
        let transfer = TransferRequestRecord { from: (&vote).into(), to: [1; 16], last: None };
        check_golden(Message::Transfer(transfer), &format!("0305{id}00{}00", "01".repeat(16)));
    }

    const GOLDEN_COMMAND: &str = "01040200016b017600";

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
        assert_eq!(&positional_response(&Response::NoLog)[..], b"\x01\x05");
        assert_eq!(&positional_response(&Response::Admitted)[..], b"\x01\x06");
        assert_eq!(&positional_response(&Response::HasSpace(true))[..], b"\x01\x07\x01");
        let refused = VoteResponse::<Config>::new(Vote::new(7, ServerId(2)), None, false);
        let id = [&[0; 15][..], &[2]].concat();
        let plain = Response::Vote(VoteResponseRecord::new(&refused, "no".to_owned()));
        assert_eq!(positional_response(&plain)[..], [&b"\x01\x01\x07"[..], &id, b"\x00\x00\x00\x02no"].concat());
        let typed = |objection| {
            let response = VoteResponseRecord::new(&refused, "no".to_owned());
            positional_response(&Response::VoteWithObjection { response, objection })
        };
        let golden = |end: &[u8]| [&b"\x01\x08\x07"[..], &id, b"\x00\x00\x00\x02no", end].concat();
        assert_eq!(typed(None)[..], golden(b"\x00"));
        assert_eq!(typed(Some(Objection::NotInConfiguration))[..], golden(b"\x01\x00"));
        assert_eq!(typed(Some(Objection::DuplicateId))[..], golden(b"\x01\x01"));
    }

    #[test]
    fn responses_survive_encoding() {
        let higher = AppendResponseRecord::HigherVote((&Vote::new(7, ServerId(2))).into());
        let partial = AppendResponseRecord::Partial(Some(at(1, 2).into()));
        for response in [AppendResponseRecord::Success, AppendResponseRecord::Conflict, partial, higher] {
            let bytes = positional_response(&Response::Append(response.clone()));
            let bytes = upgrade_response(RAFT, &bytes).expect("translated");
            let Response::Append(record) = payload::decode(&bytes).expect("decoded") else { panic!("another") };
            assert_eq!(record, response);
        }
        let response = VoteResponse::<Config>::new(Vote::new(7, ServerId(2)), Some(at(1, 2)), false);
        let record = VoteResponseRecord::new(&response, "no".to_owned());
        assert_eq!(VoteResponse::<Config>::from(record), response);
    }
}
