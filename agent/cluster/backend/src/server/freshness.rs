//! PURE: decides how old this server's state is, and whether the server may answer from it.

use std::time::Duration;

use agent_raft::Lag;
use shared_time::Moment;

use crate::requests::STATE_AGE_MAX;

/// While a leader is known, an age below this is only the time between two heartbeats, and counts as 0.
const AGE_RESOLUTION: Duration = Duration::from_millis(250);

/// How stale a server's state is, which decides whether the server may answer from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Staleness {
    Current,
    /// The state is outdated, and no leader with a better one is in reach. The server answers, and its replies state
    /// the age.
    Outdated,
    /// The leader has a better state. The leader therefore resolves tokens, and answers the stale reads that do not
    /// insist on this server's own state.
    Behind,
    /// Nothing may be read from the state.
    Unusable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Freshness {
    pub(crate) staleness: Staleness,
    pub(crate) knows_leader: bool,
    /// The time since the state was known to have all commits.
    pub(crate) age: Duration,
}

/// The leader, as a server sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    /// A quorum confirms this server.
    ThisServer,
    Other,
    /// No leader is known. Has the time of the last contact with one, or of this server's start.
    LostAt(Moment),
}

/// The facts from which the staleness of a usable state is judged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    pub(super) leader: Leader,
    pub(super) lag: Lag,
    pub(super) started_at: Moment,
    /// The age of the last entry of the state that the server started with.
    pub(super) age_at_start: Duration,
}

impl Evidence {
    pub(super) fn judge(&self, now: Moment) -> Freshness {
        let knows_leader = matches!(self.leader, Leader::ThisServer | Leader::Other);
        let age = self.age(now);
        let staleness = if self.lag.current_at.is_some() && age <= STATE_AGE_MAX {
            Staleness::Current
        } else if self.expects_better_state(now) {
            Staleness::Behind
        } else {
            Staleness::Outdated
        };
        let is_negligible = knows_leader && age < AGE_RESOLUTION;
        Freshness { staleness, knows_leader, age: if is_negligible { Duration::ZERO } else { age } }
    }

    fn age(&self, now: Moment) -> Duration {
        match (self.leader, self.lag.current_at) {
            (Leader::ThisServer, _) => self.lag.pending_since.map_or(Duration::ZERO, |since| now.since(since)),
            (_, None) => self.age_at_start + now.since(self.started_at),
            (_, Some(at)) => now.since(at),
        }
    }

    fn expects_better_state(&self, now: Moment) -> bool {
        let has_caught_up = self.lag.current_at.is_some();
        let is_starting = !has_caught_up && now.since(self.started_at) < STATE_AGE_MAX;
        let lacks_commits = is_starting || self.lag.pending_since.is_some();
        match self.leader {
            // Once a leader has caught up, no server has a better state, since a leader acknowledges only what it has
            // applied.
            Leader::ThisServer => lacks_commits && !has_caught_up,
            Leader::Other => lacks_commits,
            // During an election, a server that lacks commits waits for the next leader: its own state could bring back
            // a deleted token.
            Leader::LostAt(at) => lacks_commits && now.since(at) < STATE_AGE_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Staleness::{Behind, Current, Outdated};
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::from_micros(ms * 1_000)
    }

    /// Checks the staleness and the age of the state. All times are in milliseconds since the server's start, at which
    /// its state was a minute old.
    #[track_caller]
    fn check(leader: Leader, current: Option<u64>, pending: Option<u64>, now: u64, expected: (Staleness, u128)) {
        let lag = Lag { current_at: current.map(at), pending_since: pending.map(at) };
        let found = Evidence { leader, lag, started_at: at(0), age_at_start: Duration::from_secs(60) }.judge(at(now));
        assert_eq!((found.staleness, found.age.as_millis()), expected);
    }

    #[test]
    fn a_follower_is_judged_by_what_it_has_applied() {
        check(Leader::Other, Some(8_900), None, 9_000, (Current, 0));
        check(Leader::Other, Some(6_900), Some(7_000), 9_000, (Current, 2_100));
        check(Leader::Other, Some(5_000), Some(5_100), 9_000, (Behind, 4_000));
        check(Leader::Other, Some(1_000), Some(9_000), 9_000, (Behind, 8_000));
    }

    #[test]
    fn without_a_leader_the_own_state_answers_after_the_time_of_an_election() {
        check(Leader::LostAt(at(8_900)), Some(8_900), None, 9_000, (Current, 100));
        check(Leader::LostAt(at(8_000)), Some(1_000), Some(1_100), 9_000, (Behind, 8_000));
        check(Leader::LostAt(at(5_000)), Some(1_000), Some(1_100), 9_000, (Outdated, 8_000));
        check(Leader::Other, Some(5_000), None, 9_000, (Outdated, 4_000));
    }

    #[test]
    fn a_restarted_server_is_as_old_as_its_last_entry() {
        check(Leader::LostAt(at(0)), None, None, 100, (Behind, 60_100));
        check(Leader::LostAt(at(0)), None, None, 4_000, (Outdated, 64_000));
        check(Leader::Other, None, Some(100), 9_000, (Behind, 69_000));
    }

    #[test]
    fn a_leader_ages_only_while_it_does_not_apply_its_commits() {
        check(Leader::ThisServer, Some(1_000), None, 9_000, (Current, 0));
        check(Leader::ThisServer, Some(1_000), Some(5_000), 9_000, (Outdated, 4_000));
        check(Leader::ThisServer, None, Some(8_000), 9_000, (Behind, 1_000));
    }
}
