//! Partitions: the verdict is that of the cluster, or is labelled as one agent's view.

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, answer, assert_hides, assert_shows, member, peers, progress, raft_state, t};
use console_ui::messages::connection::{AgentId, AgentKind, ConnectionError, ConnectionState, Identity};
use console_ui::messages::effect::Discover;
use console_ui::messages::polled::Polled;
use console_ui::messages::{DiscoveredServer, Effect, Msg, RaftPort, StreamFrame};
use console_ui::update::refresh_derived;
use serde_json::json;
use shared_cluster::impact::CrashResult;
use shared_cluster::timeline::Phase;
use shared_diagnosis::Culprit;
use shared_events::*;

const ADDRESSES: [&str; 3] = ["172.20.20.10:8500", "172.20.20.11:8500", "172.20.20.12:8500"];
/// The election of term 41, ten minutes before the console started.
const ELECTED: i64 = -600_000;

fn name(server: usize) -> String {
    format!("srv-{}", server + 1)
}

/// An event of a server, on the stream of the agent at this position.
fn event_of(scenario: &mut Scenario, server: usize, ms: i64, body: Body) {
    if server == 0 {
        return scenario.event(ms, "srv-1", body);
    }
    let boot = format!("b{server}");
    let seq = ms.unsigned_abs();
    let origin = Origin { node: name(server), boot: boot.clone(), seq };
    let event = Box::new(Event { id: EventId { boot, seq }, origin, time: t(ms), node: name(server), body });
    scenario.send(Msg::Event { agent: AgentId(server as u8), at: t(ms), event });
}

fn state(scenario: &mut Scenario, server: usize, ms: i64, term: u64, leader: Option<usize>, since: i64) {
    let role = if leader == Some(server) { Role::Leader } else { Role::Follower };
    let state = raft_state(3, role, term, leader, leader.map(|_| since));
    event_of(scenario, server, ms, Body::Raft(RaftEvent::State(state)));
}

fn gossip(scenario: &mut Scenario, ms: i64, server: usize, status: MemberStatus) {
    let state = member(&name(server), &format!("172.20.20.1{server}"), IDS[server], status);
    let report = MemberReport { state, provenance: Provenance { from: Some(name(0)), ..Provenance::default() } };
    let event = match status {
        MemberStatus::Suspect => MemberEvent::Suspected(report),
        MemberStatus::Failed => MemberEvent::Failed(report),
        _ if ms < 100 => MemberEvent::Present(report),
        _ => MemberEvent::Rejoined(report),
    };
    scenario.event(ms, "srv-1", Body::Member(event));
    scenario.tick(ms);
}

/// Three of Quorate's servers. The console uses srv-1 and is connected to the first `connected` of them.
fn cluster(connected: usize, leader: usize) -> Scenario {
    let mut scenario = Scenario::new(&ADDRESSES[..connected]);
    scenario.link(0, ConnectionState::Live { kind: AgentKind::Quorate });
    scenario.frame(0, StreamFrame::SnapshotBegin);
    fixture::running(&mut scenario, 10, "srv-1", IDS[0], "172.20.20.10");
    (0..3).for_each(|server| gossip(&mut scenario, 10, server, MemberStatus::Alive));
    state(&mut scenario, 0, 10, 41, Some(leader), ELECTED);
    scenario.frame(12, StreamFrame::SnapshotEnd);
    scenario.polled(13, Polled::ElectionTimeout(300));
    for (server, id) in IDS.iter().enumerate().take(connected).skip(1) {
        let agent = AgentId(server as u8);
        let state_of_link = ConnectionState::Observed { kind: AgentKind::Quorate };
        scenario.send(Msg::Connection { agent, at: t(20), state: state_of_link });
        let node = name(server);
        let node_id = (*id).to_owned();
        let identity = Identity { node, node_id, datacenter: "dc1".into(), server: true, ..Identity::default() };
        scenario.send(Msg::Polled { agent, at: t(21), polled: Polled::Identity(identity) });
        state(&mut scenario, server, 22, 41, Some(leader), ELECTED);
    }
    scenario.tick(1_000);
    scenario
}

/// srv-1 loses its leader at this time, and its gossip fails the others. 20 seconds pass.
fn cut_off(scenario: &mut Scenario, ms: i64) {
    state(scenario, 0, ms, 41, None, 0);
    scenario.contact(ms, 500);
    for (after, status) in [(1_000, MemberStatus::Suspect), (6_000, MemberStatus::Failed)] {
        (1..3).for_each(|server| gossip(scenario, ms + after, server, status));
    }
    scenario.contact(ms + 20_000, 500);
    scenario.tick(ms + 20_000);
}

