//! Raft's records on disk.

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
}
