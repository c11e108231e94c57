//! The first line, and the figures that must agree with it on every screen.

use std::collections::BTreeMap;

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, answer, assert_hides, assert_shows, member, peers, progress, raft_state, t, won};
use console_ui::messages::connection::{AgentKind, ConnectionState, Identity};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Action, Msg, TimeStep};
use serde_json::json;
use shared_cluster::quorum::Verdict;
use shared_cluster::timeline::Phase;
use shared_events::*;

fn first_line(scenario: &mut Scenario) -> String {
    scenario.screen(120, 36).lines().nth(2).expect("a third line").to_owned()
}

#[track_caller]
fn check_first_line(scenario: &mut Scenario, expected: &str) {
    let line = first_line(scenario);
    assert!(line.contains(expected), "{line}");
}

#[test]
fn voter_without_raft_contact_is_not_up() {
    let mut scenario = fixture::healthy();
    scenario.polled(60_100, Polled::ElectionTimeout(300));
    check_first_line(&mut scenario, "● QUORUM OK  3 of 3 voters up · needs 2 · can lose 1");
    scenario.event(62_000, "srv-1", progress(2, 0, 18_240, 900));
    check_first_line(&mut scenario, "3 of 3 voters up");
    scenario.event(63_000, "srv-1", progress(2, 0, 18_240, 1_900));
    check_first_line(&mut scenario, "▲ QUORUM OK  2 of 3 voters up · needs 2 · can lose 0");
    assert_shows(&mut scenario, &["✖ srv-3", "silent", "1.9s"]);
    scenario.event(64_000, "srv-1", progress(2, 0, 18_241, 10));
    check_first_line(&mut scenario, "3 of 3 voters up");
}

/// Three HashiCorp servers, seen from the follower hc-2. hc-1 leads.
fn three_polled() -> Scenario {
    let mut scenario = Scenario::new(&["127.0.1.2:8500"]);
    scenario.link(0, ConnectionState::Live { kind: AgentKind::HashiCorp });
    let node = "hc-2".into();
    let node_id = IDS[1].into();
    let datacenter = "dc1".into();
    scenario.polled(0, Polled::Identity(Identity { node, node_id, datacenter, server: true, ..Identity::default() }));
    scenario.polled(0, Polled::ElectionTimeout(5_000));
    poll_self(&mut scenario, 10, "Follower", "31.5ms");
    scenario.polled(20, Polled::Leader(Some("127.0.1.1:8300".into())));
    let server = |at: usize| {
        let address = format!("127.0.1.{}:8300", at + 1);
        json!({"ID": IDS[at], "Node": format!("hc-{}", at + 1), "Address": address, "Leader": at == 0, "Voter": true,
            "ProtocolVersion": "3"})
    };
    let servers: Vec<_> = (0..3).map(server).collect();
    scenario.polled(30, Polled::RaftConfiguration(answer(json!({"Servers": servers, "Index": 0}))));
    let member = |at: usize| {
        let tags = json!({"dc": "dc1", "id": IDS[at], "port": "8300", "role": "consul"});
        json!({"Name": format!("hc-{}", at + 1), "Addr": format!("127.0.1.{}", at + 1), "Port": 8301, "Tags": tags,
            "Status": 1, "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5,
            "DelegateCur": 4})
    };
    let members: Vec<_> = (0..3).map(member).collect();
    scenario.polled(40, Polled::Members(answer(json!(members))));
    scenario.tick(50);
    scenario
}

fn poll_self(scenario: &mut Scenario, ms: i64, state: &str, last_contact: &str) {
    let stats = json!({"state": state, "term": "2", "last_contact": last_contact, "commit_index": "12"});
    scenario.polled(ms, Polled::Stats(answer(stats)));
}

