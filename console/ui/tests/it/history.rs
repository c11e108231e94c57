//! Stepping back in time, and events from servers that are not in use.

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, assert_hides, assert_shows, member, progress, raft_state, t, won};
use console_ui::messages::connection::AgentId;
use console_ui::messages::polled::Polled;
use console_ui::messages::{Effect, Msg};
use shared_events::*;

fn fails(scenario: &mut Scenario, ms: i64, at: usize) {
    let state = member(&format!("srv-{}", at + 1), &format!("172.20.20.1{at}"), IDS[at], MemberStatus::Failed);
    scenario.event(ms, "srv-1", Body::Member(MemberEvent::Failed(state.into())));
}

/// Sends an event from an agent that is not in use.
fn send_from_other(scenario: &mut Scenario, ms: i64, node: &str, seq: u64, body: Body) {
    let id = EventId { boot: format!("of-{node}"), seq };
    let origin = Origin { node: node.into(), boot: format!("of-{node}"), seq };
    let event = Event { id, origin, time: t(ms), node: node.into(), body };
    scenario.send(Msg::Event { agent: AgentId(1), at: t(ms), event: Box::new(event) });
}

#[test]
fn step_back_shows_an_earlier_state_while_events_continue() {
    let mut scenario = fixture::three();
    fails(&mut scenario, 61_000, 1);
    scenario.press("2");
    assert_shows(&mut scenario, &["failed 2", "rw  "]);
    scenario.press("[");
    assert_shows(&mut scenario, &["◀ 10:01:01.000  1 step back", "failed 2"]);
    scenario.press("[");
    assert_shows(&mut scenario, &["◀ 10:00:09", "2 steps back", "failed 1"]);
    // Events that arrive meanwhile are shown later.
    let state = member("web-9", "172.20.20.99", "", MemberStatus::Alive);
    scenario.event(62_000, "srv-1", Body::Member(MemberEvent::Joined(state.into())));
    assert_hides(&mut scenario, &["web-9"]);
    assert_shows(&mut scenario, &["failed 1"]);
    scenario.press("\\");
    assert_shows(&mut scenario, &["web-9", "failed 2", "rw  "]);
    assert_hides(&mut scenario, &["◀"]);
}

/// Sends the checks of these nodes, of which one is critical.
fn send_checks(scenario: &mut Scenario, ms: i64, nodes: std::ops::Range<usize>, critical: usize) {
    let status = |node| if node == critical { "critical" } else { "passing" };
    let checks = nodes.map(|node| fixture::check(&format!("n{node}"), "up", "web", status(node), &format!("{node}")));
    scenario.polled(ms, Polled::Checks(checks.collect()));
}

#[test]
fn checks_that_changed_came_and_went_are_as_they_were_at_each_step() {
    let mut scenario = fixture::three();
    // The first response alone exceeds the memory limit of the history.
    send_checks(&mut scenario, 61_000, 0..21_000, 0);
    assert_eq!(scenario.model.history.started_at(), None);
    let mut states = Vec::new();
    for (ms, turn) in (62_000..).step_by(1_000).zip(1..4) {
        send_checks(&mut scenario, ms, turn..21_000 + turn, 10 * turn);
        states.push(scenario.model.cluster.checks.rows().to_vec());
    }
    for state in states.iter().rev() {
        scenario.press("[");
        assert!(scenario.model.past.as_ref().expect("a past").cluster.checks.rows() == state);
    }
}

#[test]
fn the_history_of_long_lists_is_bounded_and_keeps_the_newest() {
    let mut scenario = fixture::three();
    for (ms, turn) in (61_000..).step_by(1_000).zip(0..30) {
        // Each response has only new checks, so that none of it is shared with the one before.
        send_checks(&mut scenario, ms, turn * 1_000..(turn + 1) * 1_000, 0);
        let weight: usize = scenario.model.history.after(0).map(|(_, msg)| msg.weight()).sum();
        assert!(weight <= 20_000 && (turn < 10 || weight > 8_000), "{weight} after {turn}");
    }
}

#[test]
fn playing_ends_in_the_present_when_the_history_has_dropped_what_follows() {
    let mut scenario = fixture::three();
    fails(&mut scenario, 61_000, 1);
    scenario.press("[ [");
    send_checks(&mut scenario, 62_000, 0..21_000, 0);
    scenario.press("space");
    scenario.tick(63_000);
    assert_shows(&mut scenario, &["this moment is no longer in the history"]);
    assert_hides(&mut scenario, &["◀"]);
}

#[test]
fn long_lists_of_coordinates_or_counted_instances_leave_the_history_as_it_is() {
    let mut scenario = fixture::three();
    let start = scenario.model.history.started_at().expect("a history");
    let coord = serde_json::json!({"Vec": vec![0.0; 8], "Error": 0.1, "Adjustment": 0.0, "Height": 0.1});
    let row = fixture::answer(serde_json::json!({"Node": "n", "Coord": coord}));
    scenario.polled(61_000, Polled::Coordinates(vec![row; 21_000]));
    scenario.polled(62_000, Polled::Instances { service: "web".into(), entries: vec![Default::default(); 21_000] });
    assert_eq!(scenario.model.history.started_at(), Some(start));
}

