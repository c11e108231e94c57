//! The checks of one node by folded ID.

use std::sync::Arc;

use imbl::OrdMap;

use super::list::HealthCounts;
use super::name::{Name, fold};
use super::record::Check;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NodeChecks {
    /// The checks by ID. Each is stored with a hash of its service's ID, so that a search for the checks of one service
    /// need not read the other checks.
    by_id: OrdMap<Name, (u32, Arc<Check>)>,
    /// The number of this node's checks whose status follows a session. While it is 0, a session that begins or ends
    /// need not search the checks.
    session_checks: usize,
    pub(super) counts: HealthCounts,
}

fn owner(service_id: &str) -> u32 {
    crc32fast::hash(fold(service_id).as_bytes())
}

impl NodeChecks {
    pub(super) fn get(&self, id: &str) -> Option<&Arc<Check>> {
        self.by_id.get(id).map(|(_, check)| check)
    }

    pub(super) fn contains_key(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Name> {
        self.by_id.keys()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Arc<Check>> {
        self.by_id.values().map(|(_, check)| check)
    }

    pub(super) fn all_pass(&self) -> bool {
        self.counts.passing == self.counts.total()
    }

    /// The checks of a service; with an empty ID, those of the node itself.
    pub(super) fn of<'a>(&'a self, service_id: &'a str) -> impl Iterator<Item = &'a Arc<Check>> {
        let wanted = owner(service_id);
        self.by_id
            .values()
            .filter(move |(owner, check)| *owner == wanted && check.is_of(service_id))
            .map(|(_, check)| check)
    }

    /// The checks that follow the sessions with this name.
    pub(super) fn of_session(&self, name: &str) -> Vec<Arc<Check>> {
        let all = self.values().filter(|check| check.fields.follows_session).take(self.session_checks);
        all.filter(|check| check.fields.session_name() == name).cloned().collect()
    }

    pub(super) fn insert(&mut self, id: Name, check: Arc<Check>) {
        self.session_checks += usize::from(check.fields.follows_session);
        self.counts.add(check.fields.status);
        if let Some((_, old)) = self.by_id.insert(id, (owner(&check.fields.service_id), check)) {
            self.discount(&old);
        }
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<Arc<Check>> {
        let (_, old) = self.by_id.remove(id)?;
        self.discount(&old);
        Some(old)
    }

    fn discount(&mut self, old: &Check) {
        self.session_checks -= usize::from(old.fields.follows_session);
        *self.counts.of(old.fields.status) -= 1;
    }
}