/// Autopilot's view: hc-3 had its last contact with the leader this long ago.
fn poll_health(scenario: &mut Scenario, ms: i64, contact: &str, is_healthy: bool) {
    let server = |at: usize, contact: &str, healthy: bool| {
        json!({"ID": IDS[at], "Name": format!("hc-{}", at + 1), "Address": format!("127.0.1.{}:8300", at + 1),
            "SerfStatus": "alive", "Version": "1.8.7", "Leader": at == 0, "LastContact": contact,
            "LastTerm": if healthy { 2 } else { 0 }, "LastIndex": if healthy { 12 } else { 0 }, "Healthy": healthy,
            "Voter": true, "StableSince": t(-90_000).to_string()})
    };
    let servers = [server(0, "0s", true), server(1, "40ms", true), server(2, contact, is_healthy)];
    let health = json!({"Healthy": is_healthy, "FailureTolerance": 0, "Servers": servers});
    scenario.polled(ms, Polled::Autopilot(answer(health)));
}

#[test]
fn polled_leader_that_is_silent_is_not_named() {
    let mut scenario = three_polled();
    check_first_line(&mut scenario, "★ hc-1 leads term 2");
    poll_self(&mut scenario, 4_000, "Follower", "4.2s");
    check_first_line(&mut scenario, "★ hc-1 leads term 2");
    poll_self(&mut scenario, 6_000, "Follower", "6.2s");
    check_first_line(&mut scenario, "▲ LEADER ? 6.0s  as hc-2 sees it: no leader");
    assert!(!first_line(&mut scenario).contains("hc-1"));
}

#[test]
fn polled_new_leader_is_up_before_its_first_contact_is_reported() {
    let mut scenario = three_polled();
    scenario.polled(19_000, Polled::Leader(None));
    poll_self(&mut scenario, 20_000, "Follower", "19s");
    scenario.polled(20_500, Polled::Leader(Some("127.0.1.3:8300".into())));
    check_first_line(&mut scenario, "3 of 3 voters up");
    check_first_line(&mut scenario, "★ hc-3 leads term 2");
}

#[test]
fn polled_voter_that_does_not_answer_the_leader_is_not_up() {
    let mut scenario = three_polled();
    poll_health(&mut scenario, 1_000, "20ms", true);
    poll_health(&mut scenario, 3_000, "-1ns", false);
    check_first_line(&mut scenario, "3 of 3 voters up");
    poll_health(&mut scenario, 7_000, "-1ns", false);
    check_first_line(&mut scenario, "▲ QUORUM OK  2 of 3 voters up");
    assert_shows(&mut scenario, &["silent", "6.0s"]);
}

#[test]
fn polled_voter_that_never_answered_is_not_seen() {
    let mut scenario = three_polled();
    poll_health(&mut scenario, 1_000, "-1ns", false);
    check_first_line(&mut scenario, "2 of 3 voters up (1 not seen)");
}

#[test]
fn voter_out_of_reach_is_up_in_an_election_while_its_raft_port_is_open() {
    let mut scenario = three_polled();
    poll_health(&mut scenario, 1_000, "20ms", true);
    scenario.polled(9_000, Polled::Leader(None));
    scenario.stopped(9_000, &[0]);
    check_first_line(&mut scenario, "1 of 3 down (1 not seen)");
    scenario.send(Msg::RaftPorts { at: t(9_500), open: vec![IDS[2].into()], closed: vec![IDS[0].into()] });
    check_first_line(&mut scenario, "2 of 3 voters up · needs 2");
}

#[test]
fn values_that_are_no_longer_known_are_unknown() {
    let mut scenario = three_polled();
    let known = |scenario: &mut Scenario| {
        scenario.screen(120, 36);
        let rows = scenario.model.cluster.servers.iter();
        Vec::from_iter(rows.map(|row| (row.progress.healthy, row.current(|it| it.last_log), row.behind)))
    };
    poll_health(&mut scenario, 1_000, "20ms", true);
    assert_eq!(known(&mut scenario), [(Some(true), Some(12), Some(0)); 3]);
    scenario.stopped(2_000, &[2]);
    assert_eq!(known(&mut scenario)[2], (None, None, Some(0)));
    scenario.polled(9_000, Polled::Leader(None));
    scenario.stopped(9_000, &[0, 2]);
    assert_eq!(known(&mut scenario), [(None, None, None), (None, Some(12), None), (None, None, None)]);
}

