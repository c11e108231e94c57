//! Plans a restore from the trash.
//!
//! The trash knows no other writes, so such a restore only creates keys. It thus needs no room to be undone.

use std::collections::BTreeMap;
use std::sync::Arc;

use shared_api::kv_history::{Action, RestorePlan};

use super::restore::Step;
use super::trash::Deletion;
use super::{HistoryError, Selection};
use crate::Store;

impl Store {
    /// Plans to create each selected key of `deletions` that does not exist, as the oldest of them has it.
    pub(super) fn prepare_undelete(
        &self,
        keys: &Selection,
        deletions: &[&Deletion],
        preview_index: Option<u64>,
    ) -> Result<(Vec<Step>, RestorePlan), HistoryError> {
        // A deletion of all selected keys leaves none of that moment to the later ones.
        let decisive = deletions.iter().find(|deletion| deletion.cause.is_too_large || deletion.covers(keys));
        if let Some(lost) = decisive.filter(|deletion| deletion.cause.is_too_large) {
            return Err(HistoryError::TooLargeForTrash(lost.cause.at.index));
        }
        let newest_first = deletions.iter().rev().flat_map(|deletion| deletion.entries(keys));
        let mut entries = BTreeMap::new();
        entries.extend(newest_first.map(|entry| (entry.key.as_str(), entry)));
        // Other writes do not change the plan. They must not refuse it, since a large tree always has some.
        if let Some(index) = preview_index {
            let is_deleted_since = deletions.last().is_some_and(|newest| newest.cause.at.index > index);
            if is_deleted_since || index > self.last_key_change() {
                return Err(HistoryError::Changed(keys.name().to_owned()));
            }
            if let Some(key) = entries.keys().find(|key| self.kv.existence_index(key) > index) {
                return Err(HistoryError::Changed((*key).to_owned()));
            }
        }
        let missing = entries.values().filter(|entry| self.kv.entry(&entry.key).is_none());
        let steps: Vec<Step> = missing.map(|entry| (Action::Create, Arc::clone(entry))).collect();
        let existing = entries.len() - steps.len();
        let plan =
            RestorePlan { preview_index: self.last_key_change(), from_trash: true, existing, ..self.plan(&steps) };
        Ok((steps, plan))
    }
}
