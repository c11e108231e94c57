//! The rows of the list of locks: the keys that sessions hold, and the free ones that have changed hands.

use std::collections::HashSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Cluster;
use crate::messages::list_response::ListResponse;
use crate::messages::{CatalogPurpose, KindId};

/// A key without its value.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Lock {
    pub(crate) key: String,
    /// Empty while the lock is free.
    pub(crate) session: String,
    /// The acquisitions since the key was created or written without a session.
    pub(crate) lock_index: u64,
    /// All keys that the session of this lock holds.
    #[serde(skip)]
    pub(crate) session_keys: Arc<[String]>,
}

/// Renews the rows of free locks. A lock that flaps is free for much of the time, and must not vanish then.
///
/// A verb lists only held locks, so that a script can wait for a holder, or for none.
pub(crate) fn list_free(cluster: &mut Cluster) {
    if cluster.catalog_watch.purpose != CatalogPurpose::Display {
        return;
    }
    let Some(response) = &cluster.resources.0[&KindId::Locks].response else { return };
    let held = response.rows::<Lock>().iter().filter(|lock| !lock.session.is_empty());
    let held_keys: HashSet<&str> = held.clone().map(|lock| lock.key.as_str()).collect();
    let changed = cluster.private.changes.locks.iter().filter(|(_, history)| history.handovers() > 0);
    let free = changed.filter(|(key, _)| !held_keys.contains(key.as_str()));
    // The free locks come first, which keeps the rows in the order of their sessions.
    let rows = free.map(|(key, _)| Lock { key: key.clone(), ..Lock::default() }).chain(held.cloned()).collect();
    cluster.resources.set(ListResponse::new::<Lock>(KindId::Locks, rows));
}
