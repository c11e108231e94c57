//! The changes planned for new, moved, copied, leaving and dead servers.

use shared_events::Pool;
use shared_time::WallTime;

use super::super::health::FollowerProgress;
use super::*;

fn id(n: u8) -> String {
    format!("id-{n}")
}

fn member(n: u8, status: MemberStatus) -> MemberState {
    let tags = [
        ("role", "consul".to_owned()),
        ("dc", "dc1".to_owned()),
        ("port", "8300".to_owned()),
        ("vsn", "2".to_owned()),
        ("build", "1.8.7:".to_owned()),
        ("id", id(n)),
        ("impl", "quorate-0.7.0".to_owned()),
        ("state", FORMAT_MIN.to_string()),
    ];
    MemberState {
        pool: Pool::Lan,
        name: format!("n{n}"),
        address: format!("10.0.0.{n}"),
        port: 8301,
        status,
        incarnation: 1,
        protocol: 2,
        versions: [1, 5, 2, 2, 5, 4],
        tags: tags.into_iter().map(|(k, v)| (k.to_owned(), v)).collect(),
    }
}

fn peer(n: u8, voter: bool) -> RaftPeer {
    RaftPeer { id: id(n), node: format!("n{n}"), address: format!("10.0.0.{n}:8300"), voter }
}

const UP_TO_DATE: FollowerProgress = FollowerProgress {
    matched: 100,
    matched_term: 2,
    last_contact: Some(Duration::from_millis(50)),
    has_lost_log: false,
};

/// The leader `n1` and its servers.
struct World {
    planner: VoterPlanner,
    health: HealthHistory,
    peers: Vec<RaftPeer>,
    members: Vec<MemberState>,
    followers: BTreeMap<String, FollowerProgress>,
    config: AutopilotConfig,
    state_format: u32,
    has_bootstrapped_acls: bool,
}

impl World {
    fn of(voters: &[u8]) -> Self {
        Self {
            planner: VoterPlanner::default(),
            health: HealthHistory::default(),
            peers: voters.iter().map(|n| peer(*n, true)).collect(),
            members: voters.iter().map(|n| member(*n, MemberStatus::Alive)).collect(),
            followers: voters.iter().map(|n| (id(*n), UP_TO_DATE)).collect(),
            config: AutopilotConfig::default(),
            state_format: 1,
            has_bootstrapped_acls: false,
        }
    }

    fn status(&mut self, n: u8, status: MemberStatus) {
        self.members.retain(|member| member.name != format!("n{n}"));
        self.members.push(member(n, status));
        if status != MemberStatus::Alive {
            self.followers
                .insert(id(n), FollowerProgress { last_contact: Some(Duration::from_secs(60)), ..UP_TO_DATE });
        }
    }

    fn plan(&mut self, second: u64) -> Plan {
        let leader = LeaderView {
            state_format: self.state_format,
            has_bootstrapped_acls: self.has_bootstrapped_acls,
            server_id: &id(1),
            datacenter: "dc1",
            bootstrap: true,
            term: 2,
            last_log: 120,
            heartbeat: Duration::from_millis(100),
            peers: &self.peers,
            followers: &self.followers,
        };
        let now = Moment::from_micros(second * 1_000_000);
        self.health.assess((now, WallTime::from_micros(0)), &self.config, &leader, &self.members);
        self.planner.plan(now, &self.config, &leader, &self.members, &self.health)
    }

    #[track_caller]
    fn check(&mut self, second: u64, expected: Option<Change>) {
        assert_eq!(self.plan(second).change, expected, "at second {second}");
    }
}

fn remove(n: u8, reason: RemovalReason) -> Option<Change> {
    Some(Change::Remove { id: id(n), name: format!("n{n}"), reason })
}

