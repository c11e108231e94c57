//! Makes the catalog match the members of the pool: reads it, and writes and logs the differences that `catalog` finds.

use std::time::Duration;

use agent_backend::calls::catalog::NodeDump;
use agent_backend::{Backend, Error, ReadOptions};
use agent_runtime::clock;
use shared_events::MemberState;
use shared_time::Moment;
use tracing::{error, info};

use super::catalog::{PlanContext, Reason, Step, plan};

/// The time that agents have to join the pool of a new leader before their nodes are removed, with their services and
/// locks. It is Consul's shortest time from a server's start to its election, after which it removes them at once.
const JOIN_TIME_AFTER_ELECTION: Duration = Duration::from_secs(5);
/// The same after a restore: new servers restore the nodes before they join the pool of those nodes' agents.
const JOIN_TIME_AFTER_RESTORE: Duration = Duration::from_secs(60);

/// The period in which a node that gossip does not know may still join. It outlasts a leadership.
pub(super) struct JoinPeriod {
    end: Moment,
    /// The latest restore that needs no further wait.
    restore_index: u64,
}

impl JoinPeriod {
    pub(super) fn new(restore_index: u64) -> Self {
        Self { end: Moment::default(), restore_index }
    }

    pub(super) fn on_election(&mut self, now: Moment) {
        self.end = self.end.max(now + JOIN_TIME_AFTER_ELECTION);
    }

    pub(super) fn time_left(&self, now: Moment) -> Duration {
        self.end.since(now)
    }

    pub(super) fn follow_restores(&mut self, now: Moment, restore_index: u64) {
        if restore_index != self.restore_index {
            *self = Self { end: now + JOIN_TIME_AFTER_RESTORE, restore_index };
        }
    }

    fn is_over(&mut self, now: Moment, restore_index: u64) -> bool {
        self.follow_restores(now, restore_index);
        now >= self.end
    }
}

/// Compares members and catalog once, and writes the differences. A command that the store refuses is logged and left
/// to the next pass; any other failure ends this pass.
pub(super) async fn reconcile(
    backend: &Backend,
    context: &mut PlanContext,
    join_period: &mut JoinPeriod,
    members: &[MemberState],
) -> Result<(), Error> {
    let catalog = backend.call(NodeDump, ReadOptions::default()).await?.answer;
    // Decide this after reading the catalog, because that read may have seen a restore, which restarts the period.
    context.knows_all_members = join_period.is_over(clock::now(), backend.restore_index());
    for Step { member, reason, command } in plan(context, members, &catalog) {
        match reason {
            Reason::Joined => {
                info!(target: "agent.server", member = %member, "member joined, marking health alive");
            }
            Reason::Failed => {
                info!(target: "agent.server", member = %member, "member failed, marking health critical");
            }
            Reason::Left => {
                info!(target: "agent.server", member = %member, reason = "left", "deregistering member");
            }
            Reason::Reaped => {
                info!(target: "agent.server", member = %member, reason = "reaped", "deregistering member");
            }
        }
        match backend.write(command).await {
            Ok(_) => {}
            Err(Error::Refused(reason)) => {
                error!(target: "agent.server", member = %member, error = %reason, "failed to reconcile member");
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_have_five_seconds_to_join_after_an_election_and_a_minute_after_a_restore() {
        let at = |seconds: u64| Moment::from_micros(seconds * 1_000_000);
        let mut period = JoinPeriod::new(3);
        period.on_election(at(0));
        for (second, restore_index, expected) in [(4, 3, false), (5, 3, true), (90, 7, false)] {
            assert_eq!(period.is_over(at(second), restore_index), expected, "{second}");
        }
        period.on_election(at(100));
        assert_eq!([149, 150].map(|second| period.is_over(at(second), 7)), [false, true]);
    }
}
