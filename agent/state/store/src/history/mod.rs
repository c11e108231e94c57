//! The history of keys: for each enabled prefix, an undo log with the entries that writes have replaced.
//!
//! The value that a write left is in the key's next record, or in the table, so each value is kept once. Prefixes that
//! overlap record independently. Recursive deletes also go to the trash, of which the state has only the ledger.

mod deletion;
mod former_trash;
mod invariants;
mod ledger;
mod list;
mod restore;
mod timeline;
mod undelete;
mod undo_log;

use std::ops::Range;
use std::sync::Arc;

use agent_codec::is_default;
use serde::{Deserialize, Serialize};
use shared_api::kv_history::{Author, Limits, Operation, Prefix};
use shared_time::WallTime;

pub use self::deletion::{DeletedKey, Deletion, DeletionHead, Found, Origin, common_prefix};
use self::former_trash::FormerTrash;
pub(crate) use self::former_trash::TrashRecord;
pub use self::ledger::{Extent, Ledger, Purge};
pub use self::list::HistoryQuery;
pub use self::restore::{Point, RestoreTarget};
pub use self::timeline::Tick;
pub use self::undelete::Undelete;
pub use self::undo_log::HistoryRecord;
use self::undo_log::{Head, Replaced, Undo, UndoLog};
use crate::command::{Command, KvCommand, Outcome, TIMELINE_FORMAT};
use crate::key_tree::KeyTree;
pub use crate::log_position::LogPosition;
use crate::record::KvEntry;
use crate::{Changes, Damage, Store, Topic};

/// The most prefixes with a history. Each write is compared with all of them.
const PREFIXES_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryCommand {
    /// Starts the history of a prefix, or changes the limits of one that is enabled.
    Enable {
        prefix: String,
        limits: Limits,
    },
    /// Drops the history of the prefix.
    Disable {
        prefix: String,
    },
    /// Erases the former values of these keys. An undo log keeps the record of who changed them, and when.
    Purge(Selection),
    /// Restores keys from their history. Refused if a selected key has changed after `preview_index`.
    Restore {
        target: RestoreTarget,
        preview_index: Option<u64>,
        /// The leader sets this by the token.
        #[serde(default, skip_serializing_if = "is_default")]
        sources: Sources,
    },
    /// Advances the log's time while there are no writes, so that old versions expire. The leader proposes it as long
    /// as the cluster keeps no timelines.
    Expire,
    /// The leader's report on its clocks, by which versions age.
    Tick(Tick),
    /// Turns the trash on, or turns it off and empties it.
    SwitchTrash {
        is_on: bool,
    },
    /// Sets the size of the trash of format 8. Only leaders of that format propose it.
    LimitTrash {
        bytes: u64,
    },
    /// Moves the trash out of the state. The leader proposes it once all servers can keep theirs in files.
    StartLedger,
    Undelete(Undelete),
}

/// The records of the state that a read or a restore may use. The trash is not for every token that may read the keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sources {
    #[default]
    UndoLogs,
    UndoLogsAndTrash,
}

impl Sources {
    pub fn has_trash(self) -> bool {
        self == Self::UndoLogsAndTrash
    }
}

/// A command with the token that wrote it. Only the leader makes one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authored {
    pub author: Arc<Author>,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    Key(String),
    Prefix(String),
}

impl Selection {
    pub fn name(&self) -> &str {
        let (Self::Key(name) | Self::Prefix(name)) = self;
        name
    }

