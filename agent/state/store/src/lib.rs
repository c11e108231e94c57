//! The replicated state: an in-memory database that applies the commands of the Raft log.
//!
//! Every server that applies the same log has the same state: time comes from the log entries, and nothing here reads
//! a clock, a random generator or the configuration. The tables are persistent data structures, so a clone is cheap
//! and is a view that never changes. `raft` applies commands and publishes views; `backend` queries them.

mod acl;
mod address_index;
mod autopilot;
mod ca;
mod catalog;
mod catalog_index;
mod catalog_query;
mod changes;
pub mod check_and_set;
pub mod command;
mod coordinates;
mod digest;
mod expansion;
pub mod footprint;
pub mod history;
mod invariants;
mod key_tree;
mod kv;
pub mod list;
mod list_query;
mod lock_changes;
mod lock_delays;
mod locks;
mod log_position;
mod modify_index;
mod name;
mod node_checks;
pub mod notice;
mod past_deletions;
mod prepared_queries;
pub mod query;
mod record;
mod refusal;
mod registration;
pub mod restore;
mod service_summary;
mod sessions;
mod snapshot;
mod staged;
mod status_changes;
#[cfg(test)]
mod tests;
mod txn;
mod user_writes;
mod viewer;
mod weight;
mod write_results;

use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use imbl::Vector;
use shared_api::ca::Authority;
use shared_time::WallTime;
use uuid::Uuid;

pub use self::catalog::{SERF_HEALTH, SERVER_SERVICE};
pub use self::changes::{Changes, ReplacedState, Topic};
pub use self::command::FORMAT;
use self::command::{AssignClusterId, Command, NodeFields, Outcome, WriteId};
pub use self::digest::Digest;
pub use self::expansion::TooLarge;
use self::log_position::LogPosition;
pub use self::name::{fold as fold_name, is_same as is_same_name};
use self::query::NodeHealth;
pub use self::record::InvalidRecord;
pub use self::snapshot::{Damage, PieceWriter, RecordError};

/// The state after an entry of the log. A clone is a view that never changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Store {
    /// The latest time of an entry, in microseconds. Time never goes back, even if a later entry has an earlier one.
    time: i64,
    catalog: catalog::Catalog,
    kv: kv::Kv,
    autopilot: autopilot::Autopilot,
    sessions: sessions::Sessions,
    prepared_queries: prepared_queries::PreparedQueries,
    acl: acl::Acl,
    /// The built-in CA, with the index of its last change.
    ca: Option<(u64, Arc<Authority>)>,
    restored: staged::Restored,
    /// Records of a restored archive that this version does not use, such as config entries: Consul's number for the
    /// kind, and the bytes. They are part of the archives that this cluster writes.
    unused: Vector<(u8, Bytes)>,
    /// A restore that is not finished.
    staged: Option<Box<staged::Staged>>,
    /// The highest state format among the commands applied so far. Every server of the cluster can read that format.
    format: Format,
    cluster_id: Option<Uuid>,
    /// Like the cluster ID, these belong to the servers: no archive has them, and a restore keeps them.
    write_results: write_results::WriteResults,
}

/// The number of a format of the replicated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Format(u32);

impl Default for Format {
    fn default() -> Self {
        Self(1)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("read the state snapshot")]
    Io(#[from] io::Error),
    /// The snapshot has this format number, which only a later version can read.
    #[error("the state snapshot has format {0}, which this version does not read")]
    Format(u16),
    #[error("the state snapshot is damaged: {0}")]
    Damaged(Damage),
    /// A record is damaged. `position` counts the records of a snapshot file from 0, and is `None` for a record of a
    /// restore.
    #[error(
        "the state snapshot is damaged: {}{fault}",
        .position.map(|position| format!("record {position} ")).unwrap_or_default()
    )]
    Record { position: Option<u64>, fault: RecordError },
    #[error("translate the state snapshot: {0}")]
    Legacy(#[from] agent_legacy::Error),
}

impl Store {
    /// Applies the command of the log entry with this index (openraft's plus 1, as Consul counts) and time.
    /// The changes name the topics that it touched, and are empty when it changed nothing.
    pub fn apply(&mut self, in_log: u64, at: WallTime, command: Command) -> (Outcome, Changes) {
        let indexes_before = cfg!(debug_assertions).then(|| self.indexes_of_tables());
        let mut changes = Changes::default();
        self.time = self.time.max(at.micros());
        self.format = self.format.max(Format(command.format()));
        if let Some(staged) = &mut self.staged {
            staged.store.format = self.format;
        }
        self.drop_idle_restore(&mut changes);
        let index = self.index_of_entry(in_log);
        let at = LogPosition { index, time: self.time };
        self.catalog.status_changes.advance(self.time);
        let outcome = self.execute(at, command, &mut changes);
        lock_changes::describe(&mut changes);
        self.write_results.expire(self.time);
        if let Some(before) = indexes_before {
            self.assert_indexes_follow(before, index, &changes);
            if self.is_check_due(in_log) {
                self.assert_invariants();
            }
        }
        (outcome, changes)
    }

