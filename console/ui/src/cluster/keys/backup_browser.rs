//! One folder of the open backup, compared with the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use shared_i18n::t;
use shared_text::format;

use super::diff::{Comparison, Content};
use crate::messages::backup::{Backup, Entries, Entry, Section, with_prefix};
use crate::messages::key_query::{Origin, Selection};
use crate::table::table_state::TableState;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupRow {
    pub keys: Selection,
    pub description: String,
    /// Entries in the backup.
    pub count: u64,
    /// The number of the backup's entries that the cluster lacks. `changed` counts the entries whose contents differ,
    /// and `new` those that only the cluster has.
    pub missing: u64,
    pub changed: u64,
    pub new: u64,
}

impl BackupRow {
    /// How the row differs from the cluster. The text is in English, like all values that a filter compares.
    pub fn state(&self) -> String {
        let counts = [(self.missing, "missing"), (self.changed, "changed"), (self.new, "new")];
        let describe = |(count, word): (u64, &str)| {
            if self.keys.is_prefix { format!("{} {word}", format::count(count)) } else { word.to_owned() }
        };
        let parts: Vec<String> = counts.into_iter().filter(|(count, _)| *count > 0).map(describe).collect();
        if parts.is_empty() { "same".to_owned() } else { parts.join(", ") }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupBrowser {
    pub backup: Option<Arc<Backup>>,
    pub section: Section,
    pub folder: String,
    /// The folder whose keys are read from the cluster for the comparison: the open folder, or one that contains it.
    pub live_folder: String,
    pub live: Option<Arc<Entries>>,
    pub rows: Vec<BackupRow>,
    pub table: TableState<String>,
    /// Whether `rows` lists the entries of all levels below the folder, as it does while a filter is active. `None` if
    /// `rows` is outdated.
    is_deep: Option<bool>,
}

impl BackupBrowser {
    pub fn selected(&self) -> Option<&BackupRow> {
        self.rows.get(self.table.selected()?)
    }

    pub fn open(&mut self, folder: String) {
        let is_compared = self.live.is_some() && folder.starts_with(&self.live_folder);
        if !is_compared && self.section == Section::Keys {
            self.live = None;
            self.live_folder.clone_from(&folder);
        }
        self.folder = folder;
        self.table = TableState::default();
        self.is_deep = None;
    }

    /// Opens the folder above and selects the one that was left. Returns whether there is one.
    pub fn up(&mut self) -> bool {
        let left = Selection::prefix(&self.folder);
        if left.name.is_empty() {
            return false;
        }
        self.open(left.parent().name);
        self.table.list.selected = Some(left.name);
        true
    }

    pub fn next_section(&mut self) {
        let section = match self.section {
            Section::Keys => Section::Services,
            Section::Services => Section::Tokens,
            Section::Tokens => Section::Keys,
        };
        *self = Self { backup: self.backup.take(), section, ..Self::default() };
    }

    pub fn set_live(&mut self, live: Option<Entries>) {
        self.live = live.map(Arc::new);
        self.is_deep = None;
        self.table.invalidate();
    }

    pub fn refresh_rows(&mut self) {
        let is_deep = self.table.settings.filter.is_active();
        if self.is_deep == Some(is_deep) {
            return;
        }
        let Some(backup) = &self.backup else { return };
        let saved = backup.entries(self.section);
        let live = self.live.as_deref().unwrap_or(saved);
        let only_live = with_prefix(live, &self.folder).filter(|(name, _)| !saved.contains_key(*name));
        let mut rows = BTreeMap::new();
        for (name, entry) in with_prefix(saved, &self.folder).chain(only_live) {
            let slash = if is_deep { None } else { name[self.folder.len()..].find('/') };
            let row_name = slash.map_or(name.as_str(), |at| &name[..=self.folder.len() + at]);
            let row = rows.entry(row_name).or_insert_with(|| BackupRow {
                keys: Selection { name: row_name.to_owned(), is_prefix: slash.is_some() },
                description: entry.description.clone(),
                ..BackupRow::default()
            });
            row.count += u64::from(saved.contains_key(name));
            match (saved.get(name), live.get(name)) {
                (Some(saved), Some(live)) => row.changed += u64::from(!saved.has_content_of(live)),
                (Some(_), None) => row.missing += 1,
                (None, _) => row.new += 1,
            }
        }
        self.rows = rows.into_values().collect();
        self.is_deep = Some(is_deep);
        self.table.invalidate();
    }

    pub fn origin(&self) -> Option<Origin> {
        Some(Origin::Backup { backup: self.backup.clone()?, keys: self.selected()?.keys.clone() })
    }

    /// The change from the cluster's entry to that of the backup.
    pub fn comparison(&self) -> Option<Comparison> {
        let row = self.selected()?;
        let name = row.keys.name.clone();
        if row.keys.is_prefix {
            let notes = vec![t!("a folder: enter opens it").to_owned()];
            return Some(Comparison { name, notes, ..Comparison::default() });
        }
        let saved = self.backup.as_ref()?.entries(self.section).get(&name);
        let live = self.live.as_ref().and_then(|live| live.get(&name));
        let notes = [
            (row.missing > 0, t!("only the backup has it")),
            (row.new > 0, t!("only the cluster has it")),
            (row.changed > 0, t!("- in the cluster, + in the backup")),
            (live.is_some_and(|live| live.is_locked), t!("a session has locked it in the cluster")),
        ];
        let notes = notes.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect();
        let content = |entry: &Entry| Content { value: entry.value.clone(), flags: entry.flags };
        Some(Comparison { name, notes, before: saved.and(live).map(content), after: saved.or(live).map(content) })
    }
}
