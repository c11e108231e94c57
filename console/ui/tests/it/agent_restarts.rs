//! Agents that restart, with or without their data, or as another cluster.

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, assert_hides, assert_shows, member, progress, raft_state, t, won};
use console_ui::messages::connection::{AgentKind, ConnectionError, ConnectionState};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Msg, PollError, Source, StreamFrame};
use serde_json::json;
use shared_cluster::timeline::Phase;
use shared_events::*;

/// The agent of [`fixture::single`] is unreachable from second 30 to 60, then returns as `id` in this state.
fn restart(id: &str, state: RaftState, past: Option<ElectionRecord>) -> Scenario {
    let mut scenario = fixture::single();
    scenario.lost(30_000, ConnectionError::Ended, 1, 31_000);
    scenario.link(60_000, ConnectionState::Live { kind: AgentKind::Quorate });
    let reason = "the event ID belongs to another agent or to an earlier run of this one".to_owned();
    scenario.frame(60_000, StreamFrame::Reset { reason });
    fixture::running(&mut scenario, 60_001, "srv-1", id, "172.20.20.10");
    let me = member("srv-1", "172.20.20.10", id, MemberStatus::Alive);
    scenario.event(60_002, "srv-1", Body::Member(MemberEvent::Present(me.into())));
    if let Some(record) = past {
        scenario.event(60_003, "srv-1", Body::Election(ElectionEvent::Past(record)));
    }
    scenario.event(60_004, "srv-1", Body::Raft(RaftEvent::State(state)));
    scenario.frame(60_005, StreamFrame::SnapshotEnd);
    scenario.tick(62_000);
    scenario
}

fn state_of(id: &str, term: u64, since: i64) -> RaftState {
    let mut state = raft_state(1, Role::Leader, term, Some(0), Some(since));
    state.peers[0].id = id.into();
    state.leader_id = Some(id.into());
    state
}

#[test]
fn agent_with_new_id_and_lower_term_is_another_cluster() {
    let mut scenario = fixture::three();
    scenario.lost(61_000, ConnectionError::Ended, 1, 62_000);
    scenario.link(63_000, ConnectionState::Live { kind: AgentKind::Quorate });
    scenario.frame(
        63_000,
        StreamFrame::Reset { reason: "the event ID belongs to another agent or to an earlier run of this one".into() },
    );
    let id = "77770000-0000-4000-8000-000000000009";
    fixture::running(&mut scenario, 63_001, "srv-1", id, "172.20.20.10");
    let me = member("srv-1", "172.20.20.10", id, MemberStatus::Alive);
    scenario.event(63_002, "srv-1", Body::Member(MemberEvent::Present(me.into())));
    scenario.event(63_003, "srv-1", Body::Election(ElectionEvent::Past(won(2, 62_500, "srv-1", &["srv-1"], 0))));
    scenario.event(63_004, "srv-1", Body::Raft(RaftEvent::State(state_of(id, 2, 62_501))));
    scenario.frame(63_005, StreamFrame::SnapshotEnd);
    scenario.tick(64_000);
    assert_shows(&mut scenario, &["srv-1 leads term 2", "1 of 1 voter up", "srv-1 has a new ID, 77770000"]);
    assert_hides(&mut scenario, &["leads term 41", "follower"]);
    scenario.press("3");
    assert_shows(&mut scenario, &["Elections 1", "leader"]);
}

#[test]
fn server_without_its_data_restarts_in_a_lower_term() {
    let mut scenario = restart(IDS[0], state_of(IDS[0], 1, 59_000), None);
    assert_shows(&mut scenario, &["srv-1 leads term 1", "terms and elections start over"]);
    assert_hides(&mut scenario, &["term 2 for"]);
}

#[test]
fn server_with_its_data_keeps_its_elections() {
    let mut scenario = restart(IDS[0], state_of(IDS[0], 3, 59_500), Some(won(3, 59_500, "srv-1", &["srv-1"], 3)));
    assert_shows(&mut scenario, &["srv-1 leads term 3", "srv-1's agent was restarted"]);
    assert_hides(&mut scenario, &["start over", "new snapshot"]);
    scenario.press("3");
    assert_shows(&mut scenario, &["Elections 2"]);
}

#[test]
fn outage_of_a_single_voter_includes_its_downtime() {
    let record = ElectionRecord { no_writes_ms: None, ..won(3, 59_500, "srv-1", &["srv-1"], 3) };
    let mut scenario = restart(IDS[0], state_of(IDS[0], 3, 59_500), Some(record));
    scenario.press("3");
    // The agent measures the outage only from its own start. The console knows that the only voter was gone, and so
    // that there was no leader, since second 30.
    assert_shows(&mut scenario, &["last election no writes for 30s"]);
    assert_hides(&mut scenario, &["3ms"]);
}