    pub fn contains(&self, key: &str) -> bool {
        match self {
            Self::Key(name) => key == name,
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }

    /// Whether a selected key can begin with `prefix`.
    pub fn overlaps(&self, prefix: &str) -> bool {
        self.name().starts_with(prefix) || self.contains(prefix)
    }

    /// Whether all keys that begin with `prefix` are selected.
    pub fn contains_all_below(&self, prefix: &str) -> bool {
        matches!(self, Self::Prefix(own) if prefix.starts_with(own))
    }

    fn encloses(&self, other: &Self) -> bool {
        self == other || self.contains_all_below(other.name())
    }

    fn positions(&self, tree: &KeyTree) -> Range<usize> {
        let below = tree.positions(self.name());
        match self {
            Self::Key(key) => below.start..below.start + usize::from(tree.get(key).is_some()),
            Self::Prefix(_) => below,
        }
    }
}

/// Why a history command or read was refused. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum HistoryError {
    #[error(
        "the history is not enabled for {0:?}, and the trash has no later recursive delete of it for this token: use one with acl:write, choose an earlier moment, or open a backup"
    )]
    NotEnabled(String),
    #[error("the history is not enabled for {0:?}: `kv history -status` lists the prefixes that have one")]
    NothingToDisable(String),
    #[error(
        "nothing was purged: the history is not enabled for {0:?}, and the trash lacks it; for a prefix, add -recurse"
    )]
    NothingToPurge(String),
    #[error(
        "the trash has no recursive delete of {0:?}: for a prefix, add -recurse; to restore from the history, give either -index or -at"
    )]
    NotInTrash(String),
    #[error("the recursive delete at index {0} was larger than the trash, so its keys were not kept: open a backup")]
    TooLargeForTrash(u64),
    #[error("{PREFIXES_MAX} prefixes have a history already: enable a shorter one that covers several")]
    TooManyPrefixes,
    #[error("the history reaches back only to index {index} at {time}: choose a later moment, or open a backup")]
    OutOfReach { index: u64, time: WallTime },
    #[error("the last change of any key has index {0}: choose that or an earlier one")]
    FutureIndex(u64),
    #[error("the value of {0:?} at that moment was purged: choose another moment, or restore the keys around it")]
    Purged(String),
    #[error("{0:?} is locked by a session: release it, or restore the keys around it")]
    Locked(String),
    #[error("{0:?} has changed since the preview: preview the restore again")]
    Changed(String),
    #[error(
        "a server's clock was set or is wrong, so the history cannot find moments before {0} by their time: restore by index, which `kv history` lists"
    )]
    ClockWasSet(WallTime),
    #[error(
        "the history does not know that moment, since a snapshot was restored by {restored_at}: choose index {last_index}, at which the snapshot ends, or open a later backup"
    )]
    InGap { last_index: u64, restored_at: WallTime },
    #[error(
        "this restore could not be undone, since it makes {versions} versions of {bytes} bytes: raise -max-versions and -max-bytes with `kv history -enable`"
    )]
    Irreversible { versions: u64, bytes: u64 },
    #[error(
        "the trash has had {} purges within a day: purge a prefix that encloses some of them, with -recurse",
        ledger::PURGES_MAX
    )]
    TooManyPurges,
    #[error("another restore began meanwhile, or this one took too long: restore the keys again")]
    Displaced,
}