/// srv-1 follows srv-3 again. It reports that the term has only begun now.
fn heal(scenario: &mut Scenario, ms: i64) {
    state(scenario, 0, ms, 41, Some(2), ms);
    (1..3).for_each(|server| gossip(scenario, ms + 100, server, MemberStatus::Alive));
    scenario.tick(ms + 1_000);
}

#[track_caller]
fn check_first_line(scenario: &mut Scenario, expected: &str) {
    let screen = scenario.screen(120, 36);
    assert!(screen.lines().nth(2).is_some_and(|line| line.contains(expected)), "{screen}");
}

fn phases(scenario: &Scenario, node: &str) -> Vec<Phase> {
    let row = scenario.model.cluster.raft.timeline.nodes().find(|(name, _)| *name == node).expect("a row").1;
    row.iter().map(|interval| interval.phase).collect()
}

#[test]
fn cut_off_follower_in_use_does_not_take_the_leader_with_it() {
    let mut scenario = cluster(3, 2);
    cut_off(&mut scenario, 10_000);
    check_first_line(&mut scenario, "▲ QUORUM OK  srv-3 leads · can lose 0 · srv-1 is cut off  2 of 3 voters up");
    assert_shows(&mut scenario, &["cut off", "are as srv-1 sees them"]);
    scenario.press("tab enter");
    assert_shows(&mut scenario, &["members that it cannot reach: 2"]);
    scenario.press("esc backtab");
    assert_hides(&mut scenario, &["writes fail", "recovery", "✖ 2 members"]);
    let results: Vec<_> = scenario.model.cluster.impacts.iter().map(|impact| impact.result).collect();
    assert_eq!(results, [CrashResult::AlreadyDown, CrashResult::NoQuorum, CrashResult::NoQuorum]);
    heal(&mut scenario, 30_000);
    check_first_line(&mut scenario, "3 of 3 voters up · needs 2 · can lose 1    ★ srv-3 leads term 41 for 10m");
    assert_eq!(phases(&scenario, "srv-1"), [Phase::Follower, Phase::CutOff, Phase::Follower]);
    assert_eq!((phases(&scenario, "srv-2"), phases(&scenario, "srv-3")), (vec![Phase::Follower], vec![Phase::Leader]));
    assert_eq!(
        (scenario.model.cluster.raft.last_outage, scenario.model.cluster.raft.timeline.outages().count()),
        (None, 0)
    );
}

#[test]
fn the_header_is_stale_while_the_agent_in_use_is_cut_off() {
    for connected in [1, 3] {
        let mut scenario = cluster(connected, 2);
        scenario.polled(1_100, Polled::Services([("web".to_owned(), Vec::new())].into()));
        scenario.press("4");
        assert_shows(&mut scenario, &["● live"]);
        cut_off(&mut scenario, 10_000);
        assert_shows(&mut scenario, &["▲ stale", "services outdated: the agent has no leader"]);
        assert_hides(&mut scenario, &["● live"]);
        heal(&mut scenario, 30_000);
        assert_hides(&mut scenario, &["stale", "outdated"]);
    }
}

#[test]
fn deposed_leader_in_use_is_cut_off_from_the_new_one() {
    let mut scenario = cluster(3, 0);
    let deposed = RaftState { confirmed: false, ..raft_state(3, Role::Leader, 41, Some(0), Some(ELECTED)) };
    scenario.event(10_000, "srv-1", Body::Raft(RaftEvent::State(deposed)));
    (1..3).for_each(|server| state(&mut scenario, server, 10_400, 42, Some(2), 10_400));
    // The deposed leader goes on reporting the other servers as silent.
    (1..3).for_each(|server| scenario.event(15_000, "srv-1", progress(server, 0, 18_204, 5_600)));
    check_first_line(&mut scenario, "QUORUM OK  srv-3 leads · can lose 0 · srv-1 is cut off  2 of 3 voters up");
}