    fn execute(&mut self, at: LogPosition, command: Command, changes: &mut Changes) -> Outcome {
        let index = at.index;
        match command {
            Command::Register(registration) => {
                match self.catalog.register(index, self.format.0, *registration, changes) {
                    Ok(lost) => {
                        self.end_sessions_of(at, lost, changes);
                        Outcome::Done
                    }
                    Err(reason) => Outcome::refused(&reason),
                }
            }
            Command::Deregister(what) => {
                let lost = self.catalog.deregister(index, self.format.0, &what, changes);
                self.end_sessions_of(at, lost, changes);
                Outcome::Done
            }
            Command::Kv(command) => self.kv.apply(at, command, self.format.0, &self.sessions, changes),
            Command::Autopilot(command) => self.autopilot.apply(index, *command, changes),
            Command::Session(command) => self.apply_session(at, command, changes),
            Command::Txn(ops) => Outcome::Txn(Box::new(self.apply_txn(at, ops, changes))),
            Command::PreparedQuery(command) => self.prepared_queries.apply(index, command, &self.sessions, changes),
            Command::Restore(command) => self.restore(at, command, changes),
            Command::Acl(command) => self.apply_acl(at, *command, changes),
            Command::Ca(command) => self.apply_ca(index, command, changes),
            Command::History(command) => {
                self.apply_history(at, *command, changes).unwrap_or_else(|reason| Outcome::refused(&reason))
            }
            Command::AssignClusterId(AssignClusterId(id)) => {
                self.cluster_id.get_or_insert(id);
                // Start the timelines of the key histories here, since this is the first command of the format that
                // introduced them.
                self.begin_timelines();
                Outcome::Done
            }
            Command::Authored(authored) => {
                self.kv.history.author = Some(Arc::clone(&authored.author));
                let outcome = self.execute(at, authored.command, changes);
                self.kv.history.author = None;
                changes.objects.iter_mut().for_each(|change| change.author = Some(Arc::clone(&authored.author)));
                outcome
            }
            Command::Coordinate(command) => {
                self.set_coordinate(index, command.0, changes);
                Outcome::Done
            }
            Command::IfIndex(expected, command) => match self.check_index(&command, expected) {
                Ok(()) => self.execute(at, *command, changes),
                Err(reason) => Outcome::refused(&reason),
            },
            Command::Once(id, command) => self.write_results.recall(id).unwrap_or_else(|| {
                let outcome = self.execute(at, *command, changes);
                self.write_results.remember(id, at, &outcome);
                outcome
            }),
        }
    }

    /// Whether the write with this ID, or a later one of its writer, has been executed.
    pub fn has_executed(&self, id: WriteId) -> bool {
        self.write_results.recall(id).is_some()
    }

    /// A node as it is stored. [`Self::node_for_agent`] shows it as its agent shall see it.
    pub fn node_health(&self, name: &str) -> Option<NodeHealth> {
        self.catalog.node_health(name)
    }

    /// The name of a node as it was registered.
    pub fn node_name(&self, name: &str) -> Option<&str> {
        Some(&self.catalog.nodes.get(&*name::fold(name))?.node.fields.name)
    }

    /// The address of the node that keeps this name from a node with this ID.
    pub fn reserving_address(&self, name: &str, id: &str) -> Option<String> {
        let node = NodeFields { name: name.to_owned(), id: id.to_owned(), ..NodeFields::default() };
        self.catalog.validate_node_name(&node, &name::fold(name)).err().map(|reserved| reserved.holder.address)
    }

    pub fn node_name_by_id(&self, id: &str) -> Option<&str> {
        self.node_name(self.catalog.node_ids.get(&*name::fold(id))?)
    }

    /// The name of the service that a check belongs to; empty for a check of the node.
    pub fn service_of_check(&self, node: &str, id: &str) -> Option<&str> {
        Some(&self.catalog.nodes.get(&*name::fold(node))?.checks.get(&name::fold(id))?.service_name)
    }

    /// The records of a restored archive that this version does not use.
    pub fn unused_records(&self) -> impl Iterator<Item = &(u8, Bytes)> {
        self.unused.iter()
    }

    /// The lowest index that any read returns: that of the last restore, or 1. A restore changes all answers, whatever
    /// the indexes of the restored entries are.
    fn index_min(&self) -> u64 {
        self.restored.index.max(1)
    }

    /// Converts an entry's index in the log to its index in the state. The two differ once an archive with higher
    /// indexes was restored.
    pub fn index_of_entry(&self, in_log: u64) -> u64 {
        in_log + self.restored.offset
    }

    /// The highest state format among the commands applied so far. Every server of the cluster can read that format.
    pub fn format(&self) -> u32 {
        self.format.0
    }

    /// The cluster's ID, which no command changes once it is assigned. It belongs to the servers: no archive has it,
    /// and a restore keeps it.
    pub fn cluster_id(&self) -> Option<Uuid> {
        self.cluster_id
    }

    /// Changes an assigned ID outside the log, for an outage recovery. Every server must derive the same one.
    pub fn replace_cluster_id(&mut self, id: Uuid) {
        self.cluster_id = Some(id);
    }

    /// The time of the last entry.
    pub fn time(&self) -> WallTime {
        WallTime::from_micros(self.time)
    }

    /// The log time by which all lock delays have ended, and an abandoned restore is dropped.
    pub fn last_deadline(&self) -> WallTime {
        WallTime::from_micros(self.kv.delays.last_end().max(self.restore_deadline()).unwrap_or(0))
    }

    /// Whether no entry was applied yet.
    pub fn is_new(&self) -> bool {
        self.time == 0
    }

    /// The index of the last change of access control.
    pub fn acl_index(&self) -> u64 {
        self.acl.index().max(self.index_min())
    }

    /// Writes a snapshot of the whole state.
    pub fn dump(&self, mut out: impl Write) -> io::Result<()> {
        snapshot::dump(self, &mut out)
    }

    /// Reads a snapshot written by [`Store::dump`]. When its view is published, watches must be notified with
    /// [`Changes::everything`].
    pub fn load(mut input: impl Read) -> Result<Self, LoadError> {
        snapshot::load(&mut input)
    }
}
