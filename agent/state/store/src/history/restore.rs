//! Puts keys back as they were at a point of their history, by a new write.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::changes::Action as ChangeAction;
use shared_api::kv_history::{Action, Operation, RestorePlan};
use shared_time::WallTime;

use super::undo_log::{Replaced, UndoLog, version_bytes};
use super::{HistoryError, Selection, Sources};
use crate::log_position::LogPosition;
use crate::record::KvEntry;
use crate::{Changes, Store, Topic};

/// A restore of more keys than this is reported as one change of their prefix.
const KEY_CHANGES_MAX: usize = 2_048;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTarget {
    pub keys: Selection,
    /// `None` undoes the last recursive delete of the keys, from the trash.
    pub point: Option<Point>,
}

/// A point in the history, by index or by time: the state after all writes up to and including it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Point {
    Index(u64),
    Time(WallTime),
}

impl Point {
    pub fn includes(self, write: LogPosition) -> bool {
        match self {
            Self::Index(index) => write.index <= index,
            Self::Time(time) => write.time <= time.micros(),
        }
    }
}

/// One step of a restore: the action, and the entry to write or to delete.
pub(super) type Step = (Action, Arc<KvEntry>);

impl Store {
    pub fn preview_restore(&self, target: &RestoreTarget, sources: Sources) -> Result<RestorePlan, HistoryError> {
        Ok(self.prepare(target, sources, None)?.1)
    }

    /// Takes the steps of a restore of these keys.
    pub(super) fn restore_keys(&mut self, at: LogPosition, keys: &Selection, steps: Vec<Step>, changes: &mut Changes) {
        if steps.len() > KEY_CHANGES_MAX {
            changes.record_tree(at, keys.name(), ChangeAction::Written);
            changes.is_within_tree = true;
        }
        for (action, entry) in steps {
            if action == Action::Delete {
                self.kv.remove(at, Operation::Restore, &entry.key, changes);
            } else {
                let unlocked = KvEntry { session: None, lock_index: 0, ..Arc::unwrap_or_clone(entry) };
                self.kv.write(at, Operation::Restore, unlocked, changes);
            }
        }
        changes.is_within_tree = false;
        self.kv.drop_tombstones(at.time);
    }

    /// Plans a restore from an undo log or, if none knows the point, from the trash of format 8.
    pub(super) fn prepare(
        &self,
        RestoreTarget { keys, point }: &RestoreTarget,
        sources: Sources,
        preview_index: Option<u64>,
    ) -> Result<(Vec<Step>, RestorePlan), HistoryError> {
        let no_point = || HistoryError::NotInTrash(keys.name().to_owned());
        let steps = point.ok_or_else(no_point).and_then(|point| self.steps(keys, point));
        if sources.has_trash()
            && steps.as_ref().is_err_and(HistoryError::leaves_it_to_trash)
            && let Some(prepared) = self.undelete_from_former_trash(keys, *point, preview_index)
        {
            return prepared;
        }
        let steps = steps?;
        if let Some(index) = preview_index {
            self.check_unchanged(keys, index)?;
        }
        let plan = self.plan(&steps);
        Ok((steps, plan))
    }

    fn undo_log(&self, keys: &Selection) -> Result<&UndoLog, HistoryError> {
        self.kv.history.covering(keys.name()).ok_or_else(|| HistoryError::NotEnabled(keys.name().to_owned()))
    }

    fn check_unchanged(&self, keys: &Selection, index: u64) -> Result<(), HistoryError> {
        let log = self.undo_log(keys)?;
        let known = log.head.since.index.max(self.restore_index())..=self.last_key_change();
        if !known.contains(&index) {
            return Err(HistoryError::Changed(keys.name().to_owned()));
        }
        match states_at(log, keys, Point::Index(index)).pop_first() {
            Some((key, _)) => Err(HistoryError::Changed(key.to_owned())),
            None => Ok(()),
        }
    }

    /// The index of the last change of a key, a history or the trash.
    pub fn last_key_change(&self) -> u64 {
        self.kv_index().max(self.kv.history.index)
    }

    fn steps(&self, keys: &Selection, point: Point) -> Result<Vec<Step>, HistoryError> {
        let log = self.undo_log(keys)?;
        if matches!(point, Point::Index(index) if index > self.last_key_change()) {
            return Err(HistoryError::FutureIndex(self.last_key_change()));
        }
        if let Some(timeline) = &log.head.timeline {
            timeline.check(point)?;
        }
        let states = states_at(log, keys, point);
        // A single key's state is known from the write of its oldest recorded entry on, even if that write happened
        // before the undo log began.
        let is_key_known = match (keys, point) {
            (Selection::Key(key), Point::Index(index)) => {
                let oldest = states.get(key.as_str()).map_or_else(|| self.kv.entry(key), |state| state.entry());
                oldest.is_some_and(|entry| entry.modify_index <= index)
            }
            _ => false,
        };
        let since = log.head.since;
        if !point.includes(since) && !is_key_known {
            return Err(HistoryError::OutOfReach { index: since.index, time: WallTime::from_micros(since.time) });
        }
        let steps = states.into_iter().filter_map(|(key, state)| self.step(key, state).transpose());
        let steps: Vec<Step> = steps.collect::<Result<_, _>>()?;
        if self.has_timelines() {
            self.check_reversible(keys, &steps)?;
        }
        Ok(steps)
    }

    /// Refuses a restore unless some history has room for all the values that it replaces, so that it can be undone.
    fn check_reversible(&self, keys: &Selection, steps: &[Step]) -> Result<(), HistoryError> {
        let history = &self.kv.history;
        let size = |(_, entry): &Step| version_bytes(&entry.key, self.kv.entry(&entry.key), history.author.as_deref());
        let bytes = steps.iter().map(size).sum();
        let versions = steps.len() as u64;
        let mut limits = history.logs.iter().filter(|log| log.covers(keys.name())).map(|log| log.head.limits);
        let has_room = limits.any(|limits| versions <= limits.versions && bytes <= limits.bytes);
        if has_room { Ok(()) } else { Err(HistoryError::Irreversible { versions, bytes }) }
    }

    fn step(&self, key: &str, then: &Replaced) -> Result<Option<Step>, HistoryError> {
        if then.is_purged() {
            return Err(HistoryError::Purged(key.to_owned()));
        }
        let (action, entry) = match (then.entry(), self.kv.entry(key)) {
            (None, None) => return Ok(None),
            (Some(then), Some(now)) if then.value == now.value && then.flags == now.flags => return Ok(None),
            (_, Some(now)) if now.session.is_some() => return Err(HistoryError::Locked(key.to_owned())),
            (Some(then), None) => (Action::Create, then),
            (Some(then), Some(_)) => (Action::Update, then),
            (None, Some(now)) => (Action::Delete, now),
        };
        Ok(Some((action, Arc::clone(entry))))
    }

    pub(super) fn plan(&self, steps: &[Step]) -> RestorePlan {
        let changes = steps.iter().map(|(action, entry)| (*action, entry.key.as_str()));
        RestorePlan::new(self.index_of(&Topic::KvHistory), changes)
    }
}

/// The selected keys that have changed after `point`, each as it was before the first of these changes.
fn states_at<'a>(log: &'a UndoLog, keys: &Selection, point: Point) -> BTreeMap<&'a str, &'a Replaced> {
    let mut states = BTreeMap::new();
    let later = log.newest_first().take_while(|undo| !point.includes(undo.at));
    for undo in later.filter(|undo| keys.contains(undo.key())) {
        states.insert(undo.key(), &undo.before);
    }
    states
}