#[test]
fn voter_between_two_leaders_is_not_cut_off() {
    let mut scenario = cluster(3, 2);
    state(&mut scenario, 1, 10_000, 42, None, 0);
    check_first_line(&mut scenario, "2 of 3 voters up (1 not seen)");
    (0..3).for_each(|server| state(&mut scenario, server, 10_020, 42, Some(0), 10_020));
    check_first_line(&mut scenario, "3 of 3 voters up");
    assert_eq!(phases(&scenario, "srv-2"), [Phase::Follower]);
}

#[test]
fn configuration_comes_from_the_side_of_the_leader() {
    let mut scenario = cluster(3, 2);
    cut_off(&mut scenario, 10_000);
    let smaller = RaftState { peers: peers(3).split_off(1), ..raft_state(3, Role::Leader, 41, Some(2), Some(ELECTED)) };
    event_of(&mut scenario, 2, 31_000, Body::Raft(RaftEvent::State(smaller)));
    state(&mut scenario, 0, 32_000, 41, None, 0);
    check_first_line(&mut scenario, "srv-3 leads · can lose 0 · srv-1 is cut off  2 of 2 voters up");
}

#[test]
fn only_agent_in_reach_claims_nothing_about_the_others() {
    let mut scenario = cluster(1, 2);
    check_first_line(&mut scenario, "leads term 41 for 10m  as srv-1 sees it");
    cut_off(&mut scenario, 10_000);
    check_first_line(
        &mut scenario,
        "▲ LEADER ? 20s  as srv-1 sees it: no leader · the others may have a leader · d asks",
    );
    assert_hides(&mut scenario, &["writes fail", "voters up", "NO QUORUM", "✖ 2 members"]);
    assert_shows(&mut scenario, &["????", "recovery (o) could split the cluster"]);
    assert!(scenario.model.cluster.impacts.iter().all(|impact| impact.result == CrashResult::Unknown));
    scenario.press("o");
    assert_shows(&mut scenario, &["srv-2, srv-3 may be running, with a leader"]);
}

#[test]
fn history_is_corrected_when_the_same_term_returns() {
    let mut scenario = cluster(1, 2);
    for ms in [10_000, 40_000] {
        cut_off(&mut scenario, ms);
        heal(&mut scenario, ms + 20_000);
    }
    check_first_line(&mut scenario, "★ srv-3 leads term 41 for 11m");
    assert_eq!(phases(&scenario, "srv-3"), [Phase::Leader]);
    assert!(!phases(&scenario, "srv-2").contains(&Phase::Down) && phases(&scenario, "srv-1").contains(&Phase::CutOff));
    assert_eq!(
        (scenario.model.cluster.raft.last_outage, scenario.model.cluster.raft.timeline.outages().count()),
        (None, 0)
    );
    let culprit = Culprit::Accuser { node: "srv-1".into(), refuted: 4, total: 4, targets: 2 };
    assert_eq!(scenario.model.cluster.network.culprit(), Some(culprit));
}

/// The console uses one of Quorate's clients, which relays that srv-3 leads.
fn through_client() -> Scenario {
    let mut scenario = Scenario::new(&["172.20.20.31:8500"]);
    scenario.link(0, ConnectionState::Live { kind: AgentKind::Quorate });
    scenario.polled(1, Polled::Identity(Identity { node: "web-1".into(), ..Identity::default() }));
    (0..3).for_each(|server| gossip(&mut scenario, 10, server, MemberStatus::Alive));
    scenario.follow(1_000, "srv-3", 41, 2);
    check_first_line(&mut scenario, "★ srv-3 leads term 41");
    scenario
}

#[test]
fn client_that_was_cut_off_waits_for_its_relay() {
    let mut scenario = through_client();
    gossip(&mut scenario, 10_000, 1, MemberStatus::Suspect);
    (11..20).for_each(|second| scenario.tick(second * 1_000));
    gossip(&mut scenario, 20_000, 1, MemberStatus::Alive);
    // An old event arrives late, because it was under way when the partition began.
    scenario.event(9_000, "srv-3", progress(0, 2, 18_204, 10));
    scenario.tick(21_000);
    check_first_line(&mut scenario, "as web-1 sees it: no leader");
    scenario.follow(22_000, "srv-2", 42, 1);
    check_first_line(&mut scenario, "★ srv-2 leads term 42");
}

#[test]
fn client_ignores_events_that_were_relayed_late() {
    let mut scenario = through_client();
    scenario.event(11_200, "srv-1", Body::Raft(RaftEvent::State(raft_state(3, Role::Follower, 41, None, None))));
    scenario.event(10_000, "srv-3", progress(0, 2, 18_204, 10));
    check_first_line(&mut scenario, "as web-1 sees it: no leader");
}