#[test]
fn a_cluster_with_bootstrapped_acls_adds_a_server_without_them_only_by_choice() {
    const DENY: &str = "acls=1 acl_mode=deny";
    const OFF: &str = "acls=0 acl_mode=off";
    const UNSET: &str = "acls=0 acl_mode=unset";
    // Releases before 0.8.0 have only the tag `acls`.
    for (has_bootstrapped_acls, leader, new, is_added) in [
        (true, DENY, DENY, true),
        (true, DENY, OFF, true),
        (true, DENY, UNSET, false),
        (true, DENY, "acls=1", true),
        (true, DENY, "acls=0", false),
        (true, UNSET, "acls=0", false),
        (true, OFF, "acls=0", true),
        (true, OFF, UNSET, false),
        (false, DENY, UNSET, true),
        (false, DENY, "acls=0", true),
    ] {
        let mut world = World { has_bootstrapped_acls, ..World::of(&[1]) };
        world.status(2, MemberStatus::Alive);
        for (member, tags) in world.members.iter_mut().zip([leader, new]) {
            let pairs = tags.split(' ').filter_map(|tag| tag.split_once('='));
            member.tags.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        let plan = world.plan(0);
        assert_eq!(plan.change.is_some(), is_added, "{leader}; {new}");
        assert_eq!(plan.warnings.concat().contains("acl.enabled"), !is_added, "{leader}; {new}");
    }
}

#[test]
fn a_configuration_that_matches_the_pool_is_not_changed() {
    let mut world = World::of(&[1, 2, 3]);
    assert_eq!(world.plan(0), Plan::default());
}

#[test]
fn a_new_server_is_a_learner_until_it_is_stable() {
    let mut world = World::of(&[1, 2, 3]);
    world.status(4, MemberStatus::Alive);
    world.check(0, Some(Change::AddLearner { id: id(4), name: "n4".into(), address: "10.0.0.4:8300".into() }));
    world.peers.push(peer(4, false));
    world.check(1, None);
    world.followers.insert(id(4), UP_TO_DATE);
    world.check(2, None);
    assert_eq!(world.plan(11).retry_in, Some(RETRY_INTERVAL));
    world.check(12, Some(Change::Promote { id: id(4), name: "n4".into() }));
    world.followers.insert(id(4), FollowerProgress { matched: 0, ..UP_TO_DATE });
    world.config.max_trailing_logs = 20;
    world.check(13, None);
    world.followers.insert(id(4), FollowerProgress { matched: 110, ..UP_TO_DATE });
    world.check(14, None);
    world.check(24, Some(Change::Promote { id: id(4), name: "n4".into() }));
}

#[test]
fn a_nonvoter_stays_a_learner() {
    let mut world = World::of(&[1]);
    world.status(4, MemberStatus::Alive);
    world.members[1].tags.insert("nonvoter".into(), "1".into());
    world.peers.push(peer(4, false));
    world.followers.insert(id(4), UP_TO_DATE);
    world.check(0, None);
    world.check(60, None);
}

#[test]
fn a_new_address_is_updated_in_the_configuration() {
    let mut world = World::of(&[1, 2, 3]);
    world.members[2].address = "10.0.0.9".into();
    world.check(0, Some(Change::Update { id: id(3), name: "n3".into(), address: "10.0.0.9:8300".into() }));
}

#[test]
fn a_server_that_moves_to_the_address_of_a_dead_one_does_not_replace_it() {
    let mut world = World::of(&[1, 2, 3]);
    world.status(3, MemberStatus::Failed);
    world.members[1].address = "10.0.0.3".into();
    world.check(0, Some(Change::Update { id: id(2), name: "n2".into(), address: "10.0.0.3:8300".into() }));
    world.peers[1].address = "10.0.0.3:8300".into();
    world.check(1, None);
}

#[test]
fn a_copied_server_is_never_added_and_warned_of_once() {
    let mut world = World::of(&[1, 2, 3]);
    let mut copy = member(4, MemberStatus::Alive);
    copy.tags.insert("id".into(), id(3));
    // Give the copy a name that sorts before the original's.
    copy.name = "a".into();
    world.members.insert(0, copy);
    let plan = world.plan(0);
    assert_eq!((plan.change, plan.warnings.len(), plan.retry_in), (None, 0, Some(RETRY_INTERVAL)));
    let warnings = world.plan(30).warnings;
    assert!(warnings[0].contains("a at 10.0.0.4:8300 has the node ID id-3 of n3"), "{warnings:?}");
    assert!(warnings[0].contains("move the contents of its data directory aside"), "{warnings:?}");
    assert_eq!(world.plan(31), Plan { retry_in: Some(RETRY_INTERVAL), ..Plan::default() }, "not repeated");
    world.status(3, MemberStatus::Failed);
    world.check(32, None);
}

#[test]
fn a_server_that_returns_under_another_name_and_address_is_updated_once_its_old_name_has_failed() {
    let mut world = World::of(&[1, 2, 3]);
    let mut renamed = member(4, MemberStatus::Alive);
    renamed.tags.insert("id".into(), id(3));
    world.members.push(renamed);
    world.check(0, None);
    world.status(3, MemberStatus::Failed);
    world.check(5, Some(Change::Update { id: id(3), name: "n4".into(), address: "10.0.0.4:8300".into() }));
}

#[test]
fn a_server_that_left_is_removed_at_once_and_a_dead_one_after_a_while() {
    let mut world = World::of(&[1, 2, 3]);
    world.status(3, MemberStatus::Left);
    world.check(0, remove(3, RemovalReason::Left));
    world.status(3, MemberStatus::Failed);
    world.check(1, None);
    world.check(29, None);
    world.check(31, remove(3, RemovalReason::Dead));
    world.members.retain(|member| member.name != "n3");
    world.check(32, remove(3, RemovalReason::Unknown));
    world.status(3, MemberStatus::Alive);
    world.followers.insert(id(3), UP_TO_DATE);
    world.check(33, None);
    world.status(3, MemberStatus::Failed);
    world.check(34, None);
    world.config.cleanup_dead_servers = false;
    world.check(90, None);
    world.config.cleanup_dead_servers = true;
    world.check(91, remove(3, RemovalReason::Dead));
}

#[test]
fn dead_servers_stay_if_removing_them_would_risk_the_quorum() {
    let mut world = World::of(&[1, 2, 3, 4, 5]);
    world.status(4, MemberStatus::Failed);
    world.status(5, MemberStatus::Failed);
    world.check(0, None);
    world.check(40, remove(4, RemovalReason::Dead));
    world.config.min_quorum = 4;
    let plan = world.plan(41);
    assert_eq!((plan.change, plan.warnings.len()), (None, 1));
    assert_eq!(world.plan(42).warnings.len(), 0, "not repeated");
    let mut world = World::of(&[1, 2]);
    world.status(2, MemberStatus::Failed);
    world.check(0, None);
    world.check(60, None);
}

#[test]
fn nothing_is_changed_while_no_majority_answers() {
    let mut world = World::of(&[1, 2, 3]);
    world.status(3, MemberStatus::Left);
    world.followers.insert(id(2), FollowerProgress { last_contact: Some(Duration::from_secs(5)), ..UP_TO_DATE });
    world.check(0, None);
    world.check(60, None);
}

#[test]
fn a_new_leader_plans_again_until_a_majority_has_answered() {
    let mut world = World::of(&[1, 2, 3]);
    world.followers.clear();
    world.members.push(member(4, MemberStatus::Alive));
    let plan = world.plan(0);
    assert_eq!((plan.change, plan.retry_in), (None, Some(RETRY_INTERVAL)));
    world.followers = [2, 3].map(|n| (id(n), UP_TO_DATE)).into();
    let four = Change::AddLearner { id: id(4), name: "n4".to_owned(), address: "10.0.0.4:8300".to_owned() };
    world.check(1, Some(four));
}

#[test]
fn a_replaced_server_is_removed_before_its_successor_is_added() {
    let mut world = World::of(&[1, 2, 3]);
    world.members.retain(|member| member.name != "n3");
    world.followers.remove(&id(3));
    let mut wiped = member(3, MemberStatus::Alive);
    wiped.tags.insert("id".into(), id(7));
    world.members.push(wiped);
    world.check(0, remove(3, RemovalReason::Replaced));
    world.peers.retain(|peer| peer.node != "n3");
    world.check(1, Some(Change::AddLearner { id: id(7), name: "n3".into(), address: "10.0.0.3:8300".into() }));
}

#[test]
fn hashicorps_servers_and_old_releases_and_dev_servers_are_refused() {
    for (tag, value, words) in
        [("impl", "", "HashiCorp's Consul"), ("state", "6", "through 0.7.0"), (DEV_TAG, "1", "runs with -dev")]
    {
        let mut world = World::of(&[1]);
        let mut other = member(2, MemberStatus::Alive);
        other.tags.insert(tag.into(), value.into());
        world.members.push(other);
        let plan = world.plan(0);
        assert_eq!(plan.change, None);
        assert!(plan.warnings[0].contains("n2") && plan.warnings[0].contains(words), "{:?}", plan.warnings);
        assert_eq!(world.plan(1).warnings, Vec::<String>::new());
    }
}

#[test]
fn a_new_server_is_refused_while_its_join_addresses_belong_to_another_cluster() {
    for later in ["ours", ""] {
        let mut world = World::of(&[1]);
        world.members[0].tags.insert(CLUSTER_TAG.into(), "ours".into());
        world.members.push(member(2, MemberStatus::Alive));
        world.members[1].tags.insert(JOINS_TAG.into(), "other".into());
        let plan = world.plan(0);
        assert_eq!(plan.change, None);
        assert!(plan.warnings[0].contains("join between n2 and this server"), "{:?}", plan.warnings);
        world.members[1].tags.insert(JOINS_TAG.into(), later.into());
        world.check(1, Some(Change::AddLearner { id: id(2), name: "n2".into(), address: "10.0.0.2:8300".into() }));
    }
}

#[test]
fn a_server_that_cannot_read_the_state_is_refused_until_it_is_upgraded() {
    let mut world = World::of(&[1]);
    world.state_format = FORMAT_MIN + 1;
    world.members.push(member(2, MemberStatus::Alive));
    let plan = world.plan(0);
    assert_eq!(plan.change, None);
    assert!(plan.warnings[0].ends_with("upgrade n2"), "{:?}", plan.warnings);
    world.members[1].tags.insert("state".into(), world.state_format.to_string());
    world.check(1, Some(Change::AddLearner { id: id(2), name: "n2".into(), address: "10.0.0.2:8300".into() }));
}

#[test]
fn a_server_that_an_operator_removed_is_not_added_again_at_once() {
    let mut world = World::of(&[1, 2, 3]);
    world.check(0, None);
    world.peers.retain(|peer| peer.node != "n3");
    world.check(1, None);
    world.check(60, None);
    world.check(61, Some(Change::AddLearner { id: id(3), name: "n3".into(), address: "10.0.0.3:8300".into() }));
}

#[test]
fn a_server_that_was_removed_before_the_first_plan_is_not_added_again_at_once() {
    let mut world = World::of(&[1, 2, 3]);
    world.planner = VoterPlanner::new(world.peers.clone());
    world.peers.retain(|peer| peer.node != "n3");
    world.check(0, None);
}

#[test]
fn a_server_that_left_is_added_as_soon_as_it_is_back() {
    let mut world = World::of(&[1, 2, 3]);
    world.check(0, None);
    world.peers.retain(|peer| peer.node != "n3");
    world.check(1, None);
    world.status(3, MemberStatus::Left);
    world.check(2, None);
    world.status(3, MemberStatus::Alive);
    world.check(3, Some(Change::AddLearner { id: id(3), name: "n3".into(), address: "10.0.0.3:8300".into() }));
}

#[test]
fn a_voter_that_lost_its_log_is_removed_and_added_again() {
    let mut world = World::of(&[1, 2, 3]);
    world.followers.insert(
        id(3),
        FollowerProgress { last_contact: Some(Duration::from_secs(2)), has_lost_log: true, ..UP_TO_DATE },
    );
    world.config.cleanup_dead_servers = false;
    world.check(0, remove(3, RemovalReason::LostLog));
    world.peers.pop();
    world.check(1, Some(Change::AddLearner { id: id(3), name: "n3".into(), address: "10.0.0.3:8300".into() }));
    world.peers.push(peer(3, false));
    world.check(2, None);
}

#[test]
fn a_voter_that_lost_its_log_stays_if_too_few_others_answer() {
    for others in [&[1, 2][..], &[1, 2, 3, 4]] {
        let mut world = World::of(others);
        let silent = FollowerProgress { last_contact: Some(Duration::from_secs(60)), ..UP_TO_DATE };
        for gone in &others[2..] {
            world.followers.insert(id(*gone), silent);
        }
        world.followers.insert(id(2), FollowerProgress { has_lost_log: true, ..silent });
        let plan = world.plan(0);
        assert_eq!((plan.change, plan.retry_in), (None, Some(RETRY_INTERVAL)));
        let words =
            format!("n2 has lost its Raft log and cannot be removed: too few of the {} other", others.len() - 1);
        assert!(plan.warnings.iter().any(|text| text.contains(&words)), "{:?}", plan.warnings);
        assert_eq!(world.plan(1).warnings, Vec::<String>::new(), "not repeated");
    }
}

#[test]
fn a_server_that_answers_has_time_to_refute_that_it_left() {
    let mut world = World::of(&[1, 2, 3]);
    world.status(3, MemberStatus::Left);
    world.followers.insert(id(3), UP_TO_DATE);
    let plan = world.plan(0);
    assert_eq!((plan.change, plan.retry_in), (None, Some(RETRY_INTERVAL)));
    world.check(4, None);
    world.check(5, remove(3, RemovalReason::Left));
}
