//! The key-value store, one folder at a time, and the value of the selected key.
//!
//! Never part of the history or of a recording: values may be secrets.

pub mod application;
pub mod backup_browser;
pub mod diff;
pub mod value_text;
pub mod versions;

use std::collections::BTreeSet;
use std::sync::Arc;

use shared_api::kv::KvPair;
use shared_cluster::locks::{self, LockChangeKind, LockLog};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;
use shared_values::key_value::ValueFormat;
use shared_values::review::{Change, Remark};
use shared_values::secret::Hidden;

use self::application::Application;
use self::backup_browser::BackupBrowser;
use self::diff::Diff;
use self::versions::KeyHistory;
use crate::messages::key_plan::Record;
use crate::messages::key_query::Query;
use crate::messages::{Effect, KeyWatch};
use crate::table::table_state::TableState;

/// The most names that are kept of one folder.
pub const NAMES_MAX: usize = 100_000;
/// The largest value of a key. Consul: larger values are refused with status 413.
pub const VALUE_MAX: usize = 512 * 1024;

/// A key with its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    pub key: String,
    pub value: Vec<u8>,
    pub hidden: Hidden,
    pub flags: u64,
    pub session: Option<String>,
    pub create_index: u64,
    /// Index of the last change, for check-and-set.
    pub modify_index: u64,
}

impl KeyValue {
    fn new(pair: KvPair) -> Self {
        Self {
            hidden: Hidden::of(&pair.key, &pair.value),
            value: pair.value.into(),
            key: pair.key,
            flags: pair.flags,
            session: pair.session,
            create_index: pair.create_index,
            modify_index: pair.modify_index,
        }
    }
}

/// The session that holds a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holder {
    /// The name of the session, which may be empty.
    pub name: String,
    pub node: String,
}

/// A change that the operator wrote in the editor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    pub key: String,
    pub text: String,
    /// The value that was edited.
    pub original: String,
    /// Index at which the value was read; 0 for a new key.
    pub index: u64,
    pub flags: u64,
    /// The warnings of the review of the edited text.
    pub warnings: Vec<Remark>,
}

impl Draft {
    pub(crate) fn change(&self) -> Change<'_> {
        let before = (self.index != 0).then_some(self.original.as_bytes());
        Change { key: &self.key, before, after: self.text.as_bytes() }
    }
}

/// The last query for a history or a backup.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub query: Query,
    pub answered_at: Option<WallTime>,
    pub failure: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyValues {
    /// The folder on screen: empty for the root, otherwise with a `/` at its end.
    pub folder: String,
    /// Whether the names of the folder were received.
    pub known: bool,
    /// Full names, sorted. Those of folders end with `/`.
    names: Vec<String>,
    /// Number of names in the folder, of which at most [`NAMES_MAX`] are kept.
    pub total: usize,
    pub table: TableState<String>,
    /// The selected key's value; `None` until received.
    pub value: Option<KeyValue>,
    /// Whether the selected key was deleted.
    pub is_deleted: bool,
    /// The ID of the last session whose details were requested, with its details; these are `None` if the session had
    /// ended.
    holder: Option<(String, Option<Holder>)>,
    /// The key whose secret value the user has uncovered.
    pub revealed: Option<String>,
    pub locks: LockLog,
    pub format: ValueFormat,
    /// First visible line of the value.
    pub value_top: usize,
    /// The value as wrapped lines, and the width, format and hidden part for which they were made.
    lines: (Vec<String>, Option<(u16, ValueFormat, Hidden)>),
    /// Text that is in the editor, or was not written yet.
    pub draft: Option<Draft>,
    /// The record of the last write that was sent. When the write succeeds, the record moves to `undo`.
    pub attempted: Option<Record>,
    pub undo: Option<Arc<Record>>,
    pub(crate) application: Option<Application>,
    /// The effect that quits or opens another cluster. It was held back until the running plan stopped, and is now due.
    pub(crate) due_exit: Option<Effect>,
    pub history: KeyHistory,
    pub browser: BackupBrowser,
    pub diff: Diff,
    pub reading: Option<Reading>,
}