#[test]
fn polled_outage_lasts_from_the_last_contact_to_the_new_leader() {
    let mut scenario = three_polled();
    poll_self(&mut scenario, 8_000, "Follower", "7.5s");
    scenario.polled(9_000, Polled::Leader(None));
    scenario.stopped(9_000, &[0]);
    scenario.tick(9_000);
    check_first_line(&mut scenario, "NO LEADER 8.5s");
    // A vote that the agent has granted counts as contact with a leader, and must not shorten the outage.
    poll_self(&mut scenario, 10_000, "Follower", "0.1s");
    scenario.log_line(14_300, "[INFO]  agent.server: New leader elected: payload=hc-3");
    scenario.press("3");
    assert_shows(&mut scenario, &["no writes for 13s"]);
}

#[test]
fn removed_dead_server_is_remembered_until_it_is_replaced_or_dismissed() {
    let smaller = |scenario: &mut Scenario, ms| {
        let left = member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Left);
        scenario.event(ms, "srv-1", Body::Member(MemberEvent::Left(left.into())));
        scenario.event(ms + 10, "srv-1", Body::Raft(RaftEvent::MembershipChanged { peers: peers(2) }));
        scenario.tick(ms + 1_000);
    };
    let mut scenario = fixture::three();
    smaller(&mut scenario, 61_000);
    check_first_line(&mut scenario, "can lose 0 · was 3 servers, is 2 since 10:01:01");
    assert_shows(&mut scenario, &["removed  srv-3", "was 3 servers, is 2; A: dismiss"]);
    scenario.press("A");
    check_first_line(&mut scenario, "▲ QUORUM OK  2 of 2 voters up · needs 2 · can lose 0    ★ srv-1 leads");
    let mut scenario = fixture::three();
    smaller(&mut scenario, 61_000);
    scenario.event(63_000, "srv-1", Body::Raft(RaftEvent::MembershipChanged { peers: peers(3) }));
    scenario.tick(64_000);
    assert_hides(&mut scenario, &["was 3 servers"]);
}

#[test]
fn server_that_left_by_itself_is_not_reported_as_removed() {
    let mut scenario = fixture::healthy();
    let left = member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Left);
    scenario.event(61_000, "srv-1", Body::Member(MemberEvent::Left(left.into())));
    scenario.event(61_010, "srv-1", Body::Raft(RaftEvent::MembershipChanged { peers: peers(2) }));
    check_first_line(&mut scenario, "▲ QUORUM OK  2 of 2 voters up · needs 2 · can lose 0    ★ srv-1 leads");
}

/// srv-2 replaces srv-1 as the leader. The last answer of srv-1 came 1.1 s before the new leader's first commit.
fn change_leader(scenario: &mut Scenario, ms: i64) -> ElectionRecord {
    let mut record = ElectionRecord { no_writes_ms: None, ..won(42, ms, "srv-2", &["srv-2", "srv-3"], 2) };
    record.votes.insert("srv-1".into(), VoteAnswer::Silent);
    scenario.event(ms, "srv-2", Body::Election(ElectionEvent::Ended(record.clone())));
    let leader_id = IDS[1].to_owned();
    let leader = "srv-2".to_owned();
    let elected = RaftEvent::LeaderElected { term: 42, leader_id, leader, leaderless_ms: 2 };
    scenario.event(ms + 1, "srv-1", Body::Raft(elected));
    let state = raft_state(3, Role::Follower, 42, Some(1), Some(ms));
    scenario.event(ms + 2, "srv-1", Body::Raft(RaftEvent::State(state)));
    record.no_writes_ms = Some(1_100);
    scenario.event(ms + 20, "srv-2", Body::Election(ElectionEvent::FirstCommit(record.clone())));
    scenario.tick(ms + 1_000);
    record
}

