//! Tests of the servers' health, the time of its last change, and the failure tolerance.

use shared_events::{MemberStatus, Pool};

use super::*;

const UP_TO_DATE: FollowerProgress = FollowerProgress {
    matched: 100,
    matched_term: 2,
    last_contact: Some(Duration::from_millis(50)),
    has_lost_log: false,
};

/// A leader, `n1`, of three voters and a learner, `n4`.
struct World {
    health: HealthHistory,
    config: AutopilotConfig,
    peers: Vec<RaftPeer>,
    members: Vec<MemberState>,
    followers: BTreeMap<String, FollowerProgress>,
}

fn id(n: u8) -> String {
    format!("id-{n}")
}

impl World {
    fn new() -> Self {
        let peer =
            |n: u8| RaftPeer { id: id(n), node: format!("n{n}"), address: format!("10.0.0.{n}:8300"), voter: n < 4 };
        let member = |n: u8| MemberState {
            pool: Pool::Lan,
            name: format!("n{n}"),
            address: format!("10.0.0.{n}"),
            port: 8301,
            status: MemberStatus::Alive,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: [("role", "consul"), ("port", "8300"), ("vsn", "2"), ("build", "1.8.7:x"), ("id", &id(n))]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        };
        Self {
            health: HealthHistory::default(),
            config: AutopilotConfig::default(),
            peers: (1..=4).map(peer).collect(),
            members: (1..=4).map(member).collect(),
            followers: (2..=4).map(|n| (id(n), UP_TO_DATE)).collect(),
        }
    }

    fn assess(&mut self, second: u64) -> OperatorHealth {
        let leader = LeaderView {
            has_bootstrapped_acls: false,
            state_format: 1,
            server_id: "id-1",
            datacenter: "dc1",
            bootstrap: false,
            term: 2,
            last_log: 120,
            heartbeat: Duration::from_millis(50),
            peers: &self.peers,
            followers: &self.followers,
        };
        let now = Moment::from_micros(second * 1_000_000);
        let wall = WallTime::from_micros(i64::try_from(second).expect("small") * 1_000_000 + 7);
        self.health.assess((now, wall), &self.config, &leader, &self.members)
    }

    /// Compares the names of the healthy servers and the failure tolerance.
    #[track_caller]
    fn check(&mut self, second: u64, healthy: &[&str], tolerance: u64) {
        let seen = self.assess(second);
        let names: Vec<_> = seen.servers.iter().filter(|server| server.healthy).map(|server| &*server.name).collect();
        assert_eq!((&names[..], seen.failure_tolerance), (healthy, tolerance), "at second {second}");
        assert_eq!(seen.healthy, healthy.len() == 4);
    }
}

#[test]
fn health_is_reported_as_consul_reports_it() {
    let mut world = World::new();
    world.followers.insert(id(3), FollowerProgress { last_contact: Some(Duration::from_secs(9)), ..UP_TO_DATE });
    world.members[2].status = MemberStatus::Failed;
    let seen = world.assess(1).servers;
    let leader = ServerHealth {
        id: id(1),
        name: "n1".to_owned(),
        address: "10.0.0.1:8300".to_owned(),
        serf_status: "alive".to_owned(),
        version: "1.8.7".to_owned(),
        leader: true,
        last_contact: "0s".to_owned(),
        last_term: 2,
        last_index: 120,
        healthy: true,
        voter: true,
        stable_since: "1970-01-01T00:00:01Z".to_owned(),
    };
    assert_eq!(seen[0], leader);
    assert_eq!((&*seen[1].last_contact, seen[1].last_index, seen[1].leader), ("50ms", 100, false));
    let dead = (&*seen[2].serf_status, &*seen[2].last_contact, seen[2].last_term, seen[2].last_index);
    assert_eq!(dead, ("failed", "-1ns", 0, 0));
    assert_eq!((seen[2].healthy, &*seen[2].stable_since), (false, ZERO_TIME));
}

#[test]
fn a_failed_voter_lowers_the_failure_tolerance_and_a_failed_learner_does_not() {
    let mut world = World::new();
    world.check(0, &["n1", "n2", "n3", "n4"], 1);
    world.members[3].status = MemberStatus::Failed;
    world.check(2, &["n1", "n2", "n3"], 1);
    world.members[2].status = MemberStatus::Failed;
    world.check(4, &["n1", "n2"], 0);
    world.members.remove(1);
    world.check(6, &["n1"], 0);
}

#[test]
fn a_server_that_is_silent_or_behind_or_in_another_term_is_unhealthy() {
    let mut world = World::new();
    let slow = FollowerProgress { last_contact: Some(Duration::from_millis(400)), ..UP_TO_DATE };
    for progress in [
        slow,
        FollowerProgress { matched: 9, ..UP_TO_DATE },
        FollowerProgress { matched_term: 1, ..UP_TO_DATE },
        FollowerProgress::default(),
    ] {
        world.config = AutopilotConfig { max_trailing_logs: 110, ..AutopilotConfig::default() };
        world.followers.insert(id(2), progress);
        world.check(0, &["n1", "n3", "n4"], 0);
    }
    world.config.last_contact_threshold = Duration::from_millis(500);
    world.followers.insert(id(2), slow);
    world.check(2, &["n1", "n2", "n3", "n4"], 1);
}

#[test]
fn a_server_is_stable_after_being_healthy_for_the_stabilization_time() {
    let mut world = World::new();
    world.assess(0);
    let stable = |world: &World, second: u64| {
        world.health.is_healthy_for(
            Moment::from_micros(second * 1_000_000),
            world.config.server_stabilization_time,
            "id-2",
        )
    };
    assert!(!stable(&world, 9) && stable(&world, 10));
    world.followers.remove(&id(2));
    world.assess(11);
    assert!(!stable(&world, 60), "unhealthy");
    world.followers.insert(id(2), UP_TO_DATE);
    assert_eq!(world.assess(61).servers[1].stable_since, "1970-01-01T00:01:01Z");
    assert!(!stable(&world, 70) && stable(&world, 71));
    world.config.server_stabilization_time = Duration::from_secs(60);
    assert!(!stable(&world, 71), "a new setting applies at once");
}
