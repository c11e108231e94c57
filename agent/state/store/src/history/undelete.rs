//! Restores keys from the trash.
//!
//! The trash knows no other writes, so such a restore only creates keys. It thus needs no room to be undone.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::kv_history::{Action, RestorePlan};
use uuid::Uuid;

use super::restore::Step;
use super::{DeletedKey, HistoryError, Selection};
use crate::Store;
use crate::record::KvEntry;

/// Creates the keys that an agent has read from the trash, as far as they are selected and do not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undelete {
    pub keys: Selection,
    /// The ID of the staged state with the keys that one command has no room for.
    pub staged: Option<Uuid>,
    /// The remaining keys. A later one replaces an earlier or staged one with its name.
    pub rest: Vec<DeletedKey>,
    pub preview_index: Option<u64>,
}

impl Store {
    pub(super) fn prepare_undelete(&mut self, undelete: Undelete) -> Result<(Vec<Step>, RestorePlan), HistoryError> {
        let mut source = match undelete.staged {
            Some(id) => self.staged.take_if(|staged| staged.progress.id == id).ok_or(HistoryError::Displaced)?.store,
            None => Self::default(),
        };
        undelete.rest.into_iter().for_each(|key| source.kv.insert(key.into()));
        let selected = source.kv.with_prefix(undelete.keys.name()).filter(|entry| undelete.keys.contains(&entry.key));
        self.plan_undelete(&undelete.keys, selected, undelete.preview_index)
    }

    /// Plans to create each of `entries` that does not exist.
    pub(super) fn plan_undelete<'a>(
        &self,
        keys: &Selection,
        entries: impl Iterator<Item = &'a Arc<KvEntry>>,
        preview_index: Option<u64>,
    ) -> Result<(Vec<Step>, RestorePlan), HistoryError> {
        if preview_index.is_some_and(|index| index > self.last_key_change()) {
            return Err(HistoryError::Changed(keys.name().to_owned()));
        }
        let mut steps: Vec<Step> = Vec::new();
        let mut existing = 0;
        for entry in entries {
            // Other writes do not change the plan. They must not refuse it, since a large tree always has some.
            if preview_index.is_some_and(|index| self.kv.existence_index(&entry.key) > index) {
                return Err(HistoryError::Changed(entry.key.clone()));
            }
            match self.kv.entry(&entry.key) {
                Some(_) => existing += 1,
                None => steps.push((Action::Create, Arc::clone(entry))),
            }
        }
        let plan =
            RestorePlan { preview_index: self.last_key_change(), from_trash: true, existing, ..self.plan(&steps) };
        Ok((steps, plan))
    }
}
