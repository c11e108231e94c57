//! PURE: folds the entries of a sketch into one row for each caller, with the common prefix of its subjects.
//!
//! Programs often share an address and a token, so a name or prefix that dominates a caller gets a row of its own.

use std::collections::BinaryHeap;

use super::sketch::{Amount, Entry, Label};

/// A name or prefix gets a row of its own if it has at least this share of its caller's weight.
const SUBJECT_SHARE: f64 = 0.4;
/// If a source uses more tokens than this for one operation, all tokens that stay below [`TOKEN_SHARE`] share one row.
const TOKENS_MAX: usize = 16;
const TOKEN_SHARE: f64 = 0.1;
const SEPARATORS: &[u8] = b"/-_.:";

/// Returns the rows in no particular order. Each entry is in exactly one.
pub(super) fn rows(entries: &[Entry]) -> Vec<Entry> {
    let mut entries = sorted(entries);
    entries.chunk_by_mut(is_same_operation).for_each(pool_light_tokens);
    let kind = |entry: &Entry| entry.label.subject.as_ref().map(|subject| subject.kind);
    let mut rows = Vec::new();
    for caller in sorted(&entries).chunk_by(|a, b| is_same_caller(a, b) && kind(a) == kind(b)) {
        let mut rest = Vec::new();
        split(caller, 0, Amount::of(caller).weight() * SUBJECT_SHARE, &mut rows, &mut rest);
        rows.extend(fold(&rest));
    }
    rows
}

/// Sorts the entries by a heap, which adds far less code to the program than `sort`.
fn sorted(entries: &[Entry]) -> Vec<Entry> {
    let order: BinaryHeap<(&Label, usize)> = entries.iter().map(|entry| &entry.label).zip(0..).collect();
    order.into_sorted_vec().into_iter().map(|(_, at)| entries[at].clone()).collect()
}

fn is_same_operation(a: &Entry, b: &Entry) -> bool {
    a.label.source == b.label.source && a.label.operation == b.label.operation
}

fn is_same_caller(a: &Entry, b: &Entry) -> bool {
    is_same_operation(a, b) && a.label.secret == b.label.secret
}

fn pool_light_tokens(entries: &mut [Entry]) {
    if entries.chunk_by(is_same_caller).count() <= TOKENS_MAX {
        return;
    }
    let heavy = Amount::of(entries).weight() * TOKEN_SHARE;
    for entry in entries.chunk_by_mut(is_same_caller).filter(|it| Amount::of(it).weight() < heavy).flatten() {
        entry.label.secret = None;
    }
}

/// Makes a row of each longest prefix whose weight reaches `heavy`, and leaves the other entries in `rest`. The names
/// are sorted, and agree in their first `depth` bytes.
fn split(entries: &[Entry], depth: usize, heavy: f64, rows: &mut Vec<Entry>, rest: &mut Vec<Entry>) {
    let mut light = Vec::new();
    for group in entries.chunk_by(|a, b| segment(a, depth) == segment(b, depth)) {
        let length = segment(&group[0], depth).len();
        if Amount::of(group).weight() < heavy {
            light.extend_from_slice(group);
        } else if length == 0 {
            rows.extend(fold(group));
        } else {
            split(group, depth + length, heavy, rows, &mut light);
        }
    }
    if Amount::of(&light).weight() < heavy { rest.append(&mut light) } else { rows.extend(fold(&light)) }
}

/// The separator, number or word at `depth`. Empty at the end of the name.
fn segment(entry: &Entry, depth: usize) -> &[u8] {
    let class = |byte: &u8| (byte.is_ascii_digit(), SEPARATORS.contains(byte));
    name(entry).as_bytes()[depth..].chunk_by(|a, b| class(a) == class(b)).next().unwrap_or_default()
}

fn name(entry: &Entry) -> &str {
    entry.label.subject.as_ref().map_or("", |subject| &subject.name)
}

fn fold(entries: &[Entry]) -> Option<Entry> {
    let mut label = entries.first()?.label.clone();
    if let Some(subject) = &mut label.subject {
        let common = |entry| name(entry).bytes().zip(subject.name.bytes()).take_while(|(a, b)| a == b).count();
        let length = entries.iter().map(common).min()?;
        subject.is_prefix |= entries.iter().any(|entry| entry.label.subject.as_ref() != Some(subject));
        subject.name = super::cut(&subject.name, length).into();
    }
    Some(Entry { label, amount: Amount::of(entries) })
}
