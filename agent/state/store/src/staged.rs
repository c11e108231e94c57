//! The state that a restore loads, and the effect of restores on indexes. `restore` changes them, `snapshot` has them
//! in its format.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Store;

/// The effect of restores on indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Restored {
    /// The ID of the last restore.
    pub(super) id: Uuid,
    /// The number that is added to each index of the Raft log, so that new entries get higher indexes than all restored
    /// ones.
    pub(super) offset: u64,
    /// The index of the last restore, which changed the answer to every query.
    pub(super) index: u64,
}

/// The progress of a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) id: Uuid,
    pub(super) pieces: u32,
    /// CRC-32 of all pieces.
    pub(super) checksum: u32,
    /// The log time of the restore's last command, in microseconds.
    pub(super) at: i64,
}

/// The state that a restore has loaded so far.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Staged {
    pub(super) progress: Progress,
    pub(super) store: Store,
}
