//! The proof that a snapshot has every acknowledged write.
//!
//! Once the spare followers are down, each quorum includes the leader. It then confirms its leadership, so its log has
//! all that was committed before. A later leader could only commit by adding an entry of a later term to that log.
//! Without such an entry, the commit index at which it has stepped down is the last one.

use std::collections::BTreeMap;

use shared_snapshot::Metadata;

use crate::error::Fault;

/// The figures of `Stats.raft` in `/v1/agent/self`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RaftStats {
    pub(crate) is_leader: bool,
    /// The term of the last log entry. The current term would prove nothing, because a candidate raises it without a
    /// quorum.
    pub(crate) last_log_term: u64,
    pub(crate) commit_index: u64,
    pub(crate) has_applied_all: bool,
}

impl RaftStats {
    pub(crate) fn parse(stats: &BTreeMap<String, String>) -> Option<Self> {
        let number = |name: &str| stats.get(name)?.parse::<u64>().ok();
        let commit_index = number("commit_index")?;
        Some(Self {
            is_leader: stats.get("state")? == "Leader",
            last_log_term: number("last_log_term")?,
            commit_index,
            has_applied_all: number("applied_index")? >= commit_index && number("fsm_pending")? == 0,
        })
    }
}

/// Checks that the snapshot has every acknowledged write. `confirmed` are the leader's figures after a consistent read
/// without the spare followers, and `now` its figures after the snapshot.
pub(crate) fn prove(confirmed: RaftStats, now: RaftStats, snapshot: &Metadata) -> Result<(), Fault> {
    // A restarted server has forgotten its commit index.
    let has_restarted = now.commit_index < confirmed.commit_index;
    if has_restarted || now.last_log_term != confirmed.last_log_term {
        return Err(Fault::LeaderChanged);
    }
    if snapshot.index < now.commit_index {
        return Err(Fault::SnapshotBehind { index: snapshot.index, committed: now.commit_index });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_counts_only_with_the_last_commit_of_the_confirmed_term() {
        let confirmed = RaftStats { is_leader: true, last_log_term: 2, commit_index: 10, has_applied_all: true };
        for (last_log_term, commit_index, index, expected) in
            [(2, 10, 10, true), (2, 12, 12, true), (2, 12, 11, false), (3, 12, 12, false), (2, 0, 8, false)]
        {
            let now = RaftStats { is_leader: false, last_log_term, commit_index, ..confirmed };
            let snapshot = Metadata { index, ..Metadata::default() };
            assert_eq!(prove(confirmed, now, &snapshot).is_ok(), expected, "{now:?}, {index}");
        }
    }
}