#[test]
fn steps_depend_on_the_screen() {
    let mut scenario = fixture::no_leader();
    scenario.follow(36_420, "srv-2", 43, 2);
    let state = member("web-9", "172.20.20.99", "", MemberStatus::Alive);
    scenario.event(40_000, "srv-2", Body::Member(MemberEvent::Joined(state.into())));
    scenario.tick(41_000);
    assert_shows(&mut scenario, &["srv-3 leads term 43"]);
    // On the Raft screen, stepping back skips the events of members.
    scenario.press("3 [");
    assert_shows(&mut scenario, &["◀ 10:00:36.420", "srv-3 leads term 43"]);
    scenario.press("{");
    assert_shows(&mut scenario, &["as srv-2 sees it: no leader", "◀ 10:00:30"]);
    scenario.press("{");
    assert_shows(&mut scenario, &["there is no earlier event in the history"]);
    scenario.press("}");
    assert_shows(&mut scenario, &["◀ 10:00:36.420", "srv-3 leads term 43"]);
    scenario.press("}");
    assert_hides(&mut scenario, &["◀"]);
}

#[test]
fn history_disables_keys_that_change_members() {
    let mut scenario = fixture::three();
    scenario.press("2 [");
    for key in ["J", "L", "X", "P"] {
        let key = crossterm::event::KeyEvent::from(crossterm::event::KeyCode::Char(key.chars().next().expect("one")));
        assert_eq!(console_ui::keymap::action(&scenario.model, key), None, "{key:?}");
    }
    assert_hides(&mut scenario, &["J join", "X force-leave"]);
    scenario.press("1 i");
    assert_shows(&mut scenario, &["Impact", "CRASH OF", "◀"]);
    assert_eq!(scenario.press("esc r"), [], "the history has nothing to refresh");
    assert_eq!(scenario.press("C-c"), [Effect::Quit]);
}

#[test]
fn earlier_state_is_rebuilt_from_many_messages() {
    let mut scenario = fixture::three();
    for round in 0..1_500 {
        scenario.event(61_000 + round, "srv-1", progress(1, 0, 18_300 + u64::try_from(round).expect("small"), 9));
    }
    scenario.event(62_900, "srv-1", progress(0, 0, 19_799, 0));
    fails(&mut scenario, 63_000, 1);
    for round in 0..1_500 {
        scenario.event(64_000 + round, "srv-1", progress(0, 0, 30_000, 0));
    }
    scenario.press("3");
    assert_shows(&mut scenario, &["30,000"]);
    scenario.press("1 [");
    assert_shows(&mut scenario, &["◀ 10:01:03.000", "19,799"]);
    assert_hides(&mut scenario, &["30,000"]);
}

#[test]
fn votes_are_read_from_servers_not_in_use() {
    let mut scenario = fixture::no_leader();
    let record = won(43, 36_400, "srv-3", &["srv-2", "srv-3"], 6_310);
    send_from_other(&mut scenario, 36_411, "srv-3", 7, Body::Election(ElectionEvent::Ended(record)));
    let progress = progress(2, 2, 18_205, 0);
    send_from_other(&mut scenario, 36_412, "srv-3", 8, progress);
    scenario.tick(37_000);
    scenario.press("3");
    assert_shows(&mut scenario, &["43  10:00:36.400  srv-3", "won", "18,205"]);
    // Member events from agents that are not in use are ignored.
    let ghost = member("ghost", "10.0.0.9", "", MemberStatus::Alive);
    send_from_other(&mut scenario, 36_501, "srv-3", 10, Body::Member(MemberEvent::Joined(ghost.into())));
    assert_hides(&mut scenario, &["ghost"]);
}

#[test]
fn elections_from_other_servers_wait_for_the_snapshot() {
    let mut scenario = Scenario::new(&["172.20.20.10:8500", "172.20.20.12:8500"]);
    let record = won(41, -5_000, "srv-1", &["srv-1", "srv-3"], 300);
    send_from_other(&mut scenario, 5, "srv-1", 3, Body::Election(ElectionEvent::Past(record)));
    assert_eq!(scenario.model.cluster.raft.elections.len(), 0);
    scenario.link(
        6,
        console_ui::messages::connection::ConnectionState::Live {
            kind: console_ui::messages::connection::AgentKind::Quorate,
        },
    );
    scenario.frame(7, console_ui::messages::StreamFrame::SnapshotBegin);
    fixture::running(&mut scenario, 10, "srv-2", IDS[1], "172.20.20.11");
    let state = raft_state(3, Role::Follower, 41, Some(0), Some(-5_000));
    scenario.event(11, "srv-2", Body::Raft(RaftEvent::State(state)));
    scenario.frame(12, console_ui::messages::StreamFrame::SnapshotEnd);
    assert_eq!(scenario.model.cluster.raft.elections.len(), 1);
}

#[test]
fn step_back_shows_the_instances_of_a_service_that_was_never_selected() {
    let mut scenario = fixture::crowded();
    fixture::crowded_checks(&mut scenario, 81_000, &["payments-api-2"]);
    fixture::crowded_checks(&mut scenario, 82_000, &[]);
    scenario.press("4 [ [");
    assert_shows(&mut scenario, &["Instances of payments-api  2", "payments-api-2", "broker unreachable"]);
    scenario.press("j");
    assert_shows(&mut scenario, &["checkout-postgres-replica-001-2"]);
    assert_hides(&mut scenario, &["broker unreachable"]);
}

#[test]
fn past_instances_have_the_status_of_the_step_although_their_response_came_later() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j [");
    assert_shows(&mut scenario, &["Instances of web", "172.20.20.31:8080  warning", "Output: no backend"]);
}

#[test]
fn a_failed_instance_that_is_deregistered_does_not_count_as_passing() {
    let mut scenario = fixture::catalog();
    let mut checks = fixture::checks("passing", "");
    checks.retain(|check| check.service_name != "redis");
    scenario.polled(591_000, Polled::Checks(checks));
    scenario.press("4 [");
    scenario.screen(120, 36);
    let redis = scenario.model.shown().cluster.services.find("redis").expect("still listed");
    assert_eq!(redis.counts.map(|counts| counts.passing), Some(0));
}
