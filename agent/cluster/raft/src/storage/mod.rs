//! Raft's storage on one server: the log, the snapshots, and the state machine that applies entries to `store`.

pub(super) mod compaction;
#[cfg(test)]
mod crash_disk;
pub(super) mod entry_time;
pub(super) mod file;
pub(super) mod log;
pub(super) mod record;
pub mod server_id;
pub(super) mod snapshot;
pub(super) mod state_machine;

use self::state_machine::StateMachine;
use super::types::Config;

/// openraft's handle on this server.
pub(super) type OpenRaft = openraft::Raft<Config, StateMachine>;

/// The next step for an operator after a disk has failed the log or a snapshot.
pub(super) fn failed_disk_advice(place: &str) -> String {
    format!(
        "what was acknowledged is kept in {place}: make sure that its disk is sound and has free space, then start \
         the agent again"
    )
}