#[test]
fn time_without_writes_is_the_same_everywhere() {
    let mut scenario = fixture::healthy();
    change_leader(&mut scenario, 70_000);
    assert_shows(&mut scenario, &["election: srv-2 leads term 42, no writes for 1.1s"]);
    scenario.press("3");
    let screen = scenario.screen(120, 36);
    let row = screen.lines().find(|line| line.contains("42  10:01:10")).expect("the election");
    assert!(row.contains("won") && row.contains("1.1s"), "{row}");
    assert_shows(&mut scenario, &["last election no writes for 1.1s"]);
    assert_eq!(scenario.model.cluster.raft.timeline.outages().last(), Some((t(68_920), t(70_020))));
    scenario.press("T");
    assert_shows(&mut scenario, &["last time: no writes for 1.1s"]);
}

#[test]
fn granted_votes_are_kept_when_the_voter_dies() {
    let mut scenario = fixture::healthy();
    let record = change_leader(&mut scenario, 70_000);
    let vote = ElectionEvent::VoteGranted {
        term: 42,
        candidate: "srv-2".into(),
        voter: "srv-1".into(),
        tally: 3,
        need: 2,
        pre_vote: false,
    };
    scenario.event(70_100, "srv-2", Body::Election(vote));
    scenario.event(80_000, "srv-1", Body::Election(ElectionEvent::Past(record)));
    let election = scenario.model.cluster.raft.elections.find(42, "srv-2").expect("the election");
    let expected = ["srv-1", "srv-2", "srv-3"].map(|voter| (voter.to_owned(), VoteAnswer::Granted));
    assert_eq!(election.votes, BTreeMap::from(expected));
    assert_eq!(election.tally, Some(3));
}

#[test]
fn lost_quorum_has_an_age() {
    let mut scenario = fixture::no_quorum();
    check_first_line(&mut scenario, "✖ NO QUORUM 8.0s  1 of 3 voters up");
    assert!(matches!(scenario.model.cluster.verdict(), Verdict::NoQuorum { since: Some(at), .. } if at == t(62_000)));
}

#[test]
fn timeline_of_the_past_ends_at_the_displayed_moment() {
    let mut scenario = fixture::healthy();
    change_leader(&mut scenario, 70_000);
    scenario.press("3");
    assert_shows(&mut scenario, &["Leadership  last", " now "]);
    console_ui::update::update(
        &mut scenario.model,
        console_ui::messages::Msg::Action(Action::TimeTravel(TimeStep::PreviousEvent)),
    );
    assert_shows(&mut scenario, &["until 10:01:"]);
    assert_hides(&mut scenario, &[" now "]);
}

#[test]
fn servers_are_listed_by_name_whoever_leads() {
    let mut scenario = fixture::healthy();
    change_leader(&mut scenario, 70_000);
    let names: Vec<_> = scenario.model.cluster.servers.iter().map(|server| server.node.clone()).collect();
    assert_eq!(names, ["srv-1", "srv-2", "srv-3"]);
    assert_eq!(scenario.model.cluster.raft.timeline.at("srv-2", t(71_000)), Some(Phase::Leader));
}

#[test]
fn advice_on_a_restart_names_the_setting_of_autopilot() {
    for (is_on, expected) in [(true, "CleanupDeadServers is on"), (false, "CleanupDeadServers is off")] {
        let mut scenario = fixture::healthy();
        let configuration = json!({"CleanupDeadServers": is_on, "LastContactThreshold": "200ms",
            "MaxTrailingLogs": 250, "MinQuorum": 0, "ServerStabilizationTime": "10s", "RedundancyZoneTag": "",
            "DisableUpgradeMigration": false, "UpgradeVersionTag": "", "CreateIndex": 4, "ModifyIndex": 4});
        scenario.polled(60_100, Polled::AutopilotConfiguration(answer(configuration)));
        scenario.press("backtab j L pgdn");
        assert_shows(&mut scenario, &[expected]);
    }
}

#[test]
fn member_notes_are_sentences() {
    let mut scenario = fixture::healthy();
    let state = member("web-9", "172.20.20.99", "", MemberStatus::Alive);
    let provenance = Provenance { from: Some("srv-2".into()), ..Provenance::default() };
    let joined = MemberEvent::Joined(MemberReport { state, provenance });
    scenario.event(61_000, "srv-1", Body::Member(joined));
    scenario.press("2");
    assert_shows(&mut scenario, &["joined, reported by srv-2"]);
}