impl KeyValues {
    /// Opens a folder. `selected` is the name to select in it.
    pub fn open(&mut self, folder: &str, selected: Option<String>) {
        folder.clone_into(&mut self.folder);
        (self.names, self.known, self.total) = (Vec::new(), false, 0);
        self.table.settings.filter.wipe();
        self.table.settings.filter.open = false;
        self.table.list.selected = selected;
        self.table.list.at = 0;
        self.table.invalidate();
        self.forget_value();
    }

    /// Opens the folder above and selects the one that was left. Returns whether there is one.
    pub fn up(&mut self) -> bool {
        let Some(inner) = self.folder.strip_suffix('/') else { return false };
        let folder = inner.rfind('/').map_or(0, |at| at + 1);
        let left = self.folder.clone();
        let above = self.folder[..folder].to_owned();
        self.open(&above, Some(left));
        true
    }

    pub fn set_names(&mut self, folder: &str, mut names: Vec<String>) {
        if folder != self.folder {
            return;
        }
        // Consul: a key with the folder's own name is listed too, and is dropped here.
        names.retain(|name| name != folder);
        // A listing of all levels has only keys, so the folders are derived from their names.
        let inner = names.iter().flat_map(|name| name.match_indices('/').map(move |(at, _)| &name[..=at]));
        let folders: BTreeSet<String> = inner.filter(|inner| inner.len() > folder.len()).map(str::to_owned).collect();
        names.retain(|name| !name.ends_with('/'));
        names.extend(folders);
        self.total = names.len();
        names.truncate(NAMES_MAX);
        names.sort_unstable();
        (self.names, self.known) = (names, true);
        self.table.invalidate();
    }

    pub fn set_value(&mut self, key: &str, pair: Option<KvPair>) {
        if self.selected_key() != Some(key) {
            return;
        }
        self.is_deleted = pair.is_none();
        self.value = pair.map(KeyValue::new);
        self.lines.1 = None;
    }

    pub fn set_holder(&mut self, id: String, holder: Option<Holder>) {
        self.holder = Some((id, holder));
    }

    /// The name and node of a session, if they were received.
    fn holder(&self, id: &str) -> Option<&Holder> {
        self.holder.as_ref().filter(|(known, _)| known == id)?.1.as_ref()
    }

    /// The holder of the selected key or, if nobody holds it, why the last holder lost it.
    pub fn lock(&self, now: WallTime, utc_offset_s: i32) -> Option<(Mark, String)> {
        let KeyValue { key, session, .. } = self.value.as_ref()?;
        let when = |at| format::when(at, now, utc_offset_s);
        let Some(id) = session else {
            let change = self.locks.last(key)?;
            let mark = if matches!(change.kind, LockChangeKind::Lost { .. }) { Mark::Warning } else { Mark::Quiet };
            return Some((mark, format!("{}, {}", change.loss()?, when(change.at))));
        };
        let since = self.locks.held_since(key, id).map_or(String::new(), |at| t!(" since {time}", time = when(at)));
        Some((
            Mark::Good,
            match self.holder(id) {
                Some(Holder { name, node }) => {
                    let holder = locks::holder(id, name, node);
                    let id = if name.is_empty() { "" } else { id };
                    t!("locked by {holder}{since}  {id}", holder, since, id).trim_end().to_owned()
                }
                None => t!("locked by session {id}{since}", id, since),
            },
        ))
    }

    /// Forgets the change that could be undone. An undo must not write the values of one cluster into another.
    pub(crate) fn forget_undo(&mut self) {
        self.attempted = None;
        self.undo = None;
        self.application = None;
    }

    fn forget_value(&mut self) {
        (self.value, self.is_deleted, self.value_top) = (None, false, 0);
        self.lines = (Vec::new(), None);
    }

    /// Full names of the keys and folders in this folder, sorted.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The selected key or folder.
    pub fn selected(&self) -> Option<&str> {
        self.names.get(self.table.selected()?).map(String::as_str)
    }

    pub fn selected_key(&self) -> Option<&str> {
        self.selected().filter(|name| !name.ends_with('/'))
    }

