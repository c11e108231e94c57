//! Raft among the servers: openraft with Quorate's log, snapshots, state machine and transport, and the bootstrap and
//! recovery of a cluster.
//!
//! The package keeps openraft's types and quirks to itself, so that the rest of the agent sees only [`Raft`], commands,
//! and indexes as Consul counts them. `node` puts the parts together, and is the place to start reading.

pub mod bootstrap;
mod disk_faults;
mod election;
mod follower_progress;
mod lag;
mod late_writes;
mod latency;
mod membership;
mod node;
pub mod offline;
mod open;
mod proposal_queue;
mod read_index;
mod recovery;
mod replica_check;
pub(crate) mod storage;
#[cfg(test)]
mod tests;
mod transport;
mod types;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_store::command::{Command, KvCommand, RestoreCommand, TxnOp};
use agent_store::{Changes, Store};
use shared_events::{ElectionEvent, RaftEvent, ReplicationEvent};
use tokio::sync::mpsc;

pub use self::lag::Lag;
pub use self::membership::changes::{ChangeError, Follower, Reconfiguration};
pub use self::membership::operator::Operation;
pub use self::node::Raft;
pub use self::recovery::lineage::{Fork, Lineage};
pub use self::recovery::recorded_voters;
pub use self::storage::server_id;

/// The settings with which the agent opens Raft.
#[derive(Clone, Debug)]
pub struct Options {
    /// `raft/` under the data directory; none keeps the log in memory (`-dev`).
    pub dir: Option<PathBuf>,
    /// The persisted node ID (a UUID), which is also the server ID that users see.
    pub node_id: uuid::Uuid,
    pub node_name: String,
    /// `address:port` at which other servers reach this one.
    pub address: String,
    /// Multiplies heartbeat interval and election timeout: 1 to 10.
    pub multiplier: u32,
    /// Forms a cluster of this server alone when there is no Raft state yet.
    pub bootstrap: bool,
    pub retention: Retention,
}

/// When snapshots are taken, and how much of the log stays. A reload changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub snapshot_threshold: u64,
    pub snapshot_interval: Duration,
    /// Entries that stay in the log below the newest snapshot.
    pub trailing_logs: u64,
}

/// A server that gossip reports as alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipServer {
    pub id: uuid::Uuid,
    pub name: String,
    /// `address:port` of the server's RPC listener.
    pub address: String,
    pub datacenter: String,
    /// The server's `bootstrap_expect`; 0 for none.
    pub expect: u32,
    /// The server has `bootstrap` set, and forms a cluster alone.
    pub bootstrap: bool,
    /// The fingerprint of the server's `bootstrap_snapshot`.
    pub snapshot: Option<String>,
    /// The server announces a cluster ID, or runs a version that does not say whether it has a cluster.
    pub may_have_cluster: bool,
}

/// An event of Raft, which the agent publishes in its event stream.
#[derive(Clone, Debug, PartialEq)]
pub enum Notice {
    Raft(RaftEvent),
    Election(ElectionEvent),
    Replication(ReplicationEvent),
}

/// Queues a notice without waiting. If the queue is full, the notice is dropped and counted.
fn send_notice(notices: &mpsc::Sender<Notice>, notice: Notice) {
    if notices.try_send(notice).is_err() {
        metrics::counter!("quorate.raft.notices_dropped").increment(1);
    }
}

/// Called after a batch was applied and its view published.
pub type OnApplied = Arc<dyn Fn(&Arc<Store>, &Changes) + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Raft refuses to start, for this reason. Nothing was written.
    #[error("{0}")]
    Refused(String),
    #[error("open the Raft log in {dir}")]
    Io { dir: PathBuf, source: std::io::Error },
    /// The Raft data is damaged; the text says where, and what to do. Nothing was written.
    #[error("{0}")]
    Damaged(String),
}

#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// This server does not lead. The command was never appended, so a retry is safe.
    #[error("not the leader")]
    NotLeader,
    /// The disk of the leader is full, or those of too many followers are. The command was never appended.
    #[error("{0}")]
    NoSpace(String),
    /// The command has waited, and could replace a write that arrived after it. It was never appended.
    #[error("the write was delayed, and could replace a later one; nothing was written")]
    Overtaken,
    /// The command may or may not take effect, so only one with an ID may be repeated.
    #[error("the outcome of the write is unknown: {0}")]
    Unknown(String),
}

/// The size that is counted for each command, in addition to its value.
const COMMAND_BYTES: u32 = 512;

/// The rough size of a command, for limits.
fn command_size(command: &Command) -> u32 {
    let value = match command.bare() {
        Command::Kv(command) => value_bytes(command),
        Command::Txn(ops) => {
            ops.iter().map(|op| if let TxnOp::Kv(command) = op { value_bytes(command) } else { 0 }).sum()
        }
        Command::Restore(RestoreCommand::Piece { records, .. }) => records.len(),
        _ => 0,
    };
    u32::try_from(value).unwrap_or(u32::MAX).saturating_add(COMMAND_BYTES)
}

fn value_bytes(command: &KvCommand) -> usize {
    match command {
        KvCommand::Set { value, .. } | KvCommand::Cas { value, .. } => value.len(),
        KvCommand::Lock(fields) | KvCommand::Unlock(fields) => fields.value.len(),
        KvCommand::Delete { .. } | KvCommand::DeleteCas { .. } | KvCommand::DeleteTree { .. } => 0,
    }
}