impl HistoryError {
    /// Whether no history knows the point of a restore, so that only the trash can answer.
    pub fn leaves_it_to_trash(&self) -> bool {
        matches!(self, Self::InGap { .. } | Self::NotEnabled(_) | Self::NotInTrash(_) | Self::OutOfReach { .. })
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Histories {
    /// The undo log of each enabled prefix, ordered by prefix.
    logs: Vec<Arc<UndoLog>>,
    pub(crate) ledger: Option<Arc<Ledger>>,
    pub(crate) former_trash: FormerTrash,
    /// The index of the last change of any undo log, or of the trash.
    pub(crate) index: u64,
    /// The author of the command that is being applied. `None` at all other times.
    pub(crate) author: Option<Arc<Author>>,
}

impl Histories {
    fn covers(&self, key: &str) -> bool {
        self.logs.iter().any(|log| log.covers(key))
    }

    /// Records a change of `key` in each undo log that covers the key. `before` is the replaced entry, if there was
    /// one.
    pub(crate) fn record(
        &mut self,
        at: LogPosition,
        operation: Operation,
        key: &str,
        before: Option<&Arc<KvEntry>>,
        changes: &mut Changes,
    ) {
        if !self.covers(key) {
            return;
        }
        let before = before.cloned().map_or_else(|| Replaced::Nothing { key: key.into() }, Replaced::Entry);
        let undo = Arc::new(Undo { at, operation, author: self.author.clone(), before });
        for log in self.logs.iter_mut().filter(|log| log.covers(key)) {
            let log = Arc::make_mut(log);
            log.push(Arc::clone(&undo));
            log.trim(at.time);
        }
        self.touch(at, changes);
    }

    /// Like [`Self::record`] for each key below `prefix`, but skips those that the limits would drop at once.
    pub(crate) fn record_tree_deletion(
        &mut self,
        at: LogPosition,
        prefix: &str,
        keys: &KeyTree,
        changes: &mut Changes,
    ) {
        let deleted = keys.positions(prefix);
        let mut has_recorded = false;
        for log in &mut self.logs {
            let covered = keys.positions(&log.head.prefix);
            let end = deleted.end.min(covered.end);
            // Record one more deleted key than the limit of versions. Trimming then pushes out all earlier versions,
            // and marks the deletion as incompletely recorded.
            let kept_max = usize::try_from(log.head.limits.versions).unwrap_or(usize::MAX).saturating_add(1);
            let start = deleted.start.max(covered.start).max(end.saturating_sub(kept_max));
            if start >= end {
                continue;
            }
            has_recorded = true;
            let log = Arc::make_mut(log);
            for entry in keys.entries(start..end) {
                let before = Replaced::Entry(Arc::clone(entry));
                log.push(Arc::new(Undo { at, operation: Operation::DeleteTree, author: self.author.clone(), before }));
            }
            log.trim(at.time);
        }
        if has_recorded {
            self.touch(at, changes);
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        usize::try_from(self.logs.iter().map(|log| log.bytes).sum::<u64>() + self.former_trash.bytes())
            .unwrap_or(usize::MAX)
    }

    pub(crate) fn load(&mut self, record: HistoryRecord) -> Result<(), Damage> {
        match record {
            HistoryRecord::Index(index) => self.index = index,
            HistoryRecord::Head(head) => self.logs.push(Arc::new(UndoLog::new(head))),
            HistoryRecord::Undo(undo) => Arc::make_mut(self.logs.last_mut().ok_or(Damage::Misplaced)?).push(undo),
        }
        Ok(())
    }

    pub(crate) fn untimed_through(&self) -> i64 {
        self.logs.iter().filter_map(|log| Some(log.head.timeline.as_ref()?.untimed_through)).max().unwrap_or(0)
    }

    fn touch(&mut self, at: LogPosition, changes: &mut Changes) {
        self.index = at.index;
        changes.touch(Topic::KvHistory);
    }

    /// Returns the undo log that reaches furthest back among those that cover all keys below `name`.
    fn covering(&self, name: &str) -> Option<&UndoLog> {
        let covering = self.logs.iter().filter(|log| log.covers(name));
        covering.min_by_key(|log| log.head.since.index).map(Arc::as_ref)
    }

    fn position(&self, prefix: &str) -> Result<usize, usize> {
        self.logs.binary_search_by(|log| log.head.prefix.as_str().cmp(prefix))
    }

    fn enable(&mut self, at: LogPosition, prefix: String, limits: Limits) -> Result<(), HistoryError> {
        match self.position(&prefix) {
            Ok(position) => Arc::make_mut(&mut self.logs[position]).head.limits = limits,
            Err(_) if self.logs.len() >= PREFIXES_MAX => return Err(HistoryError::TooManyPrefixes),
            Err(position) => {
                self.logs.insert(position, Arc::new(UndoLog::new(Head { prefix, limits, since: at, timeline: None })))
            }
        }
        Ok(())
    }

    fn disable(&mut self, prefix: String) -> Result<(), HistoryError> {
        let position = self.position(&prefix).map_err(|_| HistoryError::NothingToDisable(prefix))?;
        self.logs.remove(position);
        Ok(())
    }

    fn keeps_deletions(&self) -> bool {
        self.ledger.as_ref().map_or(self.former_trash.room().is_some(), |ledger| !ledger.extent.is_off)
    }

    fn purge(&mut self, at: LogPosition, keys: &Selection) -> Result<(), HistoryError> {
        let may_be_in_trash = match &mut self.ledger {
            Some(ledger) => Arc::make_mut(ledger).purge(at, keys).map(|()| !ledger.extent.is_empty())?,
            None => self.former_trash.purge(keys),
        };
        if !may_be_in_trash && !self.logs.iter().any(|log| log.overlaps(keys)) {
            return Err(HistoryError::NothingToPurge(keys.name().to_owned()));
        }
        for log in self.logs.iter_mut().filter(|log| log.overlaps(keys)) {
            Arc::make_mut(log).purge(keys);
        }
        Ok(())
    }
}

impl Store {
    /// Whether a history or the trash may record what the command does. A change of the catalog can end a session.
    pub fn may_record(&self, command: &Command) -> bool {
        let history = &self.kv.history;
        match command {
            _ if command.fills_trash() && history.keeps_deletions() => true,
            _ if history.logs.is_empty() => false,
            Command::Kv(KvCommand::Set { key, .. } | KvCommand::Cas { key, .. }) => history.covers(key),
            Command::Kv(_) | Command::Txn(_) | Command::Session(_) | Command::History(_) => true,
            Command::Register(_) | Command::Deregister(_) => !self.kv.held.is_empty(),
            _ => false,
        }
    }

    pub fn history_prefixes(&self) -> impl Iterator<Item = Prefix> {
        self.kv.history.logs.iter().map(|log| log.status())
    }

    /// Whether the state has the trash of format 8.
    pub fn has_former_trash(&self) -> bool {
        self.kv.history.former_trash.is_started()
    }

    /// Whether an undo log or the trash has something that ages.
    pub fn has_versions(&self) -> bool {
        self.kv.history.bytes() > 0 || self.trash_ledger().is_some_and(|ledger| !ledger.extent.is_empty())
    }

    /// Whether applying this tick would expire at least one version in the key history, or a deletion in the former trash.
    pub fn expires_versions(&self, tick: Tick) -> bool {
        let history = &self.kv.history;
        history.former_trash.expires_by(tick)
            || history.logs.iter().any(|log| log.expiry().is_some_and(|expiry| expiry <= log.aged_by(tick)))
    }

    /// Whether the state has timelines. Until then, a replay must apply the log as earlier versions did.
    pub fn has_timelines(&self) -> bool {
        self.format() >= TIMELINE_FORMAT
    }

    pub(crate) fn begin_timelines(&mut self) {
        if self.has_timelines() {
            for log in &mut self.kv.history.logs {
                Arc::make_mut(log).begin_timeline(self.restored.index, self.time);
            }
        }
    }

    /// Records in each history the gap after the restore of a snapshot that ends at `last_index`. Times up to
    /// `untimed_through` are distrusted, since the snapshot's clock may have proved wrong after it was saved.
    pub(crate) fn add_history_gap(&mut self, last_index: u64, untimed_through: i64) {
        if self.has_timelines() {
            let restore = LogPosition { index: self.restored.index, time: self.time };
            for log in self.kv.history.logs.iter_mut().map(Arc::make_mut) {
                log.add_gap(last_index, restore);
                log.timeline().distrust_times_through(untimed_through);
            }
        }
    }

    /// The records of the history without the trash, for snapshots and archives.
    pub fn history_records(&self) -> impl Iterator<Item = HistoryRecord> {
        let history = &self.kv.history;
        let index = (history.index > 0).then_some(HistoryRecord::Index(history.index));
        index.into_iter().chain(history.logs.iter().flat_map(|log| log.records()))
    }

    pub(crate) fn apply_history(
        &mut self,
        at: LogPosition,
        command: HistoryCommand,
        changes: &mut Changes,
    ) -> Result<Outcome, HistoryError> {
        let is_visible = !matches!(command, HistoryCommand::Tick(tick) if !self.expires_versions(tick));
        let history = &mut self.kv.history;
        match command {
            HistoryCommand::Enable { prefix, limits } => history.enable(at, prefix, limits)?,
            HistoryCommand::Disable { prefix } => history.disable(prefix)?,
            HistoryCommand::Purge(keys) => history.purge(at, &keys)?,
            HistoryCommand::Expire => {}
            HistoryCommand::Tick(tick) => {
                history.logs.iter_mut().for_each(|log| Arc::make_mut(log).tick(tick, at.time));
                history.ledger.iter_mut().for_each(|ledger| Arc::make_mut(ledger).tick(at, tick));
                history.former_trash.tick(tick);
            }
            HistoryCommand::SwitchTrash { is_on } => match &mut history.ledger {
                Some(ledger) => Arc::make_mut(ledger).switch(at, is_on),
                None => history.former_trash.switch(is_on),
            },
            HistoryCommand::LimitTrash { bytes } if history.ledger.is_none() => history.former_trash.limit(bytes),
            HistoryCommand::LimitTrash { .. } => {}
            HistoryCommand::StartLedger => history.start_ledger(at, changes),
            HistoryCommand::Restore { target, preview_index, sources } => {
                let (steps, plan) = self.prepare(&target, sources, preview_index)?;
                self.restore_keys(at, &target.keys, steps, changes);
                return Ok(Outcome::KeysRestored(Box::new(plan)));
            }
            HistoryCommand::Undelete(undelete) => {
                let keys = undelete.keys.clone();
                let (steps, plan) = self.prepare_undelete(undelete)?;
                self.restore_keys(at, &keys, steps, changes);
                return Ok(Outcome::KeysRestored(Box::new(plan)));
            }
        }
        for log in &mut history.logs {
            Arc::make_mut(log).trim(at.time);
        }
        if is_visible {
            history.touch(at, changes);
        }
        self.begin_timelines();
        Ok(Outcome::Done)
    }
}
