//! Detects that a follower's log and its leader's have different histories. Raft rules this out, but servers that are
//! restored from backups of different ages, or recovered with `peers.json`, use terms and indexes a second time.
//! `transport::server` checks each message of a leader, and stops the follower.
//!
//! Entries that the follower has purged cannot be compared. Its divergence is detected when the leader reaches those
//! that it has.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::types::{LogId, ServerId, Stamp, Vote, consul_index};

/// The history of a follower.
pub(crate) struct History<F> {
    pub(crate) vote: Vote,
    pub(crate) committed: Option<LogId>,
    /// Returns the entry at an index, if the log has it.
    pub(crate) stamp_at: F,
}

/// The vote, commit index and log that a leader claims to have in one of its messages.
pub(crate) struct Claims<I, S> {
    pub(crate) vote: Vote,
    pub(crate) committed: Option<LogId>,
    /// Entries of the leader's log.
    pub(crate) ids: I,
    pub(crate) stamps: S,
}

impl<F: Fn(u64) -> Option<Stamp>> History<F> {
    /// PURE. Returns the index of an entry that contradicts the leader's.
    pub(crate) fn contradiction(
        &self,
        mut leader: Claims<impl Iterator<Item = LogId>, impl Iterator<Item = Stamp>>,
    ) -> Option<u64> {
        let is_reused =
            |stamp: &Stamp| (self.stamp_at)(stamp.id.index).is_some_and(|own| own.id == stamp.id && own != *stamp);
        if let Some(stamp) = leader.stamps.find(is_reused) {
            return Some(stamp.id.index);
        }
        let committed = self.committed?;
        let own = self.vote.leader_id;
        let theirs = leader.vote.leader_id;
        // The leader has an entry of a later term at an index that is committed here. That is no contradiction for a
        // deposed leader, which may have such entries (Raft, figure 8).
        let overwritten =
            leader.ids.find(|id| theirs.term >= own.term && *id > committed && id.index <= committed.index);
        let both_committed = leader.committed.filter(|theirs| self.excludes(committed, *theirs));
        let has_two_leaders = self.vote.committed && own.term == theirs.term && own.voted_for != theirs.voted_for;
        let found = overwritten.or(both_committed).or(has_two_leaders.then_some(committed));
        found.map(|id| id.index.min(committed.index))
    }

    /// Whether the entries `own` and `theirs` cannot both be in one log, given that `own` is committed on this
    /// follower.
    fn excludes(&self, own: LogId, theirs: LogId) -> bool {
        let is_out_of_order = (theirs.index > own.index && theirs < own) || (theirs.index <= own.index && theirs > own);
        let has = |id: LogId| (self.stamp_at)(id.index).map(|stamp| stamp.id == id);
        // The log is compared only if it has `own`. While a snapshot is installed, the log lacks `own`, and still holds
        // the entries that the snapshot replaces.
        is_out_of_order || (theirs.index <= own.index && has(own) == Some(true) && has(theirs) == Some(false))
    }
}

/// Returns the message about a server whose log has diverged, with the operator's next step. Both that server and its
/// leader log it.
pub(crate) fn describe(server: &str, leader: &str, index: u64) -> String {
    let index = consul_index(index);
    format!(
        "{server} takes no entries from its leader {leader} and stops: their Raft logs have diverged at entry {index} or \
         earlier, as when servers were restored from backups of different ages. It may have writes that the cluster \
         lacks. If the other servers are healthy, move the contents of its data directory aside and start {server} \
         again: it joins with the leader's data"
    )
}

/// The servers that refuse this leader's entries because their logs have diverged. Clones share one record.
#[derive(Clone, Default)]
pub(crate) struct DivergedServers(Arc<Mutex<BTreeSet<ServerId>>>);

impl DivergedServers {
    /// Records a diverged server. Returns true the first time, so that it is logged once.
    pub(crate) fn insert(&self, id: ServerId) -> bool {
        self.0.lock().insert(id)
    }