#[test]
fn progress_of_a_deposed_leader_does_not_bring_it_back() {
    let mut scenario = through_client();
    scenario.follow(10_000, "srv-2", 42, 1);
    scenario.event(23_000, "srv-3", progress(0, 2, 18_204, 13_000));
    check_first_line(&mut scenario, "★ srv-2 leads term 42");
}

#[test]
fn state_from_before_a_reconnection_is_no_verdict() {
    let mut scenario = cluster(1, 0);
    scenario.lost(10_000, ConnectionError::Refused, 1, 11_000);
    scenario.link(30_000, ConnectionState::Live { kind: AgentKind::Quorate });
    check_first_line(&mut scenario, "QUORUM ?");
    assert_hides(&mut scenario, &["srv-1 leads"]);
    state(&mut scenario, 0, 30_050, 42, Some(1), 10_100);
    check_first_line(&mut scenario, "★ srv-2 leads term 42");
}

#[test]
fn closed_raft_ports_tell_stopped_servers_from_a_partition() {
    let mut scenario = cluster(1, 2);
    scenario.model.setup.discover = Discover::WithoutToken;
    state(&mut scenario, 0, 10_000, 41, None, 0);
    let port = |at: usize| RaftPort { id: IDS[at].into(), address: format!("172.20.20.1{at}:8300") };
    assert!(refresh_derived(&mut scenario.model).contains(&Effect::ProbeRaftPorts(vec![port(1), port(2)])));
    scenario.send(Msg::RaftPorts { at: t(10_010), open: vec![IDS[1].into(), IDS[2].into()], closed: Vec::new() });
    check_first_line(&mut scenario, "as srv-1 sees it: no leader");
    scenario.send(Msg::RaftPorts { at: t(11_000), open: Vec::new(), closed: vec![IDS[1].into(), IDS[2].into()] });
    check_first_line(&mut scenario, "✖ NO QUORUM");
}

#[test]
fn consul_client_brings_a_lost_leader_back_only_with_evidence() {
    let health = || {
        let server = json!({"ID": IDS[2], "Name": "srv-3", "Leader": true, "SerfStatus": "alive", "Healthy": true});
        Polled::Autopilot(answer(json!({"Servers": [server]})))
    };
    let lost_leader = || {
        let mut scenario = fixture::hashicorp_three();
        scenario.model.cluster.agents.truncate(1);
        let client = Identity { node: "web-1".into(), datacenter: "dc1".into(), ..Identity::default() };
        scenario.polled(10_000, Polled::Identity(client));
        scenario.polled(10_000, health());
        scenario.polled(11_000, Polled::Leader(None));
        scenario.polled(12_000, Polled::Leader(Some("172.20.20.12:8300".into())));
        check_first_line(&mut scenario, "LEADER ?");
        scenario
    };
    let mut elected = lost_leader();
    elected.polled(13_000, Polled::Leader(Some("172.20.20.11:8300".into())));
    check_first_line(&mut elected, "★ srv-2");
    let mut answering = lost_leader();
    answering.polled(13_000, health());
    check_first_line(&mut answering, "★ srv-3");
    let mut named_for_long = lost_leader();
    named_for_long.tick(27_000);
    check_first_line(&mut named_for_long, "★ srv-3");
}

#[test]
fn servers_are_searched_for_without_a_key_and_without_the_token() {
    let searches = |scenario: &mut Scenario| -> Vec<(String, bool)> {
        let search = |effect| match effect {
            Effect::Discover { mut servers, with_token, .. } => Some((servers.remove(0).node, with_token)),
            _ => None,
        };
        refresh_derived(&mut scenario.model).into_iter().filter_map(search).collect()
    };
    let mut scenario = cluster(1, 2);
    assert_eq!(searches(&mut scenario), [], "--no-discover");
    scenario.model.setup.discover = Discover::WithoutToken;
    assert_eq!(searches(&mut scenario), [(name(1), false), (name(2), false)]);
    for (server, address) in ADDRESSES.iter().enumerate().skip(1) {
        let node = name(server);
        let address = (*address).to_owned();
        let error = Some(ConnectionError::Forbidden);
        let servers = vec![DiscoveredServer { node, address, error, proven_name: None }];
        scenario.send(Msg::Discovered { at: t(1_100), with_token: false, servers });
    }
    assert_eq!(searches(&mut scenario), []);
    assert_shows(&mut scenario, &["the votes of srv-2, srv-3 are unknown: D sends"]);
    scenario.send(Msg::Tick { now: t(40_000) });
    assert_eq!(searches(&mut scenario), [(name(1), false), (name(2), false)]);
    scenario.lost(41_000, ConnectionError::Refused, 1, 42_000);
    assert_shows(&mut scenario, &["DISCONNECTED", "D sends this console's"]);
}

