//! Dialogs wait for the forecast of their change, and take several marked nodes together.

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, assert_hides, assert_shows, check, member};
use console_ui::messages::Effect;
use console_ui::messages::change_request::Response;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::forecast::Change;
use console_ui::messages::node_agent::WayError;
use console_ui::messages::polled::Polled;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::service_impact::{Disruption, ServiceImpact, ServiceLoss, Visibility};
use shared_events::MemberStatus;

use crate::operations::{send_member, send_response, success};

fn outage() -> ServiceImpact {
    let loss = ServiceLoss {
        service: "payments".into(),
        instances: 2,
        healthy: 1,
        healthy_after: 0,
        leaves_only_warnings: false,
        lost_tags: Vec::new(),
    };
    ServiceImpact { services: vec![loss], ..ServiceImpact::default() }
}

fn select(scenario: &mut Scenario, node: &str) {
    scenario.press("2 g");
    for _ in 0..scenario.model.cluster.members.lan().count() {
        if scenario.model.selected_node().as_deref() == Some(node) {
            return;
        }
        scenario.press("j");
    }
    panic!("{node} is not listed");
}

fn marked(nodes: &[&str]) -> Scenario {
    let mut scenario = fixture::three();
    for node in nodes {
        select(&mut scenario, node);
        scenario.press("m");
    }
    scenario
}

fn dialog_of_client(key: &str, impact: Option<ServiceImpact>) -> Scenario {
    let mut scenario = fixture::three();
    scenario.impact = impact;
    select(&mut scenario, "db-1");
    scenario.press(key);
    scenario.reach_directly(60_000);
    scenario
}

/// Each node's own agent answers, except that of `silent`.
fn answer_probes(scenario: &mut Scenario, silent: Option<&str>) {
    scenario.reach(60_000, |target| {
        if Some(target.node.as_str()) == silent {
            return fixture::unreached(target, &WayError::Unreachable(ConnectionError::Refused));
        }
        Ok(target.ways[0].address.clone())
    });
}

fn sent(effects: &[Effect]) -> Vec<(&str, &ChangeRequest)> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Send { node, request, .. } => Some((node.as_deref().unwrap_or_default(), request)),
            _ => None,
        })
        .collect()
}

#[test]
fn one_key_confirms_only_a_known_and_harmless_effect() {
    let filtered = ServiceImpact { visibility: Visibility::Filtered, ..ServiceImpact::default() };
    let unreadable = ServiceImpact::unreadable("no leader".into());
    for (impact, text) in [
        (None, "reading what this affects"),
        (Some(outage()), "payments"),
        (Some(filtered), "ACL"),
        (Some(unreadable), "no leader"),
    ] {
        for (key, confirmation) in [("L", "y"), ("M", "tab enter")] {
            let mut scenario = dialog_of_client(key, impact.clone());
            assert_shows(&mut scenario, &[text, "(locked)"]);
            assert_hides(&mut scenario, &["got worse"]);
            assert_eq!(sent(&scenario.press(confirmation)), [], "{key}: {text}");
        }
    }
}

#[test]
fn button_names_the_keys_that_work_from_the_focus() {
    let mut scenario = dialog_of_client("M", Some(ServiceImpact::default()));
    assert_shows(&mut scenario, &["[ Enable ]", "type into the field, or tab skips it"]);
    scenario.type_text("disk");
    assert_shows(&mut scenario, &["[ Enable ]", "enter or tab leaves the field"]);
    assert_eq!(sent(&scenario.press("enter")), []);
    assert_shows(&mut scenario, &["[ Enable  y ]"]);
    assert_eq!(sent(&scenario.press("tab")), []);
    assert_eq!(sent(&scenario.press("enter")).len(), 1);
}

#[test]
fn severe_maintenance_takes_a_reason_and_the_name_of_the_node() {
    let mut scenario = dialog_of_client("M", Some(outage()));
    assert_eq!(sent(&scenario.press("tab d i s k enter")), []);
    scenario.type_text("db-1");
    let request = ChangeRequest::Maintain { service: None, enable: true, reason: "disk".into() };
    assert_eq!(sent(&scenario.press("enter")), [("db-1", &request)]);
}

#[test]
fn forecast_is_read_again_while_the_dialog_is_open() {
    let mut scenario = dialog_of_client("L", Some(ServiceImpact::default()));
    assert_shows(&mut scenario, &["[ Leave  y ]"]);
    scenario.impact = Some(outage());
    scenario.tick(71_000);
    assert_shows(&mut scenario, &["got worse", "payments", "type  db-1  to confirm"]);
}

#[test]
fn old_forecast_confirms_nothing() {
    let mut scenario = dialog_of_client("L", Some(ServiceImpact::default()));
    assert_shows(&mut scenario, &["[ Leave  y ]"]);
    scenario.impact = None;
    scenario.tick(90_000);
    assert_eq!(sent(&scenario.press("y")), []);
}