#[test]
fn outage_is_unknown_while_one_of_several_voters_restarts() {
    let mut scenario = fixture::three();
    scenario.lost(61_000, ConnectionError::Ended, 1, 62_000);
    scenario.link(90_000, ConnectionState::Live { kind: AgentKind::Quorate });
    scenario.frame(
        90_000,
        StreamFrame::Reset { reason: "the event ID belongs to another agent or to an earlier run of this one".into() },
    );
    fixture::running(&mut scenario, 90_001, "srv-1", IDS[0], "172.20.20.10");
    scenario.event(90_002, "srv-1", Body::Raft(RaftEvent::State(raft_state(3, Role::Candidate, 42, None, None))));
    scenario.frame(90_003, StreamFrame::SnapshotEnd);
    let record = ElectionRecord { no_writes_ms: None, ..won(42, 91_000, "srv-1", &["srv-1", "srv-3"], 3) };
    scenario.event(91_003, "srv-1", Body::Election(ElectionEvent::Ended(record.clone())));
    scenario.follow(91_004, "srv-1", 42, 0);
    scenario.event(91_005, "srv-1", Body::Election(ElectionEvent::FirstCommit(record)));
    scenario.tick(92_000);
    scenario.press("3");
    assert_shows(&mut scenario, &["last election no writes for ?", "srv-1 leads term 42"]);
    assert_hides(&mut scenario, &["3ms"]);
}

#[test]
fn past_election_is_sorted_into_the_events_by_time() {
    let mut scenario = fixture::three();
    let record = won(38, -6_000_000, "srv-3", &["srv-1", "srv-3"], 200);
    scenario.event(61_000, "srv-1", Body::Election(ElectionEvent::Past(record)));
    let order: Vec<_> = scenario.model.cluster.event_log.newest().map(|entry| entry.at).collect();
    assert!(order.is_sorted_by(|newer, older| newer >= older), "{order:?}");
    assert!(order.contains(&t(-6_000_000)), "{order:?}");
}

#[test]
fn ports_are_dropped_before_the_address_column() {
    let mut scenario = fixture::three();
    let mut state = raft_state(3, Role::Leader, 41, Some(0), Some(0));
    state.peers.iter_mut().for_each(|peer| peer.address = format!("127.148.173.1{}:18300", &peer.node[4..]));
    scenario.event(61_000, "srv-1", Body::Raft(RaftEvent::State(state)));
    assert_shows(&mut scenario, &["ADDRESS", "127.148.173.11 ", "CONTACT"]);
}

/// The Raft configuration of a single server, which leads.
fn single_server(id: &str) -> Polled {
    let servers = json!([{
        "ID": id, "Node": "vm", "Address": "127.0.0.1:8300", "Leader": true, "ProtocolVersion": "3", "Voter": true,
    }]);
    Polled::RaftConfiguration(fixture::answer(json!({"Servers": servers, "Index": 0})))
}

#[test]
fn polled_leader_with_a_new_id_is_shown_under_it() {
    let mut scenario = fixture::hashicorp();
    scenario.lost(20_000, ConnectionError::Refused, 1, 21_000);
    scenario.link(30_000, ConnectionState::Live { kind: AgentKind::HashiCorp });
    scenario.polled(30_001, Polled::Leader(Some("127.0.0.1:8300".into())));
    scenario.polled(30_002, single_server("99990000-0000-4000-8000-000000000009"));
    scenario.tick(32_000);
    assert_eq!(scenario.model.cluster.raft.leader_id(), Some("99990000-0000-4000-8000-000000000009"));
    assert_shows(&mut scenario, &["vm leads", "vm has a new ID, 99990000"]);
    assert_hides(&mut scenario, &["left the Raft configuration"]);
}

#[test]
fn polled_server_without_its_data_restarts_in_a_lower_term() {
    let mut scenario = fixture::hashicorp();
    let stats = |term: &str| Polled::Stats(fixture::answer(json!({"state": "Leader", "term": term})));
    scenario.polled(11_000, stats("9"));
    assert_shows(&mut scenario, &["leads term 9"]);
    scenario.polled(13_000, stats("2"));
    scenario.polled(13_100, Polled::Leader(Some("127.0.0.1:8300".into())));
    assert_shows(&mut scenario, &["vm leads term 2", "terms and elections start over"]);
}

#[test]
fn an_answer_that_an_election_overtook_is_no_other_cluster() {
    let mut scenario = fixture::three();
    scenario.press("3");
    let before = scenario.model.cluster.raft.elections.len();
    assert!(before > 0);
    let stats = json!({"state": "Follower", "term": "40", "last_log_index": "1"});
    scenario.polled(61_000, Polled::Stats(fixture::answer(stats)));
    scenario.tick(62_000);
    assert_eq!(scenario.model.cluster.raft.elections.len(), before);
    assert_shows(&mut scenario, &["leads term 41"]);
    assert_hides(&mut scenario, &["start over"]);
}

