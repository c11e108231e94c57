//! Checks linearizability of the clients' operations. The order of the writes is known from their log indexes, so it is
//! enough to compare them with real time. Pure.

use std::collections::BTreeMap;

use agent_store::command::Outcome;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    Set(Vec<u8>),
    /// Writes the value if the key has this modify index.
    Cas(Vec<u8>, u64),
    /// A consistent read.
    Read,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpResult {
    /// Applied at this index with this result.
    Wrote(u64, Outcome),
    /// Modify index and value; 0 if the key does not exist.
    Saw(u64, Vec<u8>),
    /// Not executed.
    Refused,
    Unknown,
}

#[derive(Clone, Debug)]
pub(crate) struct Op {
    pub(crate) key: String,
    pub(crate) act: Act,
    /// Sequence number, shared by all beginnings and ends.
    pub(crate) start: u64,
    /// The sequence number of the operation's end; `u64::MAX` while its outcome is unknown.
    pub(crate) end: u64,
    pub(crate) result: OpResult,
}

impl Op {
    /// Returns the operation's position in the history: the index of a write, or the modify index that a read returned.
    pub(crate) fn place(&self) -> Option<u64> {
        match &self.result {
            OpResult::Wrote(index, _) | OpResult::Saw(index, _) => Some(*index),
            OpResult::Refused | OpResult::Unknown => None,
        }
    }

    fn is_read(&self) -> bool {
        self.act == Act::Read
    }
}

/// The writes of a key, sorted by index.
pub(crate) type Versions = Vec<(u64, Vec<u8>)>;

/// Returns all violations, given the writes of each key.
pub(crate) fn order(ops: &[Op], versions: &BTreeMap<String, Versions>) -> Vec<String> {
    let mut keys: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    for op in ops.iter().filter(|op| op.place().is_some()) {
        keys.entry(&op.key).or_default().push(op);
    }
    let none = Vec::new();
    let mut violations = Vec::new();
    for (key, ops) in keys {
        let versions = versions.get(key).unwrap_or(&none);
        violations.extend(ops.iter().filter_map(|op| unwritten_value(op, versions)));
        violations.extend(of_key(ops, versions));
    }
    let early: BTreeMap<&[u8], u64> = ops
        .iter()
        .filter_map(|op| match &op.act {
            Act::Set(value) | Act::Cas(value, _) => Some((value.as_slice(), op.start)),
            Act::Read => None,
        })
        .collect();
    violations.extend(ops.iter().filter_map(|op| match &op.result {
        OpResult::Saw(index, value)
            if *index > 0 && early.get(value.as_slice()).is_none_or(|start| *start > op.end) =>
        {
            Some(format!("a read of {} saw entry {index} before anybody wrote it", op.key))
        }
        _ => None,
    }));
    violations
}

/// Finds a read of a value that was never written.
fn unwritten_value(op: &Op, versions: &[(u64, Vec<u8>)]) -> Option<String> {
    let OpResult::Saw(index, value) = &op.result else { return None };
    let is_real = *index == 0 || versions.iter().any(|version| version.0 == *index && version.1 == *value);
    (!is_real).then(|| format!("a read of {} saw {} as entry {index}, which never was", op.key, text(value)))
}

/// Checks one key: operations that ended before another one began must precede it. A write without an effect counts at
/// its index too, since it read the key.
fn of_key(ops: Vec<&Op>, versions: &[(u64, Vec<u8>)]) -> Vec<String> {
    let mut ended = ops.clone();
    ended.sort_by_key(|op| op.end);
    let mut began = ops;
    began.sort_by_key(|op| op.start);
    let mut at = 0_usize;
    let mut last: Option<&Op> = None;
    let mut violations = Vec::new();
    for op in began {
        while let Some(done) = ended.get(at).filter(|done| done.end < op.start) {
            if last.is_none_or(|last| last.place() < done.place()) {
                last = Some(done);
            }
            at += 1;
        }
        let (Some(last), Some(place)) = (last, op.place()) else { continue };
        let before = last.place().unwrap_or_default();
        // A read returns the latest version; writes without an effect create none.
        let before = if op.is_read() { newest(versions, before) } else { before };
        if place < before {
            let what = if op.is_read() { "a consistent read" } else { "a write" };
            let key = &op.key;
            violations
                .push(format!("{what} of {key} took effect at entry {place} after entry {before} had been answered"));
        }
    }
    violations
}

/// Returns the latest version up to an index.
fn newest(versions: &[(u64, Vec<u8>)], entry: u64) -> u64 {
    versions.iter().map(|version| version.0).take_while(|index| *index <= entry).last().unwrap_or_default()
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(start: u64, end: u64, index: u64) -> Op {
        let value = index.to_string().into_bytes();
        Op { key: "k".into(), act: Act::Set(value), start, end, result: OpResult::Wrote(index, Outcome::Done) }
    }

    fn read(start: u64, end: u64, index: u64) -> Op {
        let value = if index == 0 { Vec::new() } else { index.to_string().into_bytes() };
        Op { key: "k".into(), act: Act::Read, start, end, result: OpResult::Saw(index, value) }
    }

    #[track_caller]
    fn check(ops: &[Op], expected: usize) {
        let versions = [5, 7, 9].map(|index: u64| (index, index.to_string().into_bytes())).to_vec();
        let found = order(ops, &BTreeMap::from([("k".to_owned(), versions)]));
        assert_eq!(found.len(), expected, "{found:?}");
    }

    #[test]
    fn a_history_agrees_with_real_time_or_is_told() {
        check(&[write(1, 2, 5), read(3, 4, 5), write(5, 8, 7), read(6, 7, 7)], 0);
        check(&[write(1, 2, 5), write(3, 9, 7), read(4, 5, 7), read(6, 7, 5)], 1);
        check(&[write(1, 2, 5), read(3, 4, 0)], 1);
        check(&[write(1, 8, 5), read(2, 3, 0), read(4, 5, 5)], 0);
        check(&[write(1, 2, 7), write(3, 4, 5)], 1);
        check(&[write(1, 2, 5), read(3, 4, 6)], 2);
        check(&[read(1, 2, 5), write(3, 4, 5)], 1);
    }

    #[test]
    fn a_write_that_changed_nothing_makes_no_version() {
        let mut failed = write(3, 4, 6);
        failed.result = OpResult::Wrote(6, Outcome::Cas(false));
        check(&[write(1, 2, 5), failed, read(5, 6, 5)], 0);
    }
}
