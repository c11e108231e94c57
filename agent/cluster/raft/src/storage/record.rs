//! The values of `types` as the log and the snapshots write them: our own structs, so that openraft may change its own.
//! The names of their fields are on disk; golden bytes in the tests pin them.

use std::collections::{BTreeMap, BTreeSet};

use agent_legacy::log::Record as Legacy;
use agent_store::command::EncodedCommand;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shared_time::WallTime;

use crate::recovery::lineage::Lineage;
use crate::types::{LogId, Membership, Peer, Proposal, ServerId, StoredMembership, Vote};

/// A record with a valid checksum that does not decode: it was damaged before the checksum was made.
#[derive(Debug, thiserror::Error)]
#[error("decode {what}")]
pub(crate) struct DecodeError {
    pub(crate) what: &'static str,
    #[source]
    source: Box<dyn std::error::Error + Send + Sync>,
}

/// A record as it is on disk.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encoded<'a> {
    Tagged(&'a [u8]),
    /// A record in the positional encoding of an earlier version.
    Positional(&'a [u8]),
}

fn encode<T: Serialize>(record: &T, mut into: Vec<u8>) -> Vec<u8> {
    agent_codec::append(record, &mut into);
    into
}

fn decode<T: DeserializeOwned>(what: &'static str, legacy: Legacy, encoded: Encoded<'_>) -> Result<T, DecodeError> {
    match encoded {
        Encoded::Tagged(bytes) => {
            agent_codec::decode(bytes).map_err(|error| DecodeError { what, source: error.into() })
        }
        Encoded::Positional(bytes) => match agent_legacy::log::upgrade(legacy, bytes) {
            Ok(bytes) => decode(what, legacy, Encoded::Tagged(&bytes)),
            Err(error) => Err(DecodeError { what, source: error.into() }),
        },
    }
}

#[derive(Serialize)]
struct ProposalRef<'a> {
    at_micros: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    waited_ms: Option<u32>,
    command: &'a EncodedCommand,
}

#[derive(Deserialize)]
struct ProposalRecord {
    at_micros: i64,
    #[serde(default)]
    waited_ms: Option<u32>,
    command: EncodedCommand,
}

pub(crate) fn write_proposal(proposal: &Proposal, into: Vec<u8>) -> Vec<u8> {
    encode(
        &ProposalRef { at_micros: proposal.at.micros(), waited_ms: proposal.waited_ms, command: &proposal.command },
        into,
    )
}

pub(crate) fn read_proposal(encoded: Encoded<'_>) -> Result<Proposal, DecodeError> {
    let record: ProposalRecord = decode("a command", Legacy::Proposal, encoded)?;
    Ok(Proposal { at: WallTime::from_micros(record.at_micros), waited_ms: record.waited_ms, command: record.command })
}

/// Reads only the time of a command; 0 if the record is damaged, which [`read_proposal`] reports.
pub(crate) fn read_proposal_time(encoded: Encoded<'_>) -> WallTime {
    #[derive(Deserialize)]
    struct Time {
        at_micros: i64,
    }
    let micros = match encoded {
        Encoded::Tagged(bytes) => agent_codec::decode(bytes).ok().map(|Time { at_micros }| at_micros),
        Encoded::Positional(bytes) => agent_legacy::log::proposal_time(bytes),
    };
    WallTime::from_micros(micros.unwrap_or(0))
}

