//! The Network screen: suspicions with their accusers, and round trips between all pairs.

use console_fixture as fixture;
use console_fixture::{Scenario, answer, member};
use console_ui::messages::polled::Polled;
use serde_json::json;
use shared_events::*;

#[track_caller]
fn check(name: &str, scenario: &mut Scenario, (width, height): (u16, u16)) {
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| insta::assert_snapshot!(format!("{name}_{width}x{height}"), scenario.screen(width, height)));
}

/// Coordinates on a line: the distance of two nodes is the difference of their positions, about in milliseconds.
fn coordinates(scenario: &mut Scenario, positions: &[(String, f64)]) {
    let rows = positions.iter().map(|(node, ms)| {
        json!({"Node": node, "Coord": {"Vec": [ms / 1_024.0, 0, 0, 0, 0, 0, 0, 0], "Error": 0.1, "Adjustment": 0.0,
            "Height": 0.0001}})
    });
    scenario.polled(40_000, Polled::Coordinates(answer(json!(rows.collect::<Vec<_>>()))));
}

fn suspicion(scenario: &mut Scenario, ms: i64, accuser: &str, target: &str, event: fn(MemberReport) -> MemberEvent) {
    let known = scenario.model.cluster.members.find(Pool::Lan, target).expect("a member").state.clone();
    let is_suspected = matches!(event(known.clone().into()), MemberEvent::Suspected(_));
    let status = if is_suspected { MemberStatus::Suspect } else { MemberStatus::Alive };
    let state = MemberState { status, ..known };
    let provenance = Provenance { from: Some(accuser.to_owned()), ..Provenance::default() };
    scenario.event(ms, "srv-1", Body::Member(event(MemberReport { state, provenance })));
}

/// srv-3 suspects everybody wrongly.
fn accuser() -> Scenario {
    let mut scenario = fixture::three();
    for (at, target) in (0..).zip(["srv-1", "srv-2", "db-1", "node2_201"]) {
        suspicion(&mut scenario, 41_000 + at * 100, "srv-3", target, MemberEvent::Suspected);
        suspicion(&mut scenario, 41_050 + at * 100, target, target, MemberEvent::Refuted);
    }
    suspicion(&mut scenario, 42_000, "srv-2", "db-1", MemberEvent::Suspected);
    let nodes = [("srv-1", 0.0), ("srv-2", 0.5), ("srv-3", 0.75), ("db-1", 18.0), ("node2_201", 1.0)];
    coordinates(&mut scenario, &nodes.map(|(node, ms)| (node.to_owned(), ms)));
    scenario.tick(43_000);
    scenario.press("6");
    scenario
}

#[test]
fn accuser_that_is_usually_wrong_is_named() {
    for size in [(120, 36), (80, 24)] {
        check("network_three", &mut accuser(), size);
    }
    check("network_three_ascii", &mut accuser().ascii(), (80, 24));
}

#[test]
fn hundred_nodes_fit_a_small_terminal() {
    let mut scenario = accuser();
    let mut positions: Vec<(String, f64)> = vec![("srv-1".into(), 0.0), ("srv-2".into(), 0.5), ("srv-3".into(), 0.75)];
    for at in 0..100 {
        let node = format!("worker-eu-west-{at}");
        let state = member(&node, &format!("10.0.1.{at}"), "", MemberStatus::Alive);
        scenario.event(43_000, "srv-1", Body::Member(MemberEvent::Joined(state.into())));
        positions.push((node, 1.0 + f64::from(at) / 64.0));
    }
    coordinates(&mut scenario, &positions);
    check("network_hundred", &mut scenario, (80, 24));
    scenario.press("G");
    check("network_hundred_end", &mut scenario, (80, 24));
}

#[test]
fn round_trips_are_measured_at_first() {
    let mut scenario = fixture::three();
    scenario.polled(40_000, Polled::Coordinates(Vec::new()));
    scenario.press("6");
    assert!(scenario.screen(80, 24).contains("measuring: the nodes exchange their first coordinates"));
}