#[test]
fn outage_of_a_polled_single_server_starts_when_it_was_lost() {
    let mut scenario = fixture::hashicorp();
    scenario.lost(20_000, ConnectionError::Refused, 1, 21_000);
    scenario.link(50_000, ConnectionState::Live { kind: AgentKind::HashiCorp });
    scenario.polled(50_100, Polled::Leader(None));
    scenario.tick(51_000);
    assert_shows(&mut scenario, &["NO LEADER 31s"]);
    scenario.polled(52_000, Polled::Leader(Some("127.0.0.1:8300".into())));
    scenario.tick(53_000);
    scenario.press("3");
    assert_shows(&mut scenario, &["last election no writes for 32s"]);
}

#[test]
fn polled_leader_that_leaves_is_down_on_the_timeline() {
    let mut scenario = fixture::hashicorp();
    scenario.polled(20_000, Polled::Leader(None));
    scenario.polled(20_010, Polled::Stats(fixture::answer(json!({"state": "Follower", "term": "2"}))));
    scenario.tick(21_000);
    assert_eq!(scenario.model.cluster.raft.timeline.at("vm", t(21_000)), Some(Phase::NoLeader));
    scenario.polled(22_000, Polled::Leader(Some("127.0.0.1:8300".into())));
    let stats = json!({"state": "Leader", "term": "3", "leader_addr": "127.0.0.1:8300"});
    scenario.polled(22_010, Polled::Stats(fixture::answer(stats)));
    scenario.tick(23_000);
    assert_eq!(scenario.model.cluster.raft.timeline.terms.get(&3), Some(&t(22_000)));
    scenario.log_line(24_000, "[INFO]  agent.server.serf.lan: serf: EventMemberLeave: vm 127.0.0.1");
    scenario.tick(25_000);
    assert_eq!(scenario.model.cluster.raft.timeline.at("vm", t(25_000)), Some(Phase::Down));
}

#[test]
fn data_hidden_from_the_token_are_shown_as_unknown() {
    let mut scenario = Scenario::new(&["127.0.0.1:8500"]);
    scenario.link(0, ConnectionState::Live { kind: AgentKind::HashiCorp });
    for source in [Source::Identity, Source::Stats, Source::RaftConfiguration] {
        scenario.send(Msg::PollFailed { agent: fixture::AGENT, at: t(10), source, error: PollError::Forbidden });
    }
    scenario.polled(11, Polled::Leader(Some("127.0.0.1:8300".into())));
    scenario.polled(12, Polled::Peers(vec!["127.0.0.1:8300".into()]));
    scenario.polled(13, Polled::Members(Vec::new()));
    scenario.polled(14, Polled::Checks(Vec::new()));
    scenario.tick(1_000);
    scenario.press("4 tab tab");
    assert_shows(&mut scenario, &["Checks  ?", "none that your token may read"]);
    assert_hides(&mut scenario, &["0 passing"]);
    scenario.press("2");
    assert_hides(&mut scenario, &["0 of 0"]);
    scenario.press("1");
    assert_hides(&mut scenario, &["  1 ○ unknown"]);
    let screen = scenario.screen(120, 36);
    assert_eq!(screen.matches("403: its Raft state").count(), 1, "{screen}");
    scenario.press("3");
    assert_hides(&mut scenario, &[" 127.0.0. "]);
    scenario.press("2");
    assert_hides(&mut scenario, &["0 of 0", "alive 0"]);
    scenario.press("6");
    assert_hides(&mut scenario, &["no data from", "measuring"]);
    // A service of the catalog has instances, but their nodes are hidden.
    scenario.polled(15, Polled::Services([("web".to_owned(), Vec::new())].into()));
    scenario.press("4 tab");
    scenario.polled(16, Polled::Instances { service: "web".into(), entries: Vec::new() });
    scenario.tick(2_000);
    assert_shows(&mut scenario, &["Services 1", "checks  ?", "web  ?", "none that your token may read"]);
    assert_hides(&mut scenario, &["0 passing", "no instances"]);
    scenario.polled(17, Polled::Services(Default::default()));
    scenario.tick(3_000);
    assert_shows(&mut scenario, &["Services ?", "none that your token may read"]);
}

#[test]
fn checks_stay_visible_when_one_request_fails() {
    let mut scenario = fixture::three();
    let agent = fixture::AGENT;
    let source = Source::Checks;
    let error = PollError::Failed;
    scenario.send(Msg::PollFailed { agent, at: t(61_000), source, error });
    assert_shows(&mut scenario, &["no answer: showing old data"]);
}

#[test]
fn leader_never_lags_behind_itself() {
    let mut scenario = fixture::three();
    let Body::Replication(ReplicationEvent::Progress(mut own)) = progress(0, 0, 18_300, 0) else { unreachable!() };
    own.last_log = 18_302;
    scenario.event(61_000, "srv-1", Body::Replication(ReplicationEvent::Progress(own)));
    scenario.tick(62_000);
    assert_eq!(scenario.model.cluster.raft.behind(IDS[0]), Some(0));
}
