//! Finds keys in the table by path, and the known key that is most similar to an unknown one.

use super::key::Key;
use super::table::KEYS;

/// The entry that a path in a configuration file refers to.
pub(super) enum Entry {
    Key(&'static Key),
    /// A block such as `ports`, which holds keys.
    Block,
    Unknown,
}

/// Looks up a path as written in a file. Consul: letter case is ignored.
pub(super) fn find(path: &str) -> Entry {
    let lower = path.to_lowercase();
    if let Some(key) = key(&lower) {
        return Entry::Key(key);
    }
    let is_below = |key: &Key| key.path.strip_prefix(lower.as_str()).is_some_and(|rest| rest.starts_with('.'));
    if KEYS.iter().any(is_below) { Entry::Block } else { Entry::Unknown }
}

/// The row with exactly this path.
pub(super) fn key(path: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.path == path)
}

/// The known key that is most similar to an unknown one, for `did you mean`.
pub(super) fn nearest(path: &str) -> Option<&'static str> {
    let lower = path.to_lowercase().replace('-', "_");
    // The RPC port of commands before Consul 0.8 has no successor.
    if matches!(lower.as_str(), "ports.rpc" | "addresses.rpc") {
        return None;
    }
    let without_underscores = lower.replace('_', "");
    let score = |key: &'static str| match (lower.rsplit_once('.'), key.rsplit_once('.')) {
        _ if key.replace('_', "") == without_underscores => 1.0,
        // Within one block, compare only the last part of the paths: the common prefix would make all keys of the block
        // look similar.
        (Some((block, name)), Some((key_block, key_name))) if block == key_block => {
            strsim::jaro_winkler(name, key_name)
        }
        (None, Some((key_block, key_name))) => {
            let by_name = strsim::jaro_winkler(&lower, key_name) - 0.04;
            if lower.len() > key_block.len() { by_name.max(strsim::jaro_winkler(&lower, key)) } else { by_name }
        }
        _ => strsim::jaro_winkler(&lower, key),
    };
    most_similar(KEYS.iter().map(|key| (key.path, score(key.path))))
}

/// The name with the highest score (0 to 1), or None when even that one is too different.
pub(super) fn most_similar(scored: impl Iterator<Item = (&'static str, f64)>) -> Option<&'static str> {
    let (name, best) = scored.max_by(|a, b| a.1.total_cmp(&b.1).then(b.0.cmp(a.0)))?;
    (best >= 0.88).then_some(name)
}
