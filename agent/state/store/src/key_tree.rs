//! The entries of the key-value table, in a persistent B+ tree whose branches summarize their children.
//!
//! The summaries give the index and the size of a prefix, and remove it, in logarithmic time. Nodes are never merged,
//! only removed when they are empty; the height stays logarithmic in the number of insertions (Sen and Tarjan,
//! "Deletion without rebalancing in multiway search trees").

use std::ops::Range;
use std::sync::Arc;

use super::record::KvEntry;

/// The most items in a node of the tree. A write copies one node of each level, and a lookup searches one.
const ITEMS_MAX: usize = if cfg!(test) { 4 } else { 24 };

/// The keys in order. A clone is a view that never changes. A *position* is the rank of an entry among the keys.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyTree {
    root: Subtree,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) count: usize,
    /// The total length of the keys and values.
    pub(super) bytes: usize,
    /// The highest modify index.
    pub(super) index: u64,
}

#[derive(Clone, Debug, Default)]
struct Subtree {
    summary: Summary,
    node: Arc<Node>,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Vec<Arc<KvEntry>>),
    /// The children, each with the lower bound of its keys. The bound of the first child is never used.
    Branch(Vec<Child>),
}

type Child = (Arc<str>, Subtree);

impl KeyTree {
    pub(super) fn get(&self, key: &str) -> Option<&Arc<KvEntry>> {
        let mut node = &*self.root.node;
        loop {
            match node {
                Node::Branch(children) => node = &children[child_at(children, |bound| bound <= key)].1.node,
                Node::Leaf(entries) => return search(entries, key).ok().map(|at| &entries[at]),
            }
        }
    }

    pub(super) fn total(&self) -> Summary {
        self.root.summary
    }

    /// The positions of the keys that begin with `prefix`.
    pub(super) fn positions(&self, prefix: &str) -> Range<usize> {
        self.count_while(&|key| key < prefix)..self.count_while(&|key| key < prefix || key.starts_with(prefix))
    }

    pub(super) fn summary(&self, positions: Range<usize>) -> Summary {
        self.root.summary_of(positions)
    }

    pub(super) fn entries(&self, mut positions: Range<usize>) -> impl Iterator<Item = &Arc<KvEntry>> {
        let leaves = std::iter::from_fn(move || {
            let rest = self.rest_of_leaf(positions.start);
            let part = &rest[..rest.len().min(positions.len())];
            positions.start += part.len();
            (!part.is_empty()).then_some(part)
        });
        leaves.flatten()
    }

    /// A tree with only these entries, which shares its inner nodes with this one.
    pub(super) fn slice(&self, positions: Range<usize>) -> Self {
        let mut slice = self.clone();
        slice.remove_range(positions.end..self.total().count);
        slice.remove_range(0..positions.start);
        slice
    }

    /// The last entry whose key is not greater than `key`.
    pub(super) fn last_up_to(&self, key: &str) -> Option<&Arc<KvEntry>> {
        let position = self.count_while(&|other| other <= key).checked_sub(1)?;
        self.rest_of_leaf(position).first()
    }

    /// The longest prefix of `key` with which the key of an entry begins. Empty without entries.
    pub(super) fn longest_shared_prefix<'a>(&self, key: &'a str) -> &'a str {
        let position = self.count_while(&|other| other < key);
        let neighbours = self.entries(position.saturating_sub(1)..position + 1);
        neighbours.map(|entry| shared_prefix(key, &entry.key)).max().unwrap_or_default()
    }

    /// Inserts the entry, or replaces the entry that has the same key.
    pub(super) fn insert(&mut self, entry: Arc<KvEntry>) {
        if let Some(right) = self.root.insert(entry) {
            let left = (Arc::clone(&right.0), std::mem::take(&mut self.root));
            self.root = Subtree::new(Node::Branch(vec![left, right]));
        }
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Arc<KvEntry>> {
        let removed = Arc::clone(self.get(key)?);
        let position = self.count_while(&|other| other < key);
        self.remove_range(position..position + 1);
        Some(removed)
    }

    pub(super) fn remove_range(&mut self, positions: Range<usize>) {
        self.root.remove_range(positions);
        while let Node::Branch(children) = &*self.root.node
            && children.len() < 2
        {
            self.root = children.first().map(|(_, child)| child.clone()).unwrap_or_default();
        }
    }

    pub(super) fn assert_invariants(&self) {
        self.root.assert_summaries();
        let keys = || self.entries(0..usize::MAX).map(|entry| entry.key.as_str());
        assert!(keys().is_sorted_by(|one, next| one < next), "the keys are out of order");
        keys().for_each(|key| assert!(self.get(key).is_some(), "the bounds of the tree hide {key:?}"));
    }

    /// The number of keys for which `is_before` holds. It must hold for all keys up to some point in their order, and
    /// for none after it.
    fn count_while(&self, is_before: &dyn Fn(&str) -> bool) -> usize {
        let mut node = &*self.root.node;
        let mut count = 0;
        loop {
            match node {
                Node::Branch(children) => {
                    let at = child_at(children, is_before);
                    count += children[..at].iter().map(|(_, child)| child.summary.count).sum::<usize>();
                    node = &children[at].1.node;
                }
                Node::Leaf(entries) => return count + entries.partition_point(|entry| is_before(&entry.key)),
            }
        }
    }

    /// The entries from `position` to the end of its leaf. Empty behind the last entry.
    fn rest_of_leaf(&self, mut position: usize) -> &[Arc<KvEntry>] {
        let mut node = &*self.root.node;
        loop {
            let children = match node {
                Node::Leaf(entries) => return entries.get(position..).unwrap_or_default(),
                Node::Branch(children) => children,
            };
            let mut at = 0;
            while at + 1 < children.len() && position >= children[at].1.summary.count {
                position -= children[at].1.summary.count;
                at += 1;
            }
            node = &children[at].1.node;
        }
    }
}

