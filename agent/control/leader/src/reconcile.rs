//! Makes the catalog match the members of the pool: reads it, and writes and logs the differences that `catalog` finds.

use std::time::Duration;

use agent_backend::calls::catalog::NodeDump;
use agent_backend::{Backend, Error, ReadOptions};
use agent_runtime::clock;
use shared_events::MemberState;
use shared_time::Moment;
use tracing::{error, info};

use super::catalog::{PlanContext, Reason, Step, plan};
use super::server_grace::ServerGrace;

/// The time that agents have to join the pool before their nodes are removed, with their services and locks.
const JOIN_TIME: Duration = Duration::from_secs(60);

/// Counts [`JOIN_TIME`] from the start of a leadership, and again from each restore, because new servers restore the
/// nodes before they join the pool of those nodes' agents.
pub(super) struct JoinPeriod {
    start: Moment,
    restore_index: u64,
}

impl JoinPeriod {
    pub(super) fn new(start: Moment) -> Self {
        Self { start, restore_index: 0 }
    }

    fn is_over(&mut self, now: Moment, restore_index: u64) -> bool {
        if restore_index != self.restore_index {
            *self = Self { start: now, restore_index };
        }
        now.since(self.start) >= JOIN_TIME
    }
}

/// Compares members and catalog once, and writes the differences. A command that the store refuses is logged and left
/// to the next pass; any other failure ends this pass.
pub(super) async fn reconcile(
    backend: &Backend,
    context: &mut PlanContext,
    join_period: &mut JoinPeriod,
    grace: &ServerGrace,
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
            Reason::Failed if grace.covers(clock::now(), &member) => continue,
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
    fn agents_have_a_minute_to_join_after_an_election_and_after_a_restore() {
        let at = |seconds: u64| Moment::from_micros(seconds * 1_000_000);
        let mut period = JoinPeriod::new(at(0));
        for (second, restore_index, expected) in
            [(59, 0, false), (60, 0, true), (90, 7, false), (149, 7, false), (150, 7, true)]
        {
            assert_eq!(period.is_over(at(second), restore_index), expected, "{second}");
        }
    }
}