#[test]
fn dialog_and_overlay_ask_for_the_joint_effect() {
    for key in ["L", "i"] {
        let mut scenario = marked(&["db-1", "srv-2"]);
        scenario.impact = None;
        scenario.press(key);
        assert_shows(&mut scenario, &["reading what this affects"]);
        let asked = scenario.due.iter().find_map(|effect| match effect {
            Effect::Forecast { change: Change::Disrupt(disruptions), .. } => Some(disruptions),
            _ => None,
        });
        let is_asked = |node: &str| asked.is_some_and(|asked| asked.contains(&Disruption::NodeLoss(node.into())));
        assert!(is_asked("db-1") && is_asked("srv-2"), "{key}: {asked:?}");
    }
}

#[test]
fn several_nodes_show_the_quorum_also_if_it_holds() {
    let mut scenario = marked(&["db-1", "srv-3"]);
    scenario.press("i");
    assert_shows(&mut scenario, &["if these 2 nodes fail", "the quorum holds: voters up: 2, needed: 2"]);
}

#[test]
fn marked_servers_show_their_joint_effect_on_the_quorum() {
    let mut scenario = marked(&["srv-1", "srv-2"]);
    scenario.press("i");
    assert_shows(&mut scenario, &["NO QUORUM: voters up: 0, needed: 2"]);
    scenario.press("esc L");
    assert_shows(&mut scenario, &["WOULD LOSE ITS QUORUM", "1 / 0", "type  lose quorum  to confirm"]);
}

/// A scenario in which maintenance was requested for `db-1`, and the request for the agent in use waits for its turn.
fn draining() -> Scenario {
    let mut scenario = marked(&["srv-1", "db-1"]);
    scenario.press("M");
    answer_probes(&mut scenario, Some("db-1"));
    assert_eq!(sent(&scenario.press("y e s enter y")), []);
    answer_probes(&mut scenario, None);
    assert_eq!(sent(&scenario.press("y")), [("db-1", &drain())]);
    assert_shows(&mut scenario, &["srv-1: queued"]);
    scenario
}

fn drain() -> ChangeRequest {
    ChangeRequest::Maintain { service: None, enable: true, reason: "yes".into() }
}

fn report_maintenance(scenario: &mut Scenario, ms: i64) {
    scenario.polled(ms, Polled::Checks(vec![check("db-1", "_node_maintenance", "", "critical", "")]));
    scenario.tick(ms);
}

#[test]
fn next_node_is_drained_when_the_one_before_is_in_maintenance() {
    let mut scenario = draining();
    send_response(&mut scenario, 60_100, 0, success());
    scenario.tick(60_100);
    assert_eq!(sent(&scenario.due), []);
    report_maintenance(&mut scenario, 60_200);
    assert_eq!(sent(&scenario.due), [("srv-1", &drain())]);
    assert!(scenario.model.cluster.members.table.marked.is_empty());
}

#[test]
fn sequence_ends_at_a_failure_a_stop_a_worse_effect_or_a_long_pause() {
    let check = |interrupt: fn(&mut Scenario), ms, why| {
        let mut scenario = draining();
        interrupt(&mut scenario);
        report_maintenance(&mut scenario, ms);
        assert_shows(&mut scenario, &["srv-1: not sent", why]);
        assert_eq!(sent(&scenario.due), []);
    };
    check(|it| send_response(it, 60_100, 0, Response::NotSent("closed".into())), 60_200, "has not succeeded");
    check(|it| drop(it.press("s")), 60_200, "stopped by you");
    check(|it| it.impact = Some(outage()), 60_200, "its impact is now worse");
    check(|_| {}, 200_000, "more than a minute ago");
}

#[test]
fn sequence_ends_before_a_loss_of_the_quorum_that_was_not_confirmed() {
    let mut scenario = marked(&["db-1", "srv-1"]);
    send_member(&mut scenario, 60_000, member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Alive));
    scenario.press("L");
    answer_probes(&mut scenario, None);
    scenario.type_text("all 2");
    assert_shows(&mut scenario, &["[ Leave  enter ]"]);
    assert_eq!(sent(&scenario.press("enter")).len(), 1);
    send_member(&mut scenario, 60_100, member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Failed));
    send_member(&mut scenario, 60_200, member("db-1", "172.20.20.31", "", MemberStatus::Left));
    assert_shows(&mut scenario, &["srv-1: not sent: the quorum would be at risk now"]);
    assert_eq!(sent(&scenario.due), []);
}

#[test]
fn marks_are_never_ignored() {
    for (key, why) in [("T", "takes a single row"), ("X", "db-1 is alive")] {
        let mut scenario = marked(&["srv-3", "db-1"]);
        scenario.press(key);
        assert_shows(&mut scenario, &[why]);
        assert_eq!(scenario.model.activity.dialog, None);
    }
}

#[test]
fn the_field_with_the_cursor_stays_in_sight_below_a_long_effect() {
    let mut scenario = marked(&["db-1", "srv-2"]);
    scenario.impact = Some(ServiceImpact { services: vec![outage().services[0].clone(); 40], ..outage() });
    scenario.press("M");
    scenario.type_text("kernel");
    for (width, height) in [(60, 15), (80, 24), (120, 50)] {
        let screen = scenario.screen(width, height);
        assert_eq!(screen.matches("reason  kernel").count(), 1, "{screen}");
    }
}
