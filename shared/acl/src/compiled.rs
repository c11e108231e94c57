//! Rules in sorted tables, in which a lookup takes hardly longer with a thousand policies than with one.

use std::cmp::Reverse;
use std::sync::Arc;

use super::{Access, Resource, Rules, Scope};

/// The rules of some policies and identities. It names no token, so that all tokens with these rules can share it.
#[derive(Debug, PartialEq, Eq)]
pub struct CompiledRules {
    /// The rules for each kind of resource, in the order of [`Resource`].
    pub(super) named: [NamedRules; Resource::ALL.len()],
    /// The access that the rules grant to each scope, in the order of [`Scope`].
    pub(super) scopes: [Option<Access>; Scope::ALL.len()],
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct NamedRules {
    pub(super) exact: Table,
    pub(super) prefixes: Table,
}

/// The deciding rule for each name, sorted by name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Table(Box<[(Box<str>, Access)]>);

/// Orders the rules of one name so that the greatest decides: `deny` wins, then the greatest access.
pub(super) fn precedence(access: &Access) -> (bool, Access) {
    (*access == Access::Deny, *access)
}

impl CompiledRules {
    pub fn new<'a>(rules: impl IntoIterator<Item = &'a Rules>) -> Self {
        let all: Vec<&Rules> = rules.into_iter().collect();
        let table = |resource, is_prefix| {
            let rules = all.iter().flat_map(|rules| &rules.named);
            let rules = rules.filter(|rule| rule.resource == resource && rule.is_prefix == is_prefix);
            Table::new(rules.map(|rule| (rule.name.as_str(), rule.access)).collect())
        };
        let named = |resource| NamedRules { exact: table(resource, false), prefixes: table(resource, true) };
        let access_to = |scope| {
            let rules = all.iter().flat_map(|rules| &rules.scopes).filter(|(other, _)| *other == scope);
            rules.map(|(_, access)| *access).max_by_key(precedence)
        };
        Self { named: Resource::ALL.map(named), scopes: Scope::ALL.map(access_to) }
    }

    pub(super) fn merge(layers: &[Arc<Self>]) -> Self {
        let named = |resource: Resource| {
            let rules = || layers.iter().map(|layer| &layer.named[resource as usize]);
            NamedRules {
                exact: Table::new(rules().flat_map(|rules| rules.exact.iter()).collect()),
                prefixes: Table::new(rules().flat_map(|rules| rules.prefixes.iter()).collect()),
            }
        };
        let access_to =
            |scope: Scope| layers.iter().filter_map(|layer| layer.scopes[scope as usize]).max_by_key(precedence);
        Self { named: Resource::ALL.map(named), scopes: Scope::ALL.map(access_to) }
    }
}

impl Table {
    fn new(mut rules: Vec<(&str, Access)>) -> Self {
        rules.sort_unstable_by_key(|(name, access)| (*name, Reverse(precedence(access))));
        rules.dedup_by_key(|(name, _)| *name);
        Self(rules.iter().map(|(name, access)| (Box::from(*name), *access)).collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, Access)> {
        self.below("")
    }

    pub(super) fn get(&self, name: &str) -> Option<Access> {
        self.last_up_to(name).filter(|(found, _)| *found == name).map(|(_, access)| access)
    }

    /// The rules for names that start with `prefix`.
    pub(super) fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, Access)> {
        let before = self.0.partition_point(|(name, _)| **name < *prefix);
        let rules = self.0.iter().skip(before).map(|(name, access)| (&**name, *access));
        rules.take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// The rule with the longest name that `name` starts with.
    pub(super) fn longest_prefix(&self, name: &str) -> Option<(&str, Access)> {
        let mut end = name;
        loop {
            let (prefix, access) = self.last_up_to(end)?;
            if end.starts_with(prefix) {
                return Some((prefix, access));
            }
            // Any other prefix of `name` sorts before the name just found, so it ends within the part that the two have
            // in common. The search continues with that part.
            let common = end.bytes().zip(prefix.bytes()).take_while(|(a, b)| a == b).count();
            end = &end[..end.floor_char_boundary(common)];
        }
    }

    /// The last rule whose name does not sort after `end`.
    fn last_up_to(&self, end: &str) -> Option<(&str, Access)> {
        let count = self.0.partition_point(|(name, _)| **name <= *end);
        self.0[..count].last().map(|(name, access)| (&**name, *access))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_longest_prefix_is_found(
            prefixes in prop::collection::btree_map("[abé]{0,4}", prop_oneof![Just(Access::Read), Just(Access::Write)], 0..12),
            name in "[abcé]{0,6}",
        ) {
            let rules = || prefixes.iter().map(|(prefix, access)| (prefix.as_str(), *access));
            let longest = rules().filter(|(prefix, _)| name.starts_with(prefix)).max_by_key(|(prefix, _)| prefix.len());
            let table = Table::new(rules().collect());
            prop_assert_eq!(table.longest_prefix(&name), longest);
        }
    }
}
