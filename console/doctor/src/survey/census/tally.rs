//! Counts records by name and by node.

use std::collections::{BTreeMap, HashMap, HashSet};

use shared_diagnosis::{Census, GroupedBy, Record, RecordGroup, name_shape};

/// The smallest group of records that is reported. No rule of the doctor is interested in a smaller one.
const GROUP_MIN: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Tally {
    totals: BTreeMap<Record, usize>,
    groups: HashMap<(Record, GroupedBy, String), Count>,
}

#[derive(Debug, Default)]
struct Count {
    records: usize,
    growth: usize,
    nodes: HashSet<String>,
    /// The name of the counted records, if they all have the same one.
    name: Option<String>,
}

impl Tally {
    /// Counts a record under exactly this name. `node` is empty for one that belongs to no node.
    pub(super) fn add(&mut self, record: Record, name: &str, node: &str) {
        self.add_under(record, name.to_owned(), name, node);
    }

    /// Counts a record in the group of all records whose names differ from its own only in numbers and IDs.
    pub(super) fn add_shaped(&mut self, record: Record, name: &str, node: &str) {
        self.add_under(record, name_shape(name), name, node);
    }

    fn add_under(&mut self, record: Record, label: String, name: &str, node: &str) {
        *self.totals.entry(record).or_default() += 1;
        let first = || Count { name: Some(name.to_owned()), ..Count::default() };
        let group = self.groups.entry((record, GroupedBy::Name, label)).or_insert_with(first);
        group.records += 1;
        group.name.take_if(|common| common != name);
        if !node.is_empty() {
            group.nodes.insert(node.to_owned());
            self.groups.entry((record, GroupedBy::Node, node.to_owned())).or_default().records += 1;
        }
    }

    pub(super) fn rows(&self) -> usize {
        self.totals.values().sum()
    }

    /// Sets the growth of each group since an earlier tally.
    pub(super) fn since(mut self, earlier: &Self) -> Self {
        for (key, count) in &mut self.groups {
            count.growth = count.records.saturating_sub(earlier.groups.get(key).map_or(0, |before| before.records));
        }
        self
    }

    pub(super) fn add_to(self, census: &mut Census) {
        census.totals.extend(self.totals);
        for ((record, by, label), count) in self.groups.into_iter().filter(|(_, count)| count.records >= GROUP_MIN) {
            let Count { records, growth, nodes, name } = count;
            let label = name.unwrap_or(label);
            census.groups.push(RecordGroup { record, by, label, count: records, nodes: nodes.len(), growth, bytes: 0 });
        }
        census.groups.sort_by(|a, b| (a.record, a.by, &a.label).cmp(&(b.record, b.by, &b.label)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_has_its_exact_name_or_else_its_shape() {
        let tally = |jobs: usize| {
            let mut tally = Tally::default();
            (0..jobs).for_each(|at| tally.add_shaped(Record::Session, &format!("job-{at}"), &format!("n{at}")));
            (0..5).for_each(|_| tally.add_shaped(Record::Session, "s3-sync", "n0"));
            tally
        };
        let mut census = Census::default();
        tally(9).since(&tally(6)).add_to(&mut census);
        let groups: Vec<_> =
            census.groups.iter().map(|it| (it.label.as_str(), it.count, it.nodes, it.growth)).collect();
        assert_eq!(groups, [("job-*", 9, 9, 3), ("s3-sync", 5, 1, 0), ("n0", 6, 0, 0)]);
    }
}