pub(crate) type IdBytes = [u8; 16];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerRecord {
    id: IdBytes,
    name: String,
    address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MembershipRecord {
    /// The voters: one set, or two during a change.
    configs: Vec<Vec<IdBytes>>,
    /// Voters and learners.
    peers: Vec<PeerRecord>,
}

impl From<&Membership> for MembershipRecord {
    fn from(membership: &Membership) -> Self {
        let ids = |set: &BTreeSet<ServerId>| set.iter().map(|id| id.0.to_be_bytes()).collect();
        let peer = |(id, peer): (&ServerId, &Peer)| PeerRecord {
            id: id.0.to_be_bytes(),
            name: peer.name.clone(),
            address: peer.address.clone(),
        };
        Self {
            configs: membership.get_joint_config().iter().map(ids).collect(),
            peers: membership.nodes().map(peer).collect(),
        }
    }
}

impl TryFrom<MembershipRecord> for Membership {
    type Error = DecodeError;

    fn try_from(record: MembershipRecord) -> Result<Self, DecodeError> {
        let id = |bytes: &IdBytes| ServerId(u128::from_be_bytes(*bytes));
        let peers: BTreeMap<ServerId, Peer> =
            record.peers.into_iter().map(|p| (id(&p.id), Peer { name: p.name, address: p.address })).collect();
        let configs: Vec<BTreeSet<ServerId>> = record.configs.iter().map(|set| set.iter().map(id).collect()).collect();
        if configs.is_empty() {
            return Ok(Membership::default());
        }
        Membership::new(configs, peers)
            .map_err(|error| DecodeError { what: "a Raft configuration", source: Box::new(error) })
    }
}

pub(crate) fn write_membership(membership: &Membership, into: Vec<u8>) -> Vec<u8> {
    encode(&MembershipRecord::from(membership), into)
}

pub(crate) fn read_membership(encoded: Encoded<'_>) -> Result<Membership, DecodeError> {
    decode::<MembershipRecord>("a Raft configuration", Legacy::Membership, encoded)?.try_into()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteRecord {
    term: u64,
    server: IdBytes,
    committed: bool,
}

impl From<&Vote> for VoteRecord {
    fn from(vote: &Vote) -> Self {
        let leader = &vote.leader_id;
        Self { term: leader.term, server: leader.voted_for.0.to_be_bytes(), committed: vote.committed }
    }
}

impl From<VoteRecord> for Vote {
    fn from(record: VoteRecord) -> Self {
        let server = ServerId(u128::from_be_bytes(record.server));
        if record.committed { Self::new_committed(record.term, server) } else { Self::new(record.term, server) }
    }
}

pub(crate) fn write_vote(vote: &Vote, into: Vec<u8>) -> Vec<u8> {
    encode(&VoteRecord::from(vote), into)
}

pub(crate) fn read_vote(encoded: Encoded<'_>) -> Result<Vote, DecodeError> {
    decode::<VoteRecord>("a vote", Legacy::Vote, encoded).map(Vote::from)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogIdRecord {
    term: u64,
    index: u64,
}

impl From<LogId> for LogIdRecord {
    fn from(id: LogId) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<LogIdRecord> for LogId {
    fn from(record: LogIdRecord) -> Self {
        Self::new_term_index(record.term, record.index)
    }
}

/// The state that a log segment carries over from the segments before it, so that those can be deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CarriedState {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    /// The last entry, or the last purged one.
    pub(crate) last: Option<LogId>,
}

#[derive(Serialize, Deserialize)]
struct CarriedRecord {
    vote: Option<VoteRecord>,
    committed: Option<LogIdRecord>,
    purged: Option<LogIdRecord>,
    last: Option<LogIdRecord>,
}

pub(crate) fn write_carried(carried: &CarriedState, into: Vec<u8>) -> Vec<u8> {
    let record = CarriedRecord {
        vote: carried.vote.as_ref().map(VoteRecord::from),
        committed: carried.committed.map(LogIdRecord::from),
        purged: carried.purged.map(LogIdRecord::from),
        last: carried.last.map(LogIdRecord::from),
    };
    encode(&record, into)
}

pub(crate) fn read_carried(encoded: Encoded<'_>) -> Result<CarriedState, DecodeError> {
    let record: CarriedRecord = decode("the head of a segment", Legacy::Checkpoint, encoded)?;
    Ok(CarriedState {
        vote: record.vote.map(Vote::from),
        committed: record.committed.map(LogId::from),
        purged: record.purged.map(LogId::from),
        last: record.last.map(LogId::from),
    })
}

/// A snapshot's metadata as it is written.
#[derive(Serialize, Deserialize)]
struct SnapshotMetadataRecord {
    last: Option<LogIdRecord>,
    membership_at: Option<LogIdRecord>,
    membership: MembershipRecord,
    at_micros: i64,
    #[serde(default)]
    lineage: Option<Lineage>,
}

/// A snapshot's metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SnapshotMetadata {
    /// The last entry in the snapshot.
    pub(crate) last: Option<LogId>,
    pub(crate) membership: StoredMembership,
    /// The time of the last entry.
    pub(crate) at: WallTime,
    pub(crate) lineage: Lineage,
}

pub(crate) fn write_meta(meta: &SnapshotMetadata, into: Vec<u8>) -> Vec<u8> {
    let record = SnapshotMetadataRecord {
        last: meta.last.map(LogIdRecord::from),
        membership_at: meta.membership.log_id().map(LogIdRecord::from),
        membership: MembershipRecord::from(meta.membership.membership()),
        at_micros: meta.at.micros(),
        lineage: Some(meta.lineage.clone()),
    };
    encode(&record, into)
}

pub(crate) fn read_meta(encoded: Encoded<'_>) -> Result<SnapshotMetadata, DecodeError> {
    let record: SnapshotMetadataRecord = decode("the head of a snapshot", Legacy::SnapshotMetadata, encoded)?;
    let membership = StoredMembership::new(record.membership_at.map(LogId::from), record.membership.try_into()?);
    let last = record.last.map(LogId::from);
    let lineage = record.lineage.unwrap_or_else(|| Lineage::assumed(last, record.at_micros));
    Ok(SnapshotMetadata { last, membership, at: WallTime::from_micros(record.at_micros), lineage })
}
