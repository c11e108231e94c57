//! The payloads of the frames of the Raft log, and the metadata of a snapshot.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::schema::raft::{Checkpoint, Membership, Proposal, SnapshotMetadata, Vote};
use crate::{Error, read_positional};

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
        Record::Proposal => translate::<Proposal>(bytes),
        Record::Membership => translate::<Membership>(bytes),
        Record::Vote => translate::<Vote>(bytes),
        Record::Checkpoint => translate::<Checkpoint>(bytes),
        Record::SnapshotMetadata => translate::<SnapshotMetadata>(bytes),
    }
}

/// The time of a proposal in microseconds, without reading its command.
pub fn proposal_time(bytes: &[u8]) -> Option<i64> {
    postcard::take_from_bytes(bytes).ok().map(|(micros, _)| micros)
}

fn translate<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Result<Vec<u8>, Error> {
    Ok(agent_codec::encode(&read_positional::<T>(bytes)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_record_with_missing_or_trailing_bytes_is_refused() {
        let decodes = |length| upgrade(Record::Checkpoint, &vec![0; length]).is_ok();
        assert_eq!([3, 4, 5].map(decodes), [false, true, false]);
    }

    proptest! {
        /// Small numbers are favoured, since they are valid variants and lengths, and so take the decoder further.
        #[test]
        fn a_proposal_that_decodes_has_a_time(bytes in prop::collection::vec(prop_oneof![0..4_u8, 0..25_u8], 0..32)) {
            let decodes = upgrade(Record::Proposal, &bytes).is_ok();
            prop_assert!(!decodes || proposal_time(&bytes).is_some());
        }
    }
}
