//! The network coordinates of external nodes, which monitors such as consul-esm measure. Those of members travel by
//! gossip.

use std::sync::Arc;

use imbl::OrdMap;
use shared_api::coordinate::CoordinateEntry;

use super::Store;
use super::changes::{Changes, Topic};
use super::name::{Name, fold};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Coordinates {
    pub(super) by_node: OrdMap<Name, Arc<CoordinateEntry>>,
    /// The index of the last change; 0 without one.
    pub(super) index: u64,
}

impl Coordinates {
    pub(super) fn insert(&mut self, entry: CoordinateEntry) {
        self.by_node.insert(fold(&entry.node).into(), Arc::new(entry));
    }

    pub(super) fn remove(&mut self, index: u64, node: &Name, changes: &mut Changes) {
        if self.by_node.remove(&**node).is_some() {
            self.touch(index, changes);
        }
    }

    fn touch(&mut self, index: u64, changes: &mut Changes) {
        self.index = index;
        changes.touch(Topic::Coordinates);
    }
}

impl Store {
    /// The coordinates of external nodes, by name.
    pub fn coordinates(&self) -> Vec<CoordinateEntry> {
        self.catalog.coordinates.by_node.values().map(|entry| CoordinateEntry::clone(entry)).collect()
    }

    pub fn coordinate(&self, node: &str) -> Option<&CoordinateEntry> {
        self.catalog.coordinates.by_node.get(&*fold(node)).map(Arc::as_ref)
    }

    /// Consul: the coordinate of an unknown node is ignored without an error.
    pub(super) fn set_coordinate(&mut self, index: u64, entry: CoordinateEntry, changes: &mut Changes) {
        let node = fold(&entry.node);
        let coordinates = &mut self.catalog.coordinates;
        let is_same = coordinates.by_node.get(&*node).is_some_and(|known| **known == entry);
        if self.catalog.nodes.contains_key(&*node) && !is_same {
            coordinates.insert(entry);
            coordinates.touch(index, changes);
        }
    }
}