/// Returns the longest common prefix of `key` and `other` that ends at a character boundary.
pub(super) fn shared_prefix<'a>(key: &'a str, other: &str) -> &'a str {
    let length = key.bytes().zip(other.bytes()).take_while(|(ours, theirs)| ours == theirs).count();
    &key[..key.floor_char_boundary(length)]
}

/// Compares the entries, not the shapes of the trees.
impl PartialEq for KeyTree {
    fn eq(&self, other: &Self) -> bool {
        self.entries(0..usize::MAX).eq(other.entries(0..usize::MAX))
    }
}

impl Subtree {
    fn new(node: Node) -> Self {
        Self { summary: node.summary(), node: Arc::new(node) }
    }

    fn assert_summaries(&self) {
        assert_eq!(self.summary, self.node.summary(), "a summary differs from its subtree");
        if let Node::Branch(children) = &*self.node {
            children.iter().for_each(|(_, child)| child.assert_summaries());
        }
    }

    fn summary_of(&self, mut positions: Range<usize>) -> Summary {
        if positions.is_empty() {
            return Summary::default();
        }
        if positions.len() == self.summary.count {
            return self.summary;
        }
        match &*self.node {
            Node::Leaf(entries) => Summary::sum(entries[positions].iter().map(|entry| Summary::of(entry))),
            Node::Branch(children) => Summary::sum(
                children.iter().map(|(_, child)| child.summary_of(take_part(&mut positions, child.summary.count))),
            ),
        }
    }

    /// Inserts or replaces an entry below this node. Returns the upper half if the node was split.
    fn insert(&mut self, entry: Arc<KvEntry>) -> Option<Child> {
        let node = Arc::make_mut(&mut self.node);
        let upper_half = match node {
            Node::Leaf(entries) => {
                match search(entries, &entry.key) {
                    Ok(at) => entries[at] = entry,
                    Err(at) => insert_exact(entries, at, entry),
                }
                split(entries).map(|half| (half[0].key.as_str().into(), Subtree::new(Node::Leaf(half))))
            }
            Node::Branch(children) => {
                let at = child_at(children, |bound| bound <= entry.key.as_str());
                if let Some(sibling) = children[at].1.insert(entry) {
                    insert_exact(children, at + 1, sibling);
                }
                split(children).map(|half| (Arc::clone(&half[0].0), Subtree::new(Node::Branch(half))))
            }
        };
        self.summary = node.summary();
        upper_half
    }

    fn remove_range(&mut self, mut positions: Range<usize>) {
        if positions.is_empty() {
            return;
        }
        let node = Arc::make_mut(&mut self.node);
        match node {
            Node::Leaf(entries) => drop(entries.drain(positions)),
            Node::Branch(children) => children.retain_mut(|(_, child)| {
                let part = take_part(&mut positions, child.summary.count);
                let stays = part.len() < child.summary.count;
                if stays {
                    child.remove_range(part);
                }
                stays
            }),
        }
        self.summary = node.summary();
    }
}

impl Default for Node {
    fn default() -> Self {
        Self::Leaf(Vec::new())
    }
}

impl Node {
    fn summary(&self) -> Summary {
        match self {
            Self::Leaf(entries) => Summary::sum(entries.iter().map(|entry| Summary::of(entry))),
            Self::Branch(children) => Summary::sum(children.iter().map(|(_, child)| child.summary)),
        }
    }
}

impl Summary {
    fn of(entry: &KvEntry) -> Self {
        Self { count: 1, bytes: entry.key.len() + entry.value.len(), index: entry.modify_index }
    }

