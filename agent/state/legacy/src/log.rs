//! The payloads of the frames of the Raft log, and the metadata of a snapshot.

use crate::schema::raft::{Checkpoint, Membership, Proposal, SnapshotMetadata, Vote};
use crate::{Error, translate};

#[derive(Clone, Copy, Debug)]
pub enum Record {
    /// A command with its time.
    Proposal,
    Membership,
    Vote,
    Checkpoint,
    SnapshotMetadata,
}

pub fn upgrade(record: Record, bytes: &[u8]) -> Result<Vec<u8>, Error> {
    match record {
        Record::Proposal => translate::upgrade::<Proposal>(bytes),
        Record::Membership => translate::upgrade::<Membership>(bytes),
        Record::Vote => translate::upgrade::<Vote>(bytes),
        Record::Checkpoint => translate::upgrade::<Checkpoint>(bytes),
        Record::SnapshotMetadata => translate::upgrade::<SnapshotMetadata>(bytes),
    }
}

/// Translates a snapshot's metadata for an old release. Nothing else of the log is ever downgraded, since a log stays
/// on its server.
pub fn downgrade_snapshot_metadata(bytes: &[u8]) -> Result<Vec<u8>, Error> {
    translate::downgrade::<SnapshotMetadata>(bytes)
}

/// The time of a proposal in microseconds, without reading its command.
pub fn proposal_time(bytes: &[u8]) -> Option<i64> {
    postcard::take_from_bytes(bytes).ok().map(|(micros, _)| micros)
}
