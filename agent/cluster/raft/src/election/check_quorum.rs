//! PURE: when a leader steps down because it lacks a quorum (Raft thesis, 6.2). `observer` feeds it.
//!
//! Such a leader grants votes, and marks its messages so that they renew no lease: the followers that it still reaches
//! may form a majority with others. It keeps replicating, so that its log is no longer than theirs, and it resumes
//! without an election if a quorum answers first.

use std::time::Duration;

use shared_events::{Progress, RaftState};
use shared_time::{Moment, millis};

use super::timing::{SYNC_MAX, Timeouts};

/// Decides for one leadership whether the leader still has a quorum.
pub(super) struct QuorumCheck {
    elected_at: Moment,
    commit: u64,
    /// The last time at which the commit index grew, or at which no entry was waiting to be committed.
    progressed_at: Moment,
}

impl QuorumCheck {
    pub(super) fn new(now: Moment) -> Self {
        Self { elected_at: now, commit: 0, progressed_at: now }
    }

    /// Whether the leader must step down. `quorum_age` is the age of the last message that a quorum has answered.
    pub(super) fn lacks_quorum(
        &mut self,
        now: Moment,
        state: &RaftState,
        followers: &[Progress],
        quorum_age: Option<Duration>,
        timeouts: &Timeouts,
    ) -> bool {
        if state.commit > self.commit || state.commit == state.last_log {
            self.commit = state.commit;
            self.progressed_at = now;
        }
        let is_unanswered = match quorum_age {
            Some(age) => age > timeouts.silence(),
            // Before the first answer more time is allowed, since a follower stores the new term before it answers.
            None => now.since(self.elected_at) > timeouts.silence() + timeouts.replication(),
        };
        // A follower whose disk is full or hangs still answers, so commits can stall although a quorum answers.
        // Stepping down then helps only if at least two voters are silent: another leader might reach those, while it
        // might lose this server.
        let is_silent = |follower: &&Progress| follower.voter && follower.contact_ms > millis(timeouts.silence());
        let may_be_bettered = followers.iter().filter(is_silent).count() > 1;
        let is_stalled = now.since(self.progressed_at) > SYNC_MAX + timeouts.silence();
        (is_unanswered && !state.confirmed) || (is_stalled && may_be_bettered)
    }
}