    fn sum(parts: impl Iterator<Item = Self>) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            count: sum.count + part.count,
            bytes: sum.bytes + part.bytes,
            index: sum.index.max(part.index),
        })
    }
}

fn search(entries: &[Arc<KvEntry>], key: &str) -> Result<usize, usize> {
    entries.binary_search_by(|entry| entry.key.as_str().cmp(key))
}

/// Returns the position of the last child whose lower bound satisfies `accepts`, or 0 if there is none. `children` must
/// not be empty.
fn child_at(children: &[Child], accepts: impl Fn(&str) -> bool) -> usize {
    children[1..].partition_point(|(bound, _)| accepts(bound))
}

/// Splits a range of positions at the end of a child with `count` entries. Returns the part within that child, and
/// leaves the rest in `positions`, relative to the next child.
fn take_part(positions: &mut Range<usize>, count: usize) -> Range<usize> {
    let part = positions.start.min(count)..positions.end.min(count);
    *positions = positions.start - part.start..positions.end - part.end;
    part
}

/// Inserts an item and grows the vector by exactly one. `Vec` would double its capacity, which most nodes never use.
fn insert_exact<T>(items: &mut Vec<T>, at: usize, item: T) {
    items.reserve_exact(1);
    items.insert(at, item);
}

/// Takes the upper half of a node that is too large.
fn split<T>(items: &mut Vec<T>) -> Option<Vec<T>> {
    (items.len() > ITEMS_MAX).then(|| {
        let upper_half = items.split_off(items.len() / 2);
        items.shrink_to_fit();
        upper_half
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    type Model = BTreeMap<String, Arc<KvEntry>>;

    #[derive(Clone, Debug)]
    enum Step {
        Insert { key: String, index: u64 },
        Remove(String),
        RemovePrefix(String),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            40 => ("[ab/é]{0,5}", 0..1_000_u64).prop_map(|(key, index)| Step::Insert { key, index }),
            10 => "[ab/é]{0,4}".prop_map(Step::Remove),
            2 => "[ab/é]{0,3}".prop_map(Step::RemovePrefix),
        ]
    }

    #[track_caller]
    fn check(tree: &KeyTree, model: &Model, prefix: &str) {
        let expected: Vec<_> = model.values().filter(|entry| entry.key.starts_with(prefix)).collect();
        let summary = Summary {
            count: expected.len(),
            bytes: expected.iter().map(|entry| entry.key.len() + entry.value.len()).sum(),
            index: expected.iter().map(|entry| entry.modify_index).max().unwrap_or(0),
        };
        assert_eq!(tree.entries(tree.positions(prefix)).collect::<Vec<_>>(), expected, "{prefix:?}");
        assert_eq!(tree.summary(tree.positions(prefix)), summary, "{prefix:?}");
        assert_eq!(tree.get(prefix), model.get(prefix));
        let slice = tree.slice(tree.positions(prefix));
        assert_eq!(slice.entries(slice.positions(prefix)).collect::<Vec<_>>(), expected, "{prefix:?}");
        assert_eq!(slice.total(), summary, "{prefix:?}");
    }

    #[test]
    #[should_panic(expected = "a summary differs")]
    fn a_wrong_summary_breaks_an_invariant() {
        let mut tree = KeyTree::default();
        tree.root.summary.bytes += 1;
        tree.assert_invariants();
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_tree_and_its_earlier_views_agree_with_a_map(steps in prop::collection::vec(step(), 0..400)) {
            let mut tree = KeyTree::default();
            let mut model = Model::new();
            let mut views = Vec::new();
            for (number, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Insert { key, index } => {
                        let value = vec![0; number % 7].into();
                        let entry = Arc::new(KvEntry { key: key.clone(), value, modify_index: index, ..KvEntry::default() });
                        tree.insert(Arc::clone(&entry));
                        model.insert(key, entry);
                    }
                    Step::Remove(key) => prop_assert_eq!(tree.remove(&key), model.remove(&key)),
                    Step::RemovePrefix(prefix) => {
                        tree.remove_range(tree.positions(&prefix));
                        model.retain(|key, _| !key.starts_with(&prefix));
                    }
                }
                prop_assert_eq!(tree.total().count, model.len());
                if number % 40 == 39 {
                    tree.assert_invariants();
                    views.push((tree.clone(), model.clone()));
                }
            }
            views.push((tree, model));
            for (tree, model) in &views {
                let prefixes = ["", "a", "é", "b/", "/é", "c"].into_iter().chain(model.keys().map(String::as_str));
                prefixes.for_each(|prefix| check(tree, model, prefix));
            }
        }
    }
}