#[test]
fn cluster_that_has_not_formed_says_whom_it_waits_for() {
    let mut scenario = Scenario::new(&ADDRESSES[..1]);
    scenario.link(0, ConnectionState::Live { kind: AgentKind::Quorate });
    fixture::running(&mut scenario, 10, "srv-1", IDS[0], "172.20.20.10");
    for (server, id) in IDS.iter().enumerate().take(2) {
        let mut state = member(&name(server), "172.20.20.10", id, MemberStatus::Alive);
        state.tags.insert("expect".into(), "3".into());
        scenario.event(10, "srv-1", Body::Member(MemberEvent::Present(state.into())));
    }
    scenario.event(10, "srv-1", Body::Raft(RaftEvent::State(raft_state(0, Role::Follower, 0, None, None))));
    check_first_line(&mut scenario, "NO LEADER  waiting for 3 servers, 2 are here");
}

fn poll(scenario: &mut Scenario, server: u8, ms: i64, (state, term, contact, leader): (&str, &str, &str, &str)) {
    let stats = json!({"state": state, "term": term, "last_contact": contact, "leader_addr": leader});
    scenario.send(Msg::Polled { agent: AgentId(server), at: t(ms), polled: Polled::Stats(answer(stats)) });
}

#[test]
fn polled_follower_that_raises_its_term_alone_is_cut_off() {
    const LEADER: &str = "172.20.20.12:8300";
    let mut scenario = fixture::hashicorp_three();
    for (ms, own) in [(17_000, ("Follower", "2", "6.1s", LEADER)), (30_000, ("Candidate", "5", "19s", ""))] {
        poll(&mut scenario, 1, ms, ("Follower", "2", "31ms", LEADER));
        poll(&mut scenario, 2, ms, ("Leader", "2", "0", LEADER));
        poll(&mut scenario, 0, ms, own);
        check_first_line(
            &mut scenario,
            "srv-3 leads · can lose 0 · srv-1 is cut off  2 of 3 voters up · needs 2 · term 2",
        );
    }
    assert_eq!(scenario.model.cluster.raft.last_outage, None);
}

#[test]
fn follower_whose_figures_todays_autopilot_repeats_is_not_up() {
    let mut scenario = fixture::hashicorp_three();
    let health = |scenario: &mut Scenario, ms: i64, of_second: &str| {
        let server = |at: usize, contact: &str| {
            json!({"ID": IDS[at], "Name": name(at), "SerfStatus": "alive", "Version": "1.22.7", "Leader": at == 2,
                "LastContact": contact, "LastTerm": 2, "LastIndex": 12, "Healthy": true, "Voter": true})
        };
        let servers = [server(0, &format!("{ms}ns")), server(1, of_second), server(2, "0s")];
        scenario.polled(ms, Polled::Autopilot(answer(json!({"Healthy": true, "Servers": servers}))));
    };
    health(&mut scenario, 10_000, "11.204ms");
    check_first_line(&mut scenario, "2 of 3 voters up (1 not seen)");
    health(&mut scenario, 12_000, "12.311ms");
    health(&mut scenario, 14_000, "12.311ms");
    check_first_line(&mut scenario, "3 of 3 voters up");
    health(&mut scenario, 16_000, "12.311ms");
    check_first_line(&mut scenario, "2 of 3 voters up (1 not seen)");
    health(&mut scenario, 18_000, "12.311ms");
    check_first_line(&mut scenario, "2 of 3 voters up · needs 2 · can lose 0");
    health(&mut scenario, 20_000, "9.870ms");
    check_first_line(&mut scenario, "3 of 3 voters up");
    let warning = r#"[WARN]  agent.server: error getting server health from server: server=srv-2 error="context deadline exceeded""#;
    scenario.log_line_of(2, 21_000, warning);
    check_first_line(&mut scenario, "2 of 3 voters up (1 not seen)");
}