    pub fn selected_folder(&self) -> Option<&str> {
        self.selected().filter(|name| name.ends_with('/'))
    }

    /// The name of a key or folder, relative to the open folder.
    /// Forgets the value if another key is selected.
    pub fn follow_selection(&mut self) {
        if self.value.as_ref().is_some_and(|value| Some(value.key.as_str()) != self.selected_key())
            || self.is_deleted && self.selected_key().is_none()
        {
            self.forget_value();
        }
    }

    pub(crate) fn is_revealed(&self, key: &str) -> bool {
        self.revealed.as_deref() == Some(key)
    }

    /// Wraps the value for a pane of this size. Does nothing if the lines would be the same.
    pub fn wrap_value(&mut self, columns: u16, page: usize) {
        let unrevealed = self.value.as_ref().filter(|value| !self.is_revealed(&value.key));
        let hidden = unrevealed.map_or(Hidden::Nothing, |value| value.hidden);
        let made_for = Some((columns, self.format, hidden));
        if self.lines.1 != made_for {
            let value = self.value.as_ref().map_or(&[][..], |value| &value.value);
            self.lines = (value_text::lines(value, self.format, hidden, columns.into()), made_for);
        }
        self.value_top = self.value_top.min(self.lines.0.len().saturating_sub(page.max(1)));
    }

    pub fn lines(&self) -> &[String] {
        &self.lines.0
    }

    pub fn read_failure(&self) -> Option<&str> {
        self.reading.as_ref()?.failure.as_deref()
    }

    /// The data that the screen needs.
    pub fn watch(&self) -> KeyWatch {
        let holder = self.value.as_ref().and_then(|value| value.session.clone());
        let is_known = |id: &String| self.holder.as_ref().is_some_and(|(known, _)| known == id);
        KeyWatch {
            folder: self.folder.clone(),
            is_deep: self.table.settings.filter.is_active(),
            key: self.selected_key().map(str::to_owned),
            session: holder.filter(|id| !is_known(id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refresh(keys: &mut KeyValues) {
        let KeyValues { names, table, .. } = keys;
        table.set_order((0..names.len()).collect());
        table.reconcile(10, |at, name| names[at] == *name, |at| names.get(at).cloned());
        keys.follow_selection();
    }

    fn store(folder: &str, names: &[&str]) -> KeyValues {
        let mut keys = KeyValues::default();
        keys.open(folder, None);
        keys.set_names(folder, names.iter().map(|name| (*name).to_owned()).collect());
        refresh(&mut keys);
        keys
    }

    fn pair(key: &str, value: &str, modify_index: u64) -> KvPair {
        let value = value.to_owned().into();
        KvPair { lock_index: 0, key: key.into(), flags: 0, value, session: None, create_index: 1, modify_index }
    }

    #[test]
    fn leaving_a_folder_selects_it_in_the_one_above() {
        let mut keys = store("a/b/", &["a/b/", "a/b/c"]);
        assert_eq!((keys.total, keys.selected()), (1, Some("a/b/c")), "a folder does not contain itself");
        assert!(keys.up());
        assert_eq!((keys.folder.as_str(), keys.known), ("a/", false));
        keys.set_names("a/", vec!["a/x".into(), "a/b/".into(), "a/a".into()]);
        refresh(&mut keys);
        assert_eq!(keys.selected_folder(), Some("a/b/"));
        assert!(keys.up());
        assert!(!keys.up(), "the root has no folder above");
    }

    #[test]
    fn late_responses_for_another_folder_or_key_are_ignored() {
        let mut keys = store("", &["a", "b"]);
        keys.set_value("b", Some(pair("b", "late", 7)));
        assert_eq!(keys.value, None);
        keys.set_value("a", Some(pair("a", "now", 8)));
        assert_eq!(keys.value.as_ref().map(|value| value.value.as_slice()), Some(&b"now"[..]));
        keys.set_names("other/", vec!["other/x".into()]);
        assert_eq!(keys.selected(), Some("a"));
        keys.table.list.selected = Some("b".into());
        refresh(&mut keys);
        assert_eq!(keys.value, None, "the value of another key is not shown");
    }
}
