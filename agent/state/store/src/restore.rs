//! Restores the state from a snapshot archive.
//!
//! The archive arrives in pieces. Each server loads them into a staged state, and the last command puts that in the
//! place of the current one, so a restore takes effect on all servers at one point of the log or not at all. A restore
//! that is not finished ends with the next one, or some time after its last piece.

use std::sync::Arc;

use uuid::Uuid;

use super::changes::{Changes, ReplacedState};
use super::command::{Outcome, RestoreCommand};
use super::log_position::LogPosition;
use super::snapshot::{PieceWriter, read_record, upgrade};
use super::staged::{Progress, Restored, Staged};
use super::{Damage, LoadError, Store};

/// Microseconds after the last piece until an unfinished restore is dropped.
const IDLE_TIME_MAX: i64 = 10 * 60 * 1_000_000;

/// Why a step of a restore is refused. The current state is unchanged, and the restore has ended.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("the restore took too long, or another one began: restore the snapshot again")]
    Replaced,
    #[error("piece {0} of the snapshot is missing")]
    MissingPiece(u32),
    #[error("the snapshot arrived damaged: restore it again")]
    Checksum,
    #[error(transparent)]
    Unreadable(#[from] LoadError),
    #[error(transparent)]
    Inconsistent(#[from] Damage),
}

fn continue_checksum(checksum: u32, records: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(checksum);
    hasher.update(records);
    hasher.finalize()
}

impl Staged {
    fn add(&mut self, records: &[u8], time: i64) -> Result<(), RestoreError> {
        if agent_legacy::state::is_positional(records) {
            for record in upgrade(records)? {
                self.store.put(record?)?;
            }
        } else {
            let mut rest = records;
            let mut buffer = Vec::new();
            while !rest.is_empty() {
                self.store.put(read_record(&mut rest, &mut buffer)?)?;
            }
        }
        let checksum = continue_checksum(self.progress.checksum, records);
        self.progress = Progress { pieces: self.progress.pieces + 1, checksum, at: time, ..self.progress };
        Ok(())
    }
}

impl Store {
    /// Applies one step of a restore. A repeated step changes nothing, because its sender cannot always know the
    /// outcome.
    pub(super) fn restore(&mut self, at: LogPosition, command: RestoreCommand, changes: &mut Changes) -> Outcome {
        let result = match command {
            RestoreCommand::Begin { id }
            | RestoreCommand::BeginFormat { id, .. }
            | RestoreCommand::BeginKeys { id }
                if self.is_staged(id) || self.restored.id == id =>
            {
                Ok(())
            }
            RestoreCommand::Begin { id }
            | RestoreCommand::BeginFormat { id, .. }
            | RestoreCommand::BeginKeys { id } => {
                changes.restores_dropped += u32::from(self.staged.is_some());
                let progress = Progress { id, at: at.time, ..Progress::default() };
                self.staged =
                    Some(Box::new(Staged { progress, store: Self { format: self.format, ..Self::default() } }));
                Ok(())
            }
            RestoreCommand::Piece { id, number, records } => self.add_piece(at, id, number, &records),
            RestoreCommand::Commit { id, .. } | RestoreCommand::CommitInSecondary { id, .. }
                if self.restored.id == id =>
            {
                Ok(())
            }
            RestoreCommand::Commit { id, pieces, checksum, last_index } => {
                self.commit(at, id, (pieces, checksum), last_index, changes)
            }
            RestoreCommand::CommitInSecondary { id, pieces, checksum, last_index } => {
                let before = self.acl.clone();
                self.commit(at, id, (pieces, checksum), last_index, changes).map(|()| self.acl.keep_replicated(&before))
            }
            RestoreCommand::Keep => {
                changes.replaced.push(ReplacedState { state: self.clone().into(), restore: None });
                Ok(())
            }
            RestoreCommand::Abort { id } => {
                if self.is_staged(id) {
                    self.staged = None;
                }
                Ok(())
            }
        };
        result.map_or_else(|error| Outcome::refused(&error), |()| Outcome::Done)
    }

    /// Builds a state from these records, so that the answer of another server can be queried like local data.
    pub fn of(mut records: PieceWriter) -> Result<Self, RestoreError> {
        let mut staged = Staged { progress: Progress::default(), store: Self::default() };
        staged.add(&records.take(), 0)?;
        staged.store.await_no_agents();
        Ok(staged.store)
    }

    /// The index of the last restore; 0 without one.
    pub fn restore_index(&self) -> u64 {
        self.restored.index
    }

    /// The state that an unfinished restore has loaded so far.
    pub fn staged_state(&self) -> Option<&Self> {
        self.staged.as_ref().map(|staged| &staged.store)
    }

    /// Keeps the ACL bootstrap through the restore of an archive without one: returns a further piece that has it, and
    /// makes `commit` expect that piece. Unlike a rule of the commit, a piece has the same effect on servers of earlier
    /// releases. A repeated commit gets the same piece.
    pub fn keep_acl_bootstrap(&self, commit: &mut RestoreCommand) -> Option<RestoreCommand> {
        let (RestoreCommand::Commit { id, pieces, checksum, .. }
        | RestoreCommand::CommitInSecondary { id, pieces, checksum, .. }) = commit
        else {
            return None;
        };
        let staged = self.staged.as_ref().filter(|staged| staged.progress.id == *id)?;
        let is_repeated = staged.progress.pieces > *pieces;
        let archive_has_bootstrap = staged.store.acl_bootstrap_index() > 0 && !is_repeated;
        if self.acl_bootstrap_index() == 0 || archive_has_bootstrap {
            return None;
        }
        let mut writer = PieceWriter::default();
        writer.acl_indexes(self.acl_bootstrap_index());
        let records = writer.take();
        let number = *pieces;
        *pieces = number.saturating_add(1);
        *checksum = continue_checksum(*checksum, &records);
        Some(RestoreCommand::Piece { id: *id, number, records })
    }

    fn is_staged(&self, id: Uuid) -> bool {
        self.staged.as_ref().is_some_and(|staged| staged.progress.id == id)
    }

    fn add_piece(&mut self, at: LogPosition, id: Uuid, number: u32, records: &[u8]) -> Result<(), RestoreError> {
        let staged = self.staged.as_mut().filter(|staged| staged.progress.id == id).ok_or(RestoreError::Replaced)?;
        let expected = staged.progress.pieces;
        if number < expected {
            return Ok(());
        }
        let result =
            if number == expected { staged.add(records, at.time) } else { Err(RestoreError::MissingPiece(expected)) };
        if result.is_err() {
            self.staged = None;
        }
        result
    }

    fn commit(
        &mut self,
        at: LogPosition,
        id: Uuid,
        contents: (u32, u32),
        last_index: u64,
        changes: &mut Changes,
    ) -> Result<(), RestoreError> {
        if !self.is_staged(id) {
            return Err(RestoreError::Replaced);
        }
        let Some(staged) = self.staged.take() else { return Err(RestoreError::Replaced) };
        let Staged { progress, mut store } = *staged;
        if (progress.pieces, progress.checksum) != contents {
            return Err(RestoreError::Checksum);
        }
        changes.replaced.push(ReplacedState { state: self.clone().into(), restore: Some(id) });
        store.keep_registrations(self);
        let untimed_through = self.kv.history.untimed_through();
        let in_log = at.index - self.restored.offset;
        let offset = self.restored.offset.max((last_index + 1).saturating_sub(in_log));
        // An archive without an autopilot configuration keeps the current one. The cluster would otherwise run without
        // one until the next election.
        let autopilot = if store.autopilot.entry().is_some() { store.autopilot } else { self.autopilot.clone() };
        // The trash belongs to the servers. An archive can only turn it off, which erases nothing.
        let history = &mut store.kv.history;
        history.ledger = self.kv.history.ledger.clone();
        if let Some(ledger) = history.ledger.as_mut().filter(|_| history.former_trash.is_off()) {
            Arc::make_mut(ledger).extent.is_off = true;
        }
        history.former_trash = self.kv.history.former_trash.clone();
        *self = Self {
            time: self.time,
            format: self.format,
            cluster_id: self.cluster_id,
            write_results: self.write_results.clone(),
            restored: Restored { id, offset, index: in_log + offset },
            autopilot,
            staged: None,
            ..store
        };
        self.add_history_gap(last_index, untimed_through);
        changes.everything = true;
        Ok(())
    }

    /// The log time at which an unfinished restore counts as abandoned.
    pub(super) fn restore_deadline(&self) -> Option<i64> {
        self.staged.as_ref().map(|staged| staged.progress.at + IDLE_TIME_MAX + 1)
    }

    /// Drops a restore whose sender is gone.
    pub(super) fn drop_idle_restore(&mut self, changes: &mut Changes) {
        if self.restore_deadline().is_some_and(|deadline| self.time >= deadline) {
            self.staged = None;
            changes.restores_dropped += 1;
        }
    }
}
