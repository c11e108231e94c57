//! Derives Consul's metrics of members, elections and Raft roles from events. `pump` calls it for each event, so that
//! the modules that send events need no counters of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use metrics::{counter, histogram};
use shared_events::{Body, ElectionEvent, ElectionResult, MemberEvent, Pool, RaftEvent, Role};
use shared_time::WallTime;

/// Serf: a member that rejoins within this time after a failure counts as flapping.
const FLAP_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct ConsulCounters {
    /// This server's node name, which distinguishes its elections from those of others.
    node_name: String,
    role: Option<Role>,
    /// Start of this server's last candidacy.
    candidate_since: Option<WallTime>,
    /// Members that failed within [`FLAP_TIMEOUT`].
    failed: BTreeMap<(Pool, String), WallTime>,
}

impl ConsulCounters {
    pub(super) fn new(node_name: &str) -> Self {
        Self { node_name: node_name.to_owned(), role: None, candidate_since: None, failed: BTreeMap::new() }
    }

    pub(super) fn record(&mut self, at: WallTime, body: &Body) {
        match body {
            Body::Member(event) => self.count_member(at, event),
            Body::Raft(RaftEvent::State(state)) => self.count_role(state.role),
            Body::Election(event) => self.count_election(at, event),
            _ => {}
        }
    }

    fn count_member(&mut self, at: WallTime, event: &MemberEvent) {
        let state = &event.report().state;
        let network = if state.pool == Pool::Wan { "wan" } else { "lan" };
        let count = |name: &'static str| counter!(name, "network" => network).increment(1);
        match event {
            MemberEvent::Joined(_) | MemberEvent::Rejoined(_) => {
                count("consul.serf.member.join");
                if self
                    .failed
                    .remove(&(state.pool, state.name.clone()))
                    .is_some_and(|failed| since(failed, at) < FLAP_TIMEOUT)
                {
                    count("consul.serf.member.flap");
                }
            }
            MemberEvent::Failed(_) => {
                count("consul.serf.member.failed");
                self.failed.retain(|_, failed| since(*failed, at) < FLAP_TIMEOUT);
                self.failed.insert((state.pool, state.name.clone()), at);
            }
            MemberEvent::Left(_) => {
                count("consul.serf.member.left");
                self.failed.remove(&(state.pool, state.name.clone()));
            }
            MemberEvent::Updated(_) => count("consul.serf.member.update"),
            _ => {}
        }
        match event {
            MemberEvent::Joined(_)
            | MemberEvent::Rejoined(_)
            | MemberEvent::Refuted(_)
            | MemberEvent::Alive(_)
            | MemberEvent::Updated(_) => count("consul.memberlist.msg.alive"),
            MemberEvent::Suspected(_) => count("consul.memberlist.msg.suspect"),
            MemberEvent::Failed(_) | MemberEvent::Left(_) => count("consul.memberlist.msg.dead"),
            _ => {}
        }
    }

    /// Counts a change of the Raft role. Candidacies are counted by [`Self::count_election`] instead, because an
    /// election may be won before the state event is sent.
    fn count_role(&mut self, role: Role) {
        // Consul: a learner is a follower without a vote.
        let role = if role == Role::Learner { Role::Follower } else { role };
        let before = self.role.replace(role);
        // Count the first event as a start as follower whatever its role: every server starts as one, but a single
        // server has left that role before its first state event.
        if before.is_none() || role == Role::Follower && before != Some(role) {
            counter!("consul.raft.state.follower").increment(1);
        }
        if role == Role::Leader && before != Some(role) {
            counter!("consul.raft.state.leader").increment(1);
        }
    }

