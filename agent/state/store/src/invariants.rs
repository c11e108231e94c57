//! Asserts the invariants of the state after a command, in builds with debug assertions.
//!
//! They hold for every state that a log, a snapshot or an archive can give. An archive of Consul may have two rows with
//! one ID or name in a unique index, and sessions, checks or queries that refer to missing rows; the store takes those
//! as they are, so no invariant excludes them. An unfinished restore is checked once it is committed.

use std::collections::{BTreeMap, BTreeSet};

use super::catalog::Catalog;
use super::catalog_index::CatalogIndex;
use super::lock_delays::LockDelays;
use super::name::{Name, fold};
use super::node_checks::NodeChecks;
use super::sessions::Sessions;
use super::snapshot::for_each_record;
use super::{Changes, Store, Topic};

/// A state with up to this many records is checked after every command.
const RECORDS_ALWAYS_CHECKED: usize = 64;

/// The topics of whole tables.
const TABLES: [Topic; 11] = [
    Topic::Nodes,
    Topic::Services,
    Topic::Checks(None),
    Topic::Catalog,
    Topic::KvHistory,
    Topic::Autopilot,
    Topic::Sessions,
    Topic::PreparedQueries,
    Topic::Acl,
    Topic::Ca,
    Topic::Coordinates,
];

/// The index of each of [`TABLES`].
pub(super) type IndexesOfTables = [u64; TABLES.len()];

impl Store {
    pub(super) fn indexes_of_tables(&self) -> IndexesOfTables {
        TABLES.map(|topic| self.index_of(&topic))
    }

    /// Asserts that the command at `index` has raised a table's index to its own if it notifies the table's watches,
    /// and has left it alone otherwise. An index thus never goes back while those of the log rise.
    pub(super) fn assert_indexes_follow(&self, before: IndexesOfTables, index: u64, changes: &Changes) {
        for (topic, before) in TABLES.iter().zip(before) {
            let after = self.index_of(topic);
            if changes.everything || changes.topics.contains(topic) {
                assert!(after >= index, "{topic:?} is notified at {index}, but has the index {after}");
            } else {
                assert_eq!(after, before, "the index of {topic:?} moves at {index} without a notification");
            }
        }
    }

    /// Whether to check all tables after the entry with this index. A state of twice the size is checked a quarter as
    /// often, so the average cost of a command has a bound. Index 0 stands for a change of a copy, outside the log.
    pub(super) fn is_check_due(&self, in_log: u64) -> bool {
        if in_log == 0 {
            return false;
        }
        let records_max = RECORDS_ALWAYS_CHECKED << (in_log.trailing_zeros() / 2);
        // Most large states consist of keys, whose number is known without a visit.
        if self.kv.total().count + self.kv.tombstone_count() > records_max {
            return false;
        }
        let mut records = 0;
        let counted = for_each_record(self, &mut |_| {
            records += 1;
            if records <= records_max { Ok(()) } else { Err(()) }
        });
        counted.is_ok()
    }

    /// Visits all tables.
    pub(super) fn assert_invariants(&self) {
        self.catalog.assert_invariants();
        self.kv.assert_invariants();
        self.kv.history.assert_invariants();
        self.assert_locks();
        self.sessions.assert_invariants();
        self.prepared_queries.assert_invariants();
        self.acl.assert_invariants();
        self.write_results.assert_invariants();
    }

    fn assert_locks(&self) {
        let locks = self.kv.entries().filter_map(|entry| Some((entry.session?, Name::from(&*entry.key))));
        assert!(self.kv.held.iter().eq(&BTreeSet::from_iter(locks)), "the index of locks differs from the keys");
        for (session, key) in &self.kv.held {
            assert!(self.sessions.get(session).is_some(), "the lock of {key:?} has no session");
        }
        let mut delays = LockDelays::default();
        self.kv.delays.iter().for_each(|(key, until)| delays.insert(Name::clone(key), until));
        assert_eq!(self.kv.delays, delays, "the order of lock delays differs from their table");
    }
}

impl Catalog {
    fn assert_invariants(&self) {
        let mut derived = CatalogIndex::default();
        let mut instances = BTreeMap::new();
        for (node, row) in &self.nodes {
            derived.replace_node(node, None, Some(&row.node));
            for (id, service) in &row.services {
                derived.replace_service(node, id, None, Some(service));
                instances.insert((fold(&service.fields.name), node, id), service);
            }
            let mut checks = NodeChecks::default();
            for check in row.checks.values() {
                let id = fold(&check.fields.id).into();
                derived.replace_check(node, &id, None, Some(check));
                checks.insert(id, check.clone());
            }
            assert_eq!(row.checks, checks, "the index of checks differs from the checks of {node:?}");
        }
        assert_eq!(self.derived, derived, "the indexes and counts of the catalog differ from its rows");
        for (name, row) in &self.services {
            assert!(!row.instances.is_empty(), "the service {name:?} has no instance");
            for ((node, id), service) in &row.instances {
                let on_node = instances.remove(&(name.to_string(), node, id));
                assert_eq!(on_node, Some(service), "an instance of {name:?} differs from that on {node:?}");
            }
        }
        assert!(instances.is_empty(), "the index of services lacks {instances:?}");
        self.assert_summaries();
        for (id, node) in &self.node_ids {
            let actual = self.nodes.get(node).map(|row| fold(&row.node.fields.id));
            assert_eq!(actual.as_deref(), Some(&**id), "the index of node IDs is wrong about {node:?}");
        }
        for node in self.coordinates.by_node.keys() {
            assert!(self.nodes.contains_key(node), "the coordinate of {node:?} has no node");
        }
    }
}

impl Sessions {
    fn assert_invariants(&self) {
        let mut rebuilt = Self::default();
        rebuilt.load_index(self.index());
        self.all().for_each(|session| rebuilt.insert(session.clone()));
        assert_eq!(*self, rebuilt, "the indexes of sessions differ from their table");
    }
}
