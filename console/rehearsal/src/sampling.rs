//! Bounds the load on the cluster: samples of long lists, and batches of keys.

use crate::diff::Shape;
use crate::outcome::Topic;
use crate::query::Query;

pub(crate) const KEYS: Shape = Shape::List(&["Key"]);

/// Takes up to `count` items, evenly spread.
pub(crate) fn spread<T>(all: &[T], count: usize) -> impl Iterator<Item = &T> {
    let count = count.min(all.len());
    (0..count).map(move |at| &all[at * all.len() / count])
}

/// Whether a path reaches the agent's handler unchanged. Agents normalize some segments, and refuse unprintable
/// characters.
pub(crate) fn is_addressable(path: &str) -> bool {
    let is_unprintable = |c: char| shared_text::format::is_unsafe(c) || (c.is_whitespace() && c != ' ');
    !path.contains("//") && !path.contains(is_unprintable) && path.split('/').all(|it| !matches!(it, "." | ".."))
}

/// Returns queries that read each key once, and at most `bytes_max` each. `keys` are sorted, and have their sizes.
pub(crate) fn key_batches(keys: &[(&str, usize)], bytes_max: usize) -> Vec<Query> {
    let mut queries = Vec::new();
    let mut pending = vec![("", keys)];
    while let Some((prefix, mut keys)) = pending.pop() {
        let query = Query::get(Topic::Keys, format!("kv/{prefix}"), KEYS);
        let is_small = keys.len() <= 1 || keys.iter().map(|(_, bytes)| bytes).sum::<usize>() <= bytes_max;
        // Split further if the prefix ends in a dot or a space: agents refuse a final segment that is only a dot, and
        // Consul 1.22 a final space. A longer prefix can be read.
        if is_small && !prefix.ends_with(|last: char| last == '.' || last.is_whitespace()) {
            queries.push(query.with("recurse", ""));
            continue;
        }
        while let Some((key, _)) = keys.first() {
            let Some(next) = key[prefix.len()..].chars().next() else {
                queries.push(query.clone());
                keys = &keys[1..];
                continue;
            };
            let longer = &key[..prefix.len() + next.len_utf8()];
            let (below, rest) = keys.split_at(keys.partition_point(|(key, _)| key.starts_with(longer)));
            pending.push((longer, below));
            keys = rest;
        }
    }
    queries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(keys: &[&str], expected: &[&str]) {
        let keys: Vec<_> = keys.iter().map(|key| (*key, 1)).collect();
        let mut targets: Vec<_> = key_batches(&keys, 2).iter().map(|it| it.target().replace("/v1/kv/", "")).collect();
        targets.sort();
        assert_eq!(targets, expected);
    }

    #[test]
    fn batches_cover_each_key_once() {
        check(&[], &["?recurse"]);
        check(&["a", "b"], &["?recurse"]);
        check(&["a", "a/1", "a/2", "ü"], &["%C3%BC?recurse", "a", "a/?recurse"]);
        check(&["a b/1", "a b/2", "a/1"], &["a%20b?recurse", "a/?recurse"]);
        check(&["a/.lock", "a/x1", "a/x2"], &["a/.l?recurse", "a/x?recurse"]);
    }

    #[test]
    fn a_sample_spans_the_list() {
        assert_eq!(spread(&[1, 2, 3, 4, 5, 6], 3).collect::<Vec<_>>(), [&1, &3, &5]);
        assert_eq!(spread(&[1], 3).count(), 1);
        assert_eq!(spread::<u8>(&[], 3).count(), 0);
    }
}
