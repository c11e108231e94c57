//! The evidence by which a lost server decides whether the successor of its cluster has all of its users' writes.
//!
//! Each server follows the last such write. A recovery records a *fork*: the last one that the successor has inherited.
//! Both are in the head of each snapshot and not in the state, because survivors with logs of different lengths differ.

use std::io;

use agent_store::Store;
use openraft::storage::RaftLogStorage as _;
use serde::{Deserialize, Serialize};
use shared_events::WritePosition;
use uuid::Uuid;

use super::{next_index, read_batch};
use crate::storage::log::LogStore;
use crate::types::{LogId, Payload, Proposal};

/// A server of an even older cluster needs the operator's command to join.
const FORKS_MAX: usize = 8;

/// The names of the fields are on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The last [write of a user](Store::is_user_write) that was applied.
    pub last_write: WritePosition,
    /// The clusters that this one was recovered from, the oldest first.
    pub forks: Vec<Fork>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    pub cluster: Uuid,
    /// The last write of that cluster that this one has applied.
    pub inherited: WritePosition,
    /// The last write in the survivor's log. The new leader may lack it, so it counts only once it is applied.
    logged: WritePosition,
}

impl Lineage {
    /// The lineage of a snapshot from a release that recorded none. Its last entry may be a user's write.
    pub(crate) fn assumed(last: Option<LogId>, at_micros: i64) -> Self {
        let position = |id: LogId| WritePosition { term: id.leader_id.term, index: id.index, at_micros };
        Self { last_write: last.map(position).unwrap_or_default(), forks: Vec::new() }
    }

    /// Follows the entry with this ID, which is about to be applied to `store`.
    pub(crate) fn follow(&mut self, store: &Store, id: LogId, proposal: &Proposal) {
        if id.index <= self.last_write.index || !store.is_user_write(&proposal.command) {
            return;
        }
        let at_micros = self.last_write.at_micros.max(proposal.at.micros());
        self.record(WritePosition { term: id.leader_id.term, index: id.index, at_micros });
    }

    /// Records the recovery from `cluster` of a server whose last write is `logged`.
    pub(crate) fn fork(&mut self, cluster: Uuid, logged: WritePosition) {
        if self.forks.len() >= FORKS_MAX {
            self.forks.remove(0);
        }
        self.forks.push(Fork { cluster, inherited: self.last_write, logged });
    }

    /// Returns the last write of a user, also among the entries from the index `unapplied` on. Those may have been
    /// acknowledged, since a follower learns of a commit later than the writer does.
    pub(crate) async fn last_logged_write(
        mut self,
        store: &Store,
        mut unapplied: u64,
        mut log: LogStore,
    ) -> io::Result<WritePosition> {
        let end = next_index(log.get_log_state().await?.last_log_id);
        while unapplied < end {
            for entry in read_batch(&mut log, unapplied, end).await? {
                if let Payload::Normal(proposal) = &entry.payload {
                    self.follow(store, entry.log_id, proposal);
                }
                unapplied += 1;
            }
        }
        Ok(self.last_write)
    }

    fn record(&mut self, write: WritePosition) {
        self.last_write = write;
        for fork in self.forks.iter_mut().filter(|fork| fork.logged.includes(write)) {
            fork.inherited = write;
        }
    }
}

#[test]
fn a_successor_inherits_the_logged_writes_that_it_applies_and_none_of_its_own() {
    let position = |text| WritePosition::parse(text).expect("a position");
    let table = [
        (&["2/11/110", "2/12/120", "3/14/140"][..], "2/12/120"),
        // The new leader has a shorter log.
        (&["2/11/110", "3/12/140"], "2/11/110"),
        (&[], "2/10/100"),
    ];
    for (applied, expected) in table {
        let mut lineage = Lineage { last_write: position("2/10/100"), forks: Vec::new() };
        lineage.fork(Uuid::nil(), position("2/12/120"));
        applied.iter().for_each(|write| lineage.record(position(write)));
        assert_eq!(lineage.forks[0].inherited, position(expected), "{applied:?}");
    }
}
