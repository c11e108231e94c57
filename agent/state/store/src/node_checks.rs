//! The checks of one node by folded ID.

use std::sync::Arc;

use imbl::OrdMap;

use super::name::{Name, fold};
use super::record::Check;

/// Each check stands beside a hash of its service's ID, so that a search for those of one service reads no others.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NodeChecks(OrdMap<Name, (u32, Arc<Check>)>);

fn owner(service_id: &str) -> u32 {
    crc32fast::hash(fold(service_id).as_bytes())
}

impl NodeChecks {
    pub(super) fn get(&self, id: &str) -> Option<&Arc<Check>> {
        self.0.get(id).map(|(_, check)| check)
    }

    pub(super) fn contains_key(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Name> {
        self.0.keys()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Arc<Check>> {
        self.0.values().map(|(_, check)| check)
    }

    /// The checks of a service; with an empty ID, those of the node itself.
    pub(super) fn of<'a>(&'a self, service_id: &'a str) -> impl Iterator<Item = &'a Arc<Check>> {
        let wanted = owner(service_id);
        self.0
            .values()
            .filter(move |(owner, check)| *owner == wanted && check.is_of(service_id))
            .map(|(_, check)| check)
    }

    pub(super) fn insert(&mut self, id: Name, check: Arc<Check>) {
        self.0.insert(id, (owner(&check.fields.service_id), check));
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Arc<Check>> {
        self.0.remove(id).map(|(_, check)| check)
    }
}