    /// Forgets a server whose data directory was emptied.
    pub(crate) fn remove(&self, id: ServerId) {
        self.0.lock().remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use shared_time::WallTime;

    use super::*;

    fn id((term, index): (u64, u64)) -> LogId {
        LogId::new_term_index(term, index)
    }

    /// The follower has entries 80 to 89 of term 2 and 90 to 110 of term 3, which server 1 led; 100 is committed. The
    /// time of each is its index. The leader is (term, server), and its entries are (term, index, time).
    #[track_caller]
    fn check(leader: (u64, u128), committed: (u64, u64), entries: &[(u64, u64, i64)], expected: Option<u64>) {
        let stamp =
            |&(term, index, at): &(u64, u64, i64)| Stamp { id: id((term, index)), at: WallTime::from_micros(at) };
        let stamp_at = |index: u64| {
            (80..=110).contains(&index).then(|| stamp(&(if index < 90 { 2 } else { 3 }, index, index.cast_signed())))
        };
        let history = History { vote: Vote::new_committed(3, ServerId(1)), committed: Some(id((3, 100))), stamp_at };
        let claims = Claims {
            vote: Vote::new_committed(leader.0, ServerId(leader.1)),
            committed: Some(id(committed)),
            ids: entries.iter().map(|entry| stamp(entry).id),
            stamps: entries.iter().map(stamp),
        };
        assert_eq!(history.contradiction(claims), expected);
    }

    #[test]
    fn the_messages_of_one_history_contradict_nothing() {
        check((3, 1), (3, 105), &[(3, 110, 110), (3, 111, 111)], None);
        check((4, 2), (3, 95), &[(3, 100, 100), (4, 101, 0)], None);
        check((4, 2), (4, 101), &[(2, 50, 7)], None);
        // A deposed leader, with entries that were never committed.
        check((2, 2), (2, 85), &[(2, 89, 89), (2, 90, 5)], None);
        check((1, 2), (1, 10), &[(1, 200, 5)], None);
    }

    /// The follower has entries 1 to 50 of term 1. `own` and `leader` are (term of the vote, committed entry).
    fn contradiction(own: (u64, (u64, u64)), leader: (u64, (u64, u64)), ids: &[(u64, u64)]) -> Option<u64> {
        let stamp_at = |index| (index <= 50).then(|| Stamp { id: id((1, index)), at: WallTime::from_micros(0) });
        let vote = |term: u64| Vote::new_committed(term, ServerId(term.into()));
        History { vote: vote(own.0), committed: Some(id(own.1)), stamp_at }.contradiction(Claims {
            vote: vote(leader.0),
            committed: Some(id(leader.1)),
            ids: ids.iter().copied().map(id),
            stamps: std::iter::empty(),
        })
    }

    #[test]
    fn a_late_message_of_a_deposed_leader_with_a_later_term_than_the_committed_entry_contradicts_nothing() {
        assert_eq!(contradiction((3, (1, 50)), (2, (1, 40)), &[(2, 45)]), None);
        assert_eq!(contradiction((2, (1, 50)), (2, (1, 40)), &[(2, 45)]), Some(45));
    }

    #[test]
    fn entries_that_a_snapshot_replaces_contradict_nothing() {
        assert_eq!(contradiction((2, (2, 90)), (2, (2, 45)), &[]), None);
    }

    #[test]
    fn an_entry_with_the_same_term_and_index_and_another_time_contradicts() {
        check((3, 1), (2, 89), &[(3, 94, 94), (3, 95, 1_095)], Some(95));
        check((3, 1), (2, 89), &[(3, 110, 0)], Some(110));
    }

    #[test]
    fn an_entry_of_a_later_term_at_a_committed_index_contradicts() {
        check((4, 2), (2, 89), &[(3, 98, 98), (4, 99, 0)], Some(99));
        check((4, 2), (4, 100), &[], Some(100));
        check((4, 2), (4, 20), &[], Some(20));
    }

    #[test]
    fn a_leader_of_an_earlier_term_that_has_committed_other_entries_contradicts() {
        check((2, 2), (2, 95), &[], Some(95));
        check((2, 2), (2, 500), &[], Some(100));
    }

    #[test]
    fn a_second_leader_of_a_term_contradicts() {
        check((3, 2), (2, 89), &[], Some(100));
    }
}
