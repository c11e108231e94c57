//! The settings that files and flags make: each key's value and where it was set.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde_json::Value;

use super::files::SECURE_FILE;
use super::key::Key;
use super::lookup;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Setting {
    pub value: Value,
    /// Where the value was set: a flag, or a file and line. A list has one source for each of its entries.
    pub sources: Vec<String>,
}

impl Setting {
    pub(super) fn is_from_secure_init(&self) -> bool {
        self.is_from(SECURE_FILE)
    }

    pub(super) fn is_from(&self, name: &str) -> bool {
        self.source().rsplit_once(':').is_some_and(|(file, _line)| Path::new(file).ends_with(name))
    }

    /// The sources as one text.
    pub(super) fn source(&self) -> String {
        let mut sources = self.sources.clone();
        sources.dedup();
        sources.join(", ")
    }
}

/// All keys that are set, by path. `Debug` hides the values, because some are secrets.
#[derive(Clone, Default)]
pub struct Settings {
    current: BTreeMap<&'static str, Setting>,
    /// Values that a later source has replaced.
    replaced: Vec<(&'static str, Setting)>,
    /// `KEY (FILE:LINE)` of each number that has lost its fraction.
    pub(super) truncated: Vec<String>,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.current.keys()).finish()
    }
}

impl Settings {
    /// The value of a key as it was written.
    pub fn value(&self, path: &str) -> Option<&Value> {
        self.get(path).map(|setting| &setting.value)
    }

    /// Whether the key has its value from a file that the command `secure init` wrote.
    pub fn is_from_secure_init(&self, path: &str) -> bool {
        self.get(path).is_some_and(Setting::is_from_secure_init)
    }

    pub(super) fn replaced(&self) -> impl Iterator<Item = (&'static str, &Setting)> {
        self.replaced.iter().map(|(path, setting)| (*path, setting))
    }

    pub(super) fn get(&self, path: &str) -> Option<&Setting> {
        self.current.get(path)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&'static str, &Setting)> {
        self.current.iter().map(|(path, setting)| (*path, setting))
    }

    /// Keys that are set, with their rows of the table.
    pub(super) fn keys(&self) -> impl Iterator<Item = (&'static Key, &Setting)> {
        self.iter().filter_map(|(path, setting)| Some((lookup::key(path)?, setting)))
    }

    /// Merges a later source over earlier ones: lists are concatenated, maps are merged, other values are replaced.
    pub(super) fn merge(&mut self, key: &'static Key, value: Value, source: &str) {
        let entries = value.as_array().map_or(1, |list| list.len().max(1));
        self.merge_setting(key, Setting { value, sources: vec![source.to_owned(); entries] });
    }

    fn merge_setting(&mut self, key: &'static Key, later: Setting) {
        let Some(before) = self.current.get_mut(key.path) else {
            self.current.insert(key.path, later);
            return;
        };
        match (&mut before.value, later.value) {
            (Value::Array(list), Value::Array(more)) => {
                // An earlier empty list has a source but no entry. Drop that source, so that sources and entries stay
                // aligned.
                before.sources.truncate(list.len());
                list.extend(more);
            }
            (Value::Object(map), Value::Object(more)) => map.extend(more),
            (old, value) => {
                let value = std::mem::replace(old, value);
                self.replaced.push((key.path, Setting { value, sources: std::mem::take(&mut before.sources) }));
            }
        }
        before.sources.extend(later.sources);
    }

    /// Merges the flags over the files. Consul: a list from flags comes before that from files.
    pub(super) fn merge_flags(&mut self, flags: &Self) {
        for (key, flag) in flags.keys() {
            let from_files = if flag.value.is_array() { self.current.remove(key.path) } else { None };
            for setting in std::iter::once(flag.clone()).chain(from_files) {
                self.merge_setting(key, setting);
            }
        }
    }

    /// Returns the keys whose values differ between these settings and `reloaded`, and that take effect only after a
    /// restart. A key that is set to its default counts as unset.
    pub fn pending_restart(&self, reloaded: &Self, is_dev: bool) -> Vec<&'static str> {
        let value = |settings: &Self, key: &Key| match settings.value(key.path) {
            None => key.default_value(is_dev).to_owned(),
            Some(Value::String(text)) => text.clone(),
            Some(Value::Array(list)) if list.is_empty() => String::new(),
            Some(other) => other.to_string(),
        };
        let mut pending: Vec<_> = (self.keys().chain(reloaded.keys()).map(|(key, _)| key))
            .filter(|key| !key.is_reloadable && value(self, key) != value(reloaded, key))
            .map(|key| key.path)
            .collect();
        pending.sort_unstable();
        pending.dedup();
        pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(values: &[(&str, Value)]) -> Settings {
        let mut settings = Settings::default();
        for (path, value) in values {
            settings.merge(lookup::key(path).expect(path), value.clone(), "a test");
        }
        settings
    }

    #[test]
    fn only_changed_keys_that_a_reload_cannot_apply_wait_for_a_restart() {
        let running = settings(&[("ports.http", 1.into()), ("log_level", "INFO".into())]);
        let reloaded = settings(&[
            ("ports.http", 2.into()),
            ("log_level", "TRACE".into()),
            ("datacenter", "dc1".into()),
            ("ports.dns", 8600.into()),
            ("retry_join", Value::Array(Vec::new())),
        ]);
        assert_eq!(running.pending_restart(&reloaded, false), ["ports.http"]);
        assert_eq!(running.pending_restart(&running, false), [""; 0]);
    }
}