    fn count_election(&mut self, at: WallTime, event: &ElectionEvent) {
        match event {
            ElectionEvent::HeartbeatLost { .. } => counter!("consul.raft.transition.heartbeat_timeout").increment(1),
            ElectionEvent::Started { candidate, pre_vote: false, .. } if *candidate == self.node_name => {
                counter!("consul.raft.state.candidate").increment(1);
                self.candidate_since = Some(at);
            }
            ElectionEvent::Ended(record) if record.candidate == self.node_name => {
                let started = self.candidate_since.take();
                if record.result == ElectionResult::Won
                    && let Some(started) = started
                {
                    histogram!("consul.raft.candidate.electSelf").record(since(started, at).as_secs_f64() * 1_000.0);
                }
            }
            _ => {}
        }
    }
}

fn since(earlier: WallTime, later: WallTime) -> Duration {
    Duration::from_micros(u64::try_from(later.micros().saturating_sub(earlier.micros())).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use agent_telemetry::Telemetry;
    use shared_events::{MemberReport, MemberState, MemberStatus, RaftState};

    use super::*;

    fn member(make: fn(MemberReport) -> MemberEvent) -> Body {
        let state = MemberState {
            pool: Pool::Lan,
            name: "b".to_owned(),
            address: "10.0.0.2".to_owned(),
            port: 8301,
            status: MemberStatus::Alive,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: BTreeMap::new(),
        };
        Body::Member(make(state.into()))
    }

    /// Checks the counters after events at these times, in seconds.
    #[track_caller]
    fn check(events: &[(i64, Body)], expected: &[(&str, u64)]) {
        let telemetry = Telemetry::default();
        let mut counters = ConsulCounters::new("a");
        metrics::with_local_recorder(&telemetry, || {
            events.iter().for_each(|(at, body)| counters.record(WallTime::from_micros(at * 1_000_000), body));
        });
        let counters = telemetry.snapshot().counters;
        let found: Vec<_> = counters.iter().map(|(id, sum)| (id.name.as_str(), sum.total_count)).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn member_that_rejoins_within_a_minute_is_flapping() {
        let joined = member(MemberEvent::Joined);
        let failed = member(MemberEvent::Failed);
        let back = member(MemberEvent::Rejoined);
        let events = [(0, joined), (10, failed.clone()), (69, back.clone()), (100, failed), (161, back)];
        check(
            &events,
            &[
                ("consul.memberlist.msg.alive", 3),
                ("consul.memberlist.msg.dead", 2),
                ("consul.serf.member.failed", 2),
                ("consul.serf.member.flap", 1),
                ("consul.serf.member.join", 3),
            ],
        );
    }

    #[test]
    fn first_state_counts_as_follower() {
        let state = |role: &Role| RaftState {
            role: *role,
            term: 1,
            leader_id: None,
            confirmed: true,
            leader_since: None,
            last_log: 0,
            commit: 0,
            applied: 0,
            snapshot: 0,
            peers: Vec::new(),
            differences: Vec::new(),
            is_excluded: false,
            is_disk_slow: false,
            widened_timing: None,
        };
        let roles = |roles: &[Role]| -> Vec<_> {
            roles.iter().map(|role| (0, Body::Raft(RaftEvent::State(state(role))))).collect()
        };
        let follower = "consul.raft.state.follower";
        let leader = "consul.raft.state.leader";
        check(&roles(&[Role::Leader, Role::Leader]), &[(follower, 1), (leader, 1)]);
        check(&roles(&[Role::Learner, Role::Follower]), &[(follower, 1)]);
        check(&roles(&[Role::Follower, Role::Candidate, Role::Leader, Role::Follower]), &[(follower, 2), (leader, 1)]);
    }

    #[test]
    fn elections_of_other_servers_are_not_counted() {
        let started = |candidate: &str, pre_vote| {
            let candidate = candidate.to_owned();
            let cause = String::new();
            Body::Election(ElectionEvent::Started { term: 2, candidate, cause, need: 2, voters: 3, pre_vote })
        };
        let events = [(0, started("a", true)), (0, started("b", false)), (0, started("a", false))];
        check(&events, &[("consul.raft.state.candidate", 1)]);
    }
}
