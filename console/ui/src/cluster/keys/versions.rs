//! The history of a key or folder, as the servers have recorded it.

use shared_api::kv_history::{History, Operation, Version, View};
use shared_i18n::t;
use shared_text::format;

use super::diff::{Comparison, Content};
use crate::messages::key_query::{BulkWrite, Origin, Selection};
use crate::table::table_state::TableState;

/// The identity of a row: the index of the write, the key, and the number of rows above it with the same index and key.
/// That number is needed because a transaction can write a key twice.
pub type VersionId = (u64, String, usize);

#[derive(Clone, Debug, PartialEq)]
pub struct VersionRow {
    pub version: Version,
    pub repetition: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyHistory {
    pub keys: Selection,
    pub view: View,
    /// The servers' response, whose versions were moved to `rows`. `None` until it has arrived.
    pub status: Option<History>,
    pub rows: Vec<VersionRow>,
    pub table: TableState<VersionId>,
    /// The history of the folder from which this key was opened.
    pub opened_from: Option<Box<Self>>,
}

impl KeyHistory {
    pub fn of(keys: Selection) -> Self {
        let view = if keys.is_prefix { View::Writes } else { View::Versions };
        Self { keys, view, ..Self::default() }
    }

    pub fn set(&mut self, mut history: History) {
        let mut seen = std::collections::HashMap::new();
        let to_row = |version: Version| {
            let repetition = *seen.entry((version.index, version.key.clone())).and_modify(|it| *it += 1).or_insert(0);
            VersionRow { version, repetition }
        };
        self.rows = std::mem::take(&mut history.versions).into_iter().map(to_row).collect();
        self.status = Some(history);
        self.table.invalidate();
    }

    pub fn selected(&self) -> Option<&Version> {
        Some(&self.rows.get(self.table.selected()?)?.version)
    }

    /// The folder of the selected keys, if the history is known to be off for them.
    pub(crate) fn folder_without_history(&self) -> Option<String> {
        let folder = if self.keys.is_prefix { self.keys.clone() } else { self.keys.parent() };
        self.status.as_ref()?.prefixes.is_empty().then_some(folder.name)
    }

    /// Whether the servers have more versions than were read.
    pub fn is_truncated(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.total > self.rows.len())
    }

    /// Opens the versions of the selected row's key.
    pub fn open_key(&mut self) {
        let Some(version) = self.selected() else { return };
        let of_key = Self::of(Selection::key(&version.key));
        let of_folder = std::mem::replace(self, of_key);
        self.opened_from = Some(Box::new(of_folder));
    }

    /// Goes back from the versions of a key to the history of its folder. Returns whether there was such a folder.
    pub fn close_key(&mut self) -> bool {
        let Some(of_folder) = self.opened_from.take() else { return false };
        *self = *of_folder;
        true
    }

    pub fn next_view(&mut self) {
        let view = match self.view {
            View::Writes => View::Deleted,
            View::Deleted => View::Versions,
            View::Versions => View::Writes,
        };
        *self = Self { view, ..Self::of(self.keys.clone()) };
    }

    /// The state to restore for the selected write: the state just after it, or just before it if `is_before` is set.
    pub fn origin(&self, is_before: bool) -> Option<Origin> {
        let Version { key, index, keys, .. } = self.selected()?.clone();
        let to_index = index.saturating_sub(is_before.into());
        if keys <= 1 {
            return Some(Origin::Version { key, to_index });
        }
        let write = BulkWrite { folder: self.keys.name.clone(), index, last_key: key, keys };
        Some(Origin::Write { write, to_index })
    }

    /// The state to restore for a whole folder: the listed folder, or the folder of the listed key, as it was before
    /// the selected write.
    pub fn folder_origin(&self) -> Option<Origin> {
        let version = self.selected()?;
        let folder = if self.keys.is_prefix { self.keys.clone() } else { self.keys.parent() };
        let prefix = self.status.as_ref()?.recorded_part(&folder.name, version).to_owned();
        Some(Origin::Folder { prefix, to_index: version.index.saturating_sub(1) })
    }

    /// The selected version, and its predecessor if the list is certain to have that.
    pub fn comparison(&self) -> Option<Comparison> {
        let version = self.selected()?;
        let mut notes = vec![match &version.author {
            Some(author) => t!("token {accessor}  {name}", accessor = author.accessor_id, name = author.description),
            None if version.operation == Operation::Earlier => t!("written while the history was off").to_owned(),
            None => t!("no author: your token lacks acl:read, ACLs are off, or the servers wrote it").to_owned(),
        }];
        if version.keys > 1 {
            let count = format::count(version.keys as u64);
            notes.push(t!("one write of {count} keys; this is the last of them", count));
        }
        if version.dropped {
            notes.push(t!("dropped from the trash").to_owned());
        } else if version.deleted {
            notes.push(t!("deleted: U restores the state before this write").to_owned());
        } else if version.purged {
            notes.push(t!("its value was purged").to_owned());
        }
        if version.deleted && version.keys <= 1 && !version.in_trash {
            notes.push(t!("F restores the whole folder, which also undoes its later writes").to_owned());
        }
        let mut older = self.rows.iter().skip(self.table.selected()? + 1).map(|row| &row.version);
        let is_comparable = self.view == View::Versions && !version.purged;
        let before = older.find(|older| is_comparable && older.key == version.key).and_then(content);
        Some(Comparison { name: version.key.clone(), notes, before, after: content(version) })
    }
}

fn content(version: &Version) -> Option<Content> {
    let has_value = !version.deleted && !version.purged;
    has_value.then(|| Content { value: version.value.clone(), flags: version.flags })
}
